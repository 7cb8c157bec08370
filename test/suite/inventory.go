package main

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// test is a test, a fuzz target or an example with output.
type test struct {
	Dir  string // such as "./mq/broker"
	Name string
}

func (t test) String() string { return t.Dir + " " + t.Name }

type testFile struct {
	dir, name string
	tests     []test
}

// findTestFiles reads the test files below the working directory. Unlike go list, it includes those of
// all modules and build constraints, so that no test is forgotten.
func findTestFiles() ([]testFile, error) {
	var files []testFile
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && !mayHaveSource(path):
			return filepath.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}

		file, err := readTestFile(path)
		if err != nil {
			return err
		}
		files = append(files, file)
		return nil
	})
	return files, err
}

func mayHaveSource(dir string) bool {
	name := filepath.Base(dir)
	isHidden := dir != "." && strings.HasPrefix(name, ".")
	isOutput := slices.Contains([]string{"bin", "dist", "nekoq-data"}, dir)
	return !isHidden && !isOutput && name != "testdata" && name != "node_modules"
}

var testFunction = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)

func readTestFile(path string) (testFile, error) {
	source, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
	if err != nil {
		return testFile{}, err
	}
	file := testFile{dir: "./" + filepath.Dir(path), name: filepath.Base(path)}

	for _, declaration := range source.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok || function.Recv != nil {
			continue
		}
		if name := function.Name.Name; testFunction.MatchString(name) && name != "TestMain" {
			file.tests = append(file.tests, test{file.dir, name})
		}
	}

	for _, example := range doc.Examples(source) {
		if example.Output != "" || example.EmptyOutput {
			file.tests = append(file.tests, test{file.dir, "Example" + example.Name})
		}
	}
	return file, nil
}
