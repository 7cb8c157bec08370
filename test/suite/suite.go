package main

import (
	"go/build"
	"regexp"
	"slices"
	"strings"
)

// kind says how the tests of a suite run.
type kind int

const (
	// quick tests run with -short and Go's cache of results. They need only Go, so they may skip themselves.
	quick kind = iota
	// skippedByQuick runs the tests that skipped themselves, or a subtest, in the last quick run.
	skippedByQuick
	// inProcess tests have the product in their own process.
	inProcess
	// race tests run with the race detector.
	race
	// external tests drive other processes.
	external
)

// suite is a selection of tests, which one go command runs.
type suite struct {
	kind kind

	packages       []string
	exceptPackages []string
	tests          []string // nil selects all
	exceptTests    []string

	module string   // the directory of the packages' module, if it is not the main one
	tags   []string // additional build tags
	env    []string
}

// selectFrom returns the tests that belong to the suite.
func (s suite) selectFrom(files []testFile) ([]test, error) {
	context := build.Default
	context.BuildTags = s.buildTags()
	if s.kind == race {
		context.BuildTags = append(context.BuildTags, "race")
	}

	packages := anyPackage(s.packages)
	exceptPackages := anyPackage(s.exceptPackages)
	tests := anyName(s.tests)
	exceptTests := anyName(s.exceptTests)

	var selected []test
	for _, file := range files {
		if !packages.MatchString(file.dir) || exceptPackages.MatchString(file.dir) {
			continue
		}
		isBuilt, err := context.MatchFile(file.dir, file.name)
		if err != nil {
			return nil, err
		}
		if !isBuilt {
			continue
		}

		for _, t := range file.tests {
			included := s.tests == nil || tests.MatchString(t.Name)
			if included && !exceptTests.MatchString(t.Name) {
				selected = append(selected, t)
			}
		}
	}
	return selected, nil
}

// buildTags repeats the tag of the Makefile, because the flag -tags replaces the one in GOFLAGS.
func (s suite) buildTags() []string {
	return slices.Concat([]string{"nomsgpack"}, s.tags)
}

// anyName matches a name if one of the expressions matches all of it.
func anyName(expressions []string) *regexp.Regexp {
	return regexp.MustCompile("^(" + strings.Join(expressions, "|") + ")$")
}

// anyPackage matches directories as the patterns of the go command do.
func anyPackage(patterns []string) *regexp.Regexp {
	wildcards := strings.NewReplacer(`/\.\.\.`, "(/.*)?", `\.\.\.`, ".*")

	var expressions []string
	for _, pattern := range patterns {
		expressions = append(expressions, wildcards.Replace(regexp.QuoteMeta(pattern)))
	}
	return anyName(expressions)
}
