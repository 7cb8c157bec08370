package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
)

// sourceFile is a parsed file without type information.
type sourceFile struct {
	*ast.File
	pkg    string // without the module's prefix
	isTest bool
}

func (sourceFile) position(at token.Pos) token.Position { return sourceFset.Position(at) }

// The tests of this package run one after another, and share what is expensive to read.
var (
	parsedFiles   []sourceFile
	typedPackages []*packages.Package
)

// parseAll returns all Go files that are not generated, including tests and the files of other platforms.
func parseAll(t *testing.T) []sourceFile {
	t.Helper()
	if parsedFiles != nil {
		return parsedFiles
	}

	var files []sourceFile
	for _, p := range listAll(t) {
		names, err := filepath.Glob(filepath.Join(p.Dir, "*.go"))
		require.NoError(t, err)

		for _, name := range names {
			file, err := parser.ParseFile(sourceFset, name, nil, parser.ParseComments|parser.SkipObjectResolution)
			require.NoError(t, err)
			if ast.IsGenerated(file) {
				continue
			}
			files = append(files, sourceFile{
				File:   file,
				pkg:    strings.TrimPrefix(p.ImportPath, Module),
				isTest: strings.HasSuffix(name, "_test.go"),
			})
		}
	}

	require.Greater(t, len(files), 100)
	parsedFiles = files
	return files
}

// loadAll returns all packages with their types, but without their tests.
func loadAll(t *testing.T) []*packages.Package {
	t.Helper()
	if typedPackages == nil {
		var paths []string
		for _, p := range listAll(t) {
			if len(p.GoFiles) > 0 {
				paths = append(paths, p.ImportPath)
			}
		}
		typedPackages = loadTyped(t, paths...)
	}
	return slices.Clone(typedPackages)
}

// requireFindsMarkedLines checks that find returns exactly those lines of testdata/style whose comment starts with mark.
func requireFindsMarkedLines(t *testing.T, mark string, find func(*packages.Package, *ast.File) []token.Pos) {
	t.Helper()
	p := loadTyped(t, "./test/archtest/testdata/style")[0]
	file := p.Syntax[0]

	var marked, found []int
	for _, comment := range file.Comments {
		if strings.HasPrefix(comment.Text(), mark) {
			marked = append(marked, p.Fset.Position(comment.Pos()).Line)
		}
	}
	for _, at := range find(p, file) {
		found = append(found, p.Fset.Position(at).Line)
	}

	require.NotEmpty(t, marked)
	require.Equal(t, marked, found)
}
