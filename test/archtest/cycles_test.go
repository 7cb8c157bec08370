package archtest

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// Go rejects import cycles, but Python, TypeScript and JavaScript accept them.
// Type-only and lazy imports count, because a reader has to follow them too.
func TestScriptsHaveNoImportCycles(t *testing.T) {
	for _, dir := range []string{"client/python/src", "client/typescript/src", "portal"} {
		graph := scriptImports(t, os.DirFS(path.Join(root, dir)))
		require.Greater(t, len(graph), 10, "files with imports in %s", dir)

		if cycle := findImportCycle(graph); cycle != nil {
			t.Errorf("%s has the import cycle %s, so none of these files can be understood alone: "+
				"move what they share into a file that imports none of them", dir, strings.Join(cycle, " -> "))
		}
	}
}

// scriptImports maps each file to the files of the same tree that it imports.
func scriptImports(t *testing.T, tree fs.FS) map[string][]string {
	resolvers := map[string]func(tree fs.FS, dir, source string) []string{".py": pythonImports, ".js": jsImports, ".ts": jsImports}
	graph := map[string][]string{}

	require.NoError(t, fs.WalkDir(tree, ".", func(file string, _ fs.DirEntry, err error) error {
		if path.Base(file) == "node_modules" {
			return fs.SkipDir
		}
		resolve := resolvers[path.Ext(file)]
		if err != nil || resolve == nil {
			return err
		}

		source, err := fs.ReadFile(tree, file)
		if imports := resolve(tree, path.Dir(file), string(source)); len(imports) > 0 {
			graph[file] = imports
		}
		return err
	}))
	return graph
}

var (
	jsImport     = regexp.MustCompile(`\b(?:from|import)[\s(]*['"](\.[^'"]+)\.js['"]`)
	pythonImport = regexp.MustCompile(`(?m)^\s*(?:from (\.*)([\w.]*) )?import (\([^)]*|[^#\n]*)`)
	pythonName   = regexp.MustCompile(`([\w.*]+)(?: as \w+)?`)
)

func jsImports(tree fs.FS, dir, source string) (files []string) {
	for _, match := range jsImport.FindAllStringSubmatch(source, -1) {
		module := path.Join(dir, match[1])
		files = append(files, firstExisting(tree, module+".ts", module+".js")...)
	}
	return files
}

func pythonImports(tree fs.FS, dir, source string) (files []string) {
	for _, match := range pythonImport.FindAllStringSubmatch(source, -1) {
		dots, from, names := match[1], strings.ReplaceAll(match[2], ".", "/"), match[3]
		if dots != "" {
			from = path.Join(dir, strings.Repeat("../", len(dots)-1), from)
		}

		// An imported name is either a module itself or a member of the module after "from".
		for _, name := range pythonName.FindAllStringSubmatch(names, -1) {
			module := path.Join(from, strings.ReplaceAll(name[1], ".", "/"))
			files = append(files, firstExisting(tree, module+".py", module+"/__init__.py", from+".py", from+"/__init__.py")...)
		}
	}
	return files
}

// firstExisting returns a list of at most one file.
func firstExisting(tree fs.FS, candidates ...string) []string {
	for _, file := range candidates {
		// Stat would mistake the class Client for client.py on a file system that ignores case.
		entries, _ := fs.ReadDir(tree, path.Dir(file))
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == path.Base(file) }) {
			return []string{file}
		}
	}
	return nil
}

// findImportCycle returns a path that ends where it began, or nil if there is none.
func findImportCycle(graph map[string][]string) []string {
	acyclic := map[string]bool{}
	var visit func(importers, files []string) []string
	visit = func(importers, files []string) []string {
		for _, file := range files {
			if acyclic[file] {
				continue
			}
			if i := slices.Index(importers, file); i >= 0 {
				return append(importers[i:], file)
			}
			if cycle := visit(append(importers, file), graph[file]); cycle != nil {
				return cycle
			}
			acyclic[file] = true
		}
		return nil
	}
	return visit(nil, slices.Sorted(maps.Keys(graph)))
}

func TestImportCycleCheckCatches(t *testing.T) {
	for _, c := range []struct {
		file, source string
		cyclic       bool
	}{
		{"b.ts", `import type { A } from "./a.js";`, true},
		{"b.js", `export * from './a.js';`, true},
		{"b.js", `const load = () => import('./a.js');`, true},
		{"b.js", `import {a} from 'a.js';`, false},
		{"p/q/b.py", "if TYPE_CHECKING:\n    from ..a import A", true},
		{"p/q/b.py", "from .. import (\n    c,\n    a,\n)", true},
		{"p/q/b.py", "from p import A", true},
		{"p/q/b.py", "import p.a", true},
		{"p/q/b.py", "from .. import c as a", false},
	} {
		graph := scriptImports(t, fstest.MapFS{
			"a.js":          {Data: []byte(`import './b.js';`)},
			"p/__init__.py": {Data: []byte("from .a import A")},
			"p/a.py":        {Data: []byte("from .q.b import *")},
			"p/c.py":        {},
			c.file:          {Data: []byte(c.source)},
		})
		require.Equal(t, c.cyclic, findImportCycle(graph) != nil, c.source)
	}
}
