package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

const modulePrefix = "nekoq/"

// event is a line of `go test -json`; see `go doc test2json`.
type event struct {
	Action  string
	Package string
	Test    string // empty for an event of the whole package
	Output  string
}

// skip is a test or subtest that skipped itself.
type skip struct {
	of     test   // the top-level test
	name   string // the full name
	output string
}

// results collects the outcomes of one go command. Like go test, it prints a line for each package, and the
// output of the tests that did not pass.
type results struct {
	out     io.Writer
	verbose bool // print all output at once

	outcomes map[test]string // "pass", "fail" or "skip", of top-level tests
	skips    []skip
	pending  map[string][]event // by package: the output of the tests that have not passed
}

func newResults(out io.Writer, verbose bool) *results {
	return &results{out: out, verbose: verbose, outcomes: map[test]string{}, pending: map[string][]event{}}
}

func (r *results) read(events io.Reader) error {
	decoder := json.NewDecoder(events)
	for {
		var e event
		err := decoder.Decode(&e)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the output of go test: %w", err)
		}
		r.add(e)
	}
}

func (r *results) add(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		r.addOutput(e)
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e)
		} else {
			r.endTest(e)
		}
	}
}

func (r *results) addOutput(e event) {
	if r.verbose {
		fmt.Fprint(r.out, e.Output)
		return
	}
	if isProgress := strings.HasPrefix(e.Output, "=== "); !isProgress {
		r.pending[e.Package] = append(r.pending[e.Package], e)
	}
}

func (r *results) endTest(e event) {
	name, _, isSubtest := strings.Cut(e.Test, "/")
	topLevel := test{Dir: "./" + strings.TrimPrefix(e.Package, modulePrefix), Name: name}
	if !isSubtest {
		r.outcomes[topLevel] = e.Action
	}

	output := r.takeOutput(e)
	switch e.Action {
	case "fail":
		fmt.Fprint(r.out, output)
	case "skip":
		r.skips = append(r.skips, skip{of: topLevel, name: e.Test, output: output})
	}
}

// takeOutput removes the output of a test that has ended, and returns it.
func (r *results) takeOutput(end event) string {
	var output strings.Builder
	var others []event
	for _, e := range r.pending[end.Package] {
		if e.Test == end.Test {
			output.WriteString(e.Output)
		} else {
			others = append(others, e)
		}
	}
	r.pending[end.Package] = others
	return output.String()
}

// endPackage prints the package's last line, which is its summary. After a failure it prints all that is
// left, such as a panic and the output of the tests that it interrupted.
func (r *results) endPackage(end event) {
	lines := r.pending[end.Package]
	delete(r.pending, end.Package)

	if end.Action != "fail" && len(lines) > 0 {
		lines = lines[len(lines)-1:]
	}
	for _, e := range lines {
		fmt.Fprint(r.out, e.Output)
	}
}

func (r *results) summary() string {
	count := map[string]int{}
	for _, outcome := range r.outcomes {
		count[outcome]++
	}
	return fmt.Sprintf("%d passed, %d failed, %d skipped", count["pass"], count["fail"], count["skip"])
}

// skippedTests returns the top-level tests that were skipped in whole or in part.
func (r *results) skippedTests() []test {
	var tests []test
	for _, s := range r.skips {
		if !slices.Contains(tests, s.of) {
			tests = append(tests, s.of)
		}
	}
	return tests
}

// requireAllRan returns an error for each test that has no outcome.
func (r *results) requireAllRan(selected []test) error {
	var problems []error
	for _, t := range selected {
		if r.outcomes[t] == "" {
			problems = append(problems, fmt.Errorf("%s did not run", t))
		}
	}
	return errors.Join(problems...)
}

// requireNoSkips returns an error for each skip, except those of inapplicableSubtests.
func (r *results) requireNoSkips() error {
	inapplicable := anyName(inapplicableSubtests)

	var problems []error
	for _, s := range r.skips {
		if !inapplicable.MatchString(s.name) {
			problems = append(problems, fmt.Errorf("%s %s was skipped; provide what it needs, "+
				"or move it to another suite in test/suite/suites.go:\n%s", s.of.Dir, s.name, s.output))
		}
	}
	return errors.Join(problems...)
}
