// Command suite runs a named selection of tests (suites.go) with go test. The Makefile starts it in the
// root of the repository:
//
//	go run ./test/suite NAME [FLAGS OF GO TEST]
//
// Together with its own tests, it proves that every test runs. Those require that each test of the tree is
// in a suite, and each suite in .ci/run or in make release-check. The command fails if a test of its suite
// does not run, or skips itself. Only `make test` may skip, and `make test-slow` runs what it skipped.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// skippedFile lists the tests that the last whole quick run skipped.
const skippedFile = "bin/skipped-tests.json"

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./test/suite NAME [FLAGS OF GO TEST]")
		os.Exit(2)
	}

	s, found := suites[os.Args[1]]
	if !found {
		names := slices.Sorted(maps.Keys(suites))
		fmt.Fprintf(os.Stderr, "unknown suite %q; use one of: %s\n", os.Args[1], strings.Join(names, ", "))
		os.Exit(2)
	}

	if err := run(s, os.Args[2:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(s suite, userFlags []string, out io.Writer) error {
	selected, err := testsToRun(s)
	if err != nil {
		return err
	}
	if len(selected) == 0 {
		return errors.New("the suite has no test on this platform")
	}

	cmd, err := s.command(selected, userFlags)
	if err != nil {
		return err
	}
	results := newResults(out, hasFlag(userFlags, "v", "list", "bench"))
	runErr := collect(cmd, results)
	fmt.Fprintln(out, results.summary())

	if hasFlag(userFlags, "run", "skip", "list", "short") {
		return runErr // the user has chosen a part of the suite
	}
	if runErr == nil {
		runErr = results.requireAllRan(selected)
	}
	if s.kind == quick {
		return errors.Join(runErr, saveSkipped(results.skippedTests()))
	}
	return errors.Join(runErr, results.requireNoSkips())
}

func testsToRun(s suite) ([]test, error) {
	files, err := findTestFiles()
	if err != nil {
		return nil, err
	}
	selected, err := s.selectFrom(files)
	if err != nil {
		return nil, err
	}
	if s.kind != skippedByQuick {
		return selected, nil
	}

	skipped, err := loadSkipped()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(selected, func(t test) bool { return !slices.Contains(skipped, t) }), nil
}

// collect runs go test, and passes its events to results.
func collect(cmd *exec.Cmd, results *results) error {
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	readErr := results.read(events)
	_ = events.Close() // after an error, the command would otherwise block on its output
	if err := cmd.Wait(); err != nil {
		return errors.Join(readErr, fmt.Errorf("go test: %w", err))
	}
	return readErr
}

func hasFlag(args []string, names ...string) bool {
	return slices.ContainsFunc(args, func(arg string) bool {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		return strings.HasPrefix(arg, "-") && slices.Contains(names, name)
	})
}

func saveSkipped(tests []test) error {
	text, err := json.MarshalIndent(tests, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(skippedFile), 0o755); err != nil {
		return err
	}
	return os.WriteFile(skippedFile, text, 0o644)
}

func loadSkipped() ([]test, error) {
	text, err := os.ReadFile(skippedFile)
	if err != nil {
		return nil, fmt.Errorf("run make test first, which lists the slow tests: %w", err)
	}

	var tests []test
	if err := json.Unmarshal(text, &tests); err != nil {
		return nil, fmt.Errorf("%s is damaged; run make test again: %w", skippedFile, err)
	}
	return tests, nil
}
