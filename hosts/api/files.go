package api

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// Limits of an app's rendered files.
const (
	MaxFiles      = 64
	MaxFilesBytes = 512 << 10 // together, with configuration inserted
)

// ExpandFiles returns the contents of the files by path, with references replaced as by ExpandEnv.
func (s *AppSpec) ExpandFiles(lookup func(item string) (string, error)) (map[string]string, error) {
	return s.FillFiles(func(ref Reference) (string, error) { return lookup(ref.Item) })
}

// FillFiles is ExpandFiles for values that depend on their place in the file.
func (s *AppSpec) FillFiles(lookup func(Reference) (string, error)) (map[string]string, error) {
	return expand("files", s.Files, MaxFilesBytes, lookup)
}

func (s *AppSpec) validateFiles() error {
	if len(s.Files) > 0 && len(s.Command) == 0 {
		return errs.Invalid("command", "", "a program to run: files needs one")
	}
	if len(s.Files) > MaxFiles {
		return errs.Invalid("files", len(s.Files), fmt.Sprintf("at most %d files", MaxFiles))
	}

	taken := []string{s.PackageFile}
	for _, name := range slices.Sorted(maps.Keys(s.Files)) {
		if err := checkReleasePath("files", name); err != nil {
			return err
		}
		for _, other := range taken {
			if strings.HasPrefix(name+"/", other+"/") || strings.HasPrefix(other, name+"/") {
				return errs.Invalid("files", name, fmt.Sprintf("a path that does not collide with the file %q", other))
			}
		}
		taken = append(taken, name)
	}

	_, err := s.ExpandFiles(func(string) (string, error) { return "", nil })
	return err
}
