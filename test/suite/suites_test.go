package main

import (
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// readTree changes into the root of the repository, and returns its test files.
func readTree(t *testing.T) []testFile {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux builds all tests")
	}
	t.Chdir("../..")
	files, err := findTestFiles()
	require.NoError(t, err)
	require.Greater(t, len(files), 100)
	return files
}

// uncovered returns the tests that no suite must run to their end.
func uncovered(t *testing.T, files []testFile, suites map[string]suite) []test {
	kindsOf := map[test][]kind{}
	for name, s := range suites {
		selected, err := s.selectFrom(files)
		require.NoError(t, err)
		require.NotEmpty(t, selected, "suite %s", name)
		for _, test := range selected {
			kindsOf[test] = append(kindsOf[test], s.kind)
		}
	}

	var missing []test
	for _, file := range files {
		for _, test := range file.tests {
			if !runsUnskipped(kindsOf[test]) {
				missing = append(missing, test)
			}
		}
	}
	return missing
}

// runsUnskipped reports whether suites of these kinds run a test whole. Two kinds do so only together.
func runsUnskipped(kinds []kind) bool {
	if slices.Contains(kinds, quick) && slices.Contains(kinds, skippedByQuick) {
		return true
	}
	return slices.ContainsFunc(kinds, func(k kind) bool { return k != quick && k != skippedByQuick })
}

func TestEveryTestIsInASuite(t *testing.T) {
	files := readTree(t)
	require.Empty(t, uncovered(t, files, suites), "add these tests to a suite in suites.go")

	// The check notices a lost test in another module, behind a build tag, and one that may skip itself.
	for _, name := range []string{"oidc", "pictures", "manual", "slow", "long"} {
		others := maps.Clone(suites)
		delete(others, name)
		assert.NotEmpty(t, uncovered(t, files, others), "without the suite %s", name)
	}
}

// After a rename, a test would otherwise move to another suite unnoticed.
func TestEveryPatternMatches(t *testing.T) {
	var dirs, names []string
	for _, file := range readTree(t) {
		dirs = append(dirs, file.dir)
		names = append(names, namesOf(file.tests)...)
	}

	for name, s := range suites {
		for _, pattern := range slices.Concat(s.packages, s.exceptPackages, longestPackages) {
			matches := anyPackage([]string{pattern}).MatchString
			assert.True(t, slices.ContainsFunc(dirs, matches), "suite %s: no package matches %s", name, pattern)
		}
		for _, pattern := range slices.Concat(s.tests, s.exceptTests) {
			matches := anyName([]string{pattern}).MatchString
			assert.True(t, slices.ContainsFunc(names, matches), "suite %s: no test matches %s", name, pattern)
		}
	}
}

func TestEverySuiteIsInATier(t *testing.T) {
	t.Chdir("../..")
	gate, err := os.ReadFile(".ci/run")
	require.NoError(t, err)
	manual, err := os.ReadFile("docs/contribute/testing.md")
	require.NoError(t, err)

	targets := captures(`(?m)^[^#\n]*\bstep ([a-z-]+)`, string(gate))
	for _, part := range strings.Fields(commandsOf(t, "release-check"))[1:] {
		targets = append(targets, "test-"+part)
		assert.True(t, strings.Contains(string(manual), "`"+part+"`"), "docs/contribute/testing.md lacks the part %s", part)
	}

	started := captures(`run \./test/suite (\S+)`, commandsOf(t, targets...))
	slices.Sort(started)
	require.Equal(t, slices.Sorted(maps.Keys(suites)), slices.Compact(started))
}

// commandsOf returns what make would run for the targets.
func commandsOf(t *testing.T, targets ...string) string {
	cmd := exec.CommandContext(t.Context(), "make", append([]string{"--dry-run", "--no-print-directory"}, targets...)...)
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "PACKAGES=", "PARTS=") // those of the make that runs this test
	out, err := cmd.Output()
	require.NoError(t, err)
	return string(out)
}

func captures(expression, text string) []string {
	var found []string
	for _, match := range regexp.MustCompile(expression).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}
