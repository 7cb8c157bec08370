package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// lessGC makes a Go program collect garbage less often.
const lessGC = "GOGC=400"

// command returns the go command that runs the selected tests of the suite. userFlags override its own.
func (s suite) command(selected []test, userFlags []string) (*exec.Cmd, error) {
	wrappers, err := wrapperFlags()
	if err != nil {
		return nil, err
	}

	packages := packagesOf(selected)
	if s.module != "" {
		packages = []string{"./..."}
	}

	cmd := exec.Command("go", slices.Concat([]string{"test"}, wrappers, s.flags(selected), packages, userFlags)...)
	cmd.Dir = s.module
	cmd.Env = slices.Concat(cmd.Environ(), s.kind.env(), s.env)
	return cmd, nil
}

func (s suite) flags(selected []test) []string {
	flags := []string{
		"-json",
		"-vet=off", // make lint runs it
		"-parallel=4",
		"-p=" + strconv.Itoa(s.kind.packagesAtOnce()),
		"-tags=" + strings.Join(s.buildTags(), ","),
	}

	switch s.kind {
	case quick:
		flags = append(flags, "-short")
	case race:
		flags = append(flags, "-count=1", "-race")
	default:
		flags = append(flags, "-count=1") // the cache does not notice changes of other programs
	}

	if s.kind == skippedByQuick {
		flags = append(flags, "-run="+anyName(namesOf(selected)).String())
	} else if s.tests != nil {
		flags = append(flags, "-run="+anyName(s.tests).String())
	}
	if s.exceptTests != nil {
		flags = append(flags, "-skip="+anyName(s.exceptTests).String())
	}
	return flags
}

// packagesAtOnce exceeds the number of processors for tests that often wait for real sockets.
func (k kind) packagesAtOnce() int {
	switch k {
	case external:
		return 2
	case race:
		return runtime.NumCPU() + 1
	default:
		return runtime.NumCPU() + 2
	}
}

func (k kind) env() []string {
	switch k {
	case external:
		return nil // servers would inherit GOGC, and not pace their collector as in production
	case race:
		return []string{"CGO_ENABLED=1", "GORACE=atexit_sleep_ms=0"}
	default:
		return []string{lessGC}
	}
}

// wrapperFlags names the programs through which the go command starts its tools and the tests.
// With -exec it caches no result, so a run that is measured repeats every test.
func wrapperFlags() ([]string, error) {
	scripts, err := filepath.Abs("test")
	if err != nil {
		return nil, err
	}
	toolexec := `"` + filepath.Join(scripts, "toolexec") + `"`
	measure := `"` + filepath.Join(scripts, "measure") + `"`

	if os.Getenv("TEST_CPU_LOG") == "" {
		return []string{"-toolexec=" + toolexec}, nil
	}
	return []string{"-toolexec=" + measure + " " + toolexec, "-exec=" + measure}, nil
}

// packagesOf returns the directories of the tests, the longest first.
func packagesOf(tests []test) []string {
	var longest, others []string
	for _, t := range tests {
		switch {
		case slices.Contains(longest, t.Dir), slices.Contains(others, t.Dir):
			continue
		case slices.Contains(longestPackages, t.Dir):
			longest = append(longest, t.Dir)
		default:
			others = append(others, t.Dir)
		}
	}
	return slices.Concat(longest, others)
}

func namesOf(tests []test) []string {
	var names []string
	for _, t := range tests {
		names = append(names, t.Name)
	}
	return names
}
