// Package dirtree lists the files below a directory for commands that read them all. It follows
// symbolic links, and fails rather than return a part of the files.
//
// The package holds no state. The readers of job files and configuration directories import it.
package dirtree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// maxEntries bounds a walk, since symbolic links can lead to the same directories many times.
const maxEntries = 1_000_000

// File is anything but a directory.
type File struct {
	Path    string // begins with the root as it was given
	Name    string // relative to the root, with slashes
	Regular bool   // not a pipe, socket or device
}

// Files returns the files below root, sorted by name within each directory. It omits the files and
// directories for whose base name skip returns true. It also skips a link to a directory that is being
// walked, whose files are listed anyway.
func Files(root string, skip func(name string) bool) ([]File, error) {
	w := walker{skip: skip}
	err := w.walk(root, "", nil)
	return w.files, err
}

// RealPath returns the absolute path of a file, with all symbolic links resolved.
func RealPath(name string) (string, error) {
	name, err := filepath.EvalSymlinks(name)
	if err != nil || filepath.IsAbs(name) {
		return name, err
	}
	dir, err := os.Getwd()
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	return filepath.Join(dir, name), err
}

type walker struct {
	skip    func(name string) bool
	files   []File
	entries int
}

const separator = string(filepath.Separator)

// walk lists dir recursively. parents holds the real paths of the directories that led to dir, starting
// with the root.
func (w *walker) walk(dir, name string, parents []string) error {
	resolved, err := RealPath(dir)
	switch {
	case err != nil:
		return err
	case slices.Contains(parents, resolved):
		return nil
	case len(parents) > 0 && strings.HasPrefix(parents[0], withSeparator(resolved)):
		return fmt.Errorf("the link %s is a loop: it points to %s, which contains %s; remove the link", dir, resolved, parents[0])
	}

	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if w.entries += len(entries); w.entries > maxEntries {
		return fmt.Errorf("%s: more than %d files and directories; read them in parts", dir, maxEntries)
	}

	for _, e := range entries {
		if w.skip(e.Name()) {
			continue
		}

		// filepath.Join would resolve a ".." after a link wrongly.
		f := File{Path: withSeparator(dir) + e.Name(), Name: path.Join(name, e.Name())}
		info, err := os.Stat(f.Path)
		switch {
		case err != nil && e.Type()&fs.ModeSymlink != 0:
			return fmt.Errorf("the link %s cannot be followed: %w; fix or remove it", f.Path, errors.Unwrap(err))
		case err != nil:
			return err
		case info.IsDir():
			if err := w.walk(f.Path, f.Name, append(parents, resolved)); err != nil {
				return err
			}
		default:
			f.Regular = info.Mode().IsRegular()
			w.files = append(w.files, f)
		}
	}
	return nil
}

func withSeparator(dir string) string { return strings.TrimSuffix(dir, separator) + separator }
