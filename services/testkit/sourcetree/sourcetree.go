// Package sourcetree lists the source files of the repository, for tests that check all of them.
//
// go test discards a cached result when an entry of a directory that the test has read changes. A test that
// walked the repository itself would therefore run again after every build and git command.
package sourcetree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The root has .git and bin, so it is read before go test starts to record what a test reads.
var root, rootEntries, errRoot = readRoot()

func readRoot() (string, []fs.DirEntry, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", nil, err
	}

	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			entries, err := os.ReadDir(dir)
			return dir, entries, err
		}
	}
	return "", nil, errors.New("the working directory is not in a Go module")
}

func isOutput(name string) bool {
	return slices.Contains([]string{".git", "bin", "dist", "nekoq-data", "node_modules"}, name)
}

// Files returns the paths that end in suffix, relative to the root. It fails the test if there are none.
func Files(t testing.TB, suffix string) (paths []string) {
	t.Helper()
	require.NoError(t, errRoot)

	visit := func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && isOutput(entry.Name()):
			return fs.SkipDir
		case !entry.IsDir() && strings.HasSuffix(path, suffix):
			paths = append(paths, path)
		}
		return nil
	}
	for _, entry := range rootEntries {
		if !isOutput(entry.Name()) {
			require.NoError(t, fs.WalkDir(os.DirFS(root), entry.Name(), visit))
		}
	}

	require.NotEmpty(t, paths, "no file ends in %s", suffix)
	return paths
}
