package format3

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"nekoq/services/datafile"
)

// installFiles copies the named files between two directories, replacing each atomically. It skips
// missing files. The files must be small, because they are read into memory.
func installFiles(from, to string, names ...string) error {
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = datafile.Replace(filepath.Join(to, name), content)
		} else if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// preserveFiles hard-links or copies the named files and directories into the directory to, and syncs it.
// It skips missing names.
func preserveFiles(from, to string, names ...string) error {
	for _, name := range names {
		source, target := filepath.Join(from, name), filepath.Join(to, name)
		info, err := os.Stat(source)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err == nil && info.IsDir():
			err = preserveDir(source, target)
		case err == nil:
			err = linkOrCopy(source, target)
		}
		if err != nil {
			return err
		}
	}
	return syncDirs(to)
}

func preserveDir(from, to string) error {
	names, err := listDir(from)
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	return preserveFiles(from, to, names...)
}

// listDir returns the names in dir, except lost+found. A missing directory counts as empty.
func listDir(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.Name() != "lost+found" {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// linkOrCopy hard-links a file, or copies it if that fails.
func linkOrCopy(from, to string) error {
	if from, err := filepath.EvalSymlinks(from); err == nil && os.Link(from, to) == nil {
		return nil
	}
	return datafile.Copy(from, to, os.O_EXCL)
}

// exists reports whether path exists. A path that cannot be examined counts as existing, so that the
// caller gets the error when it uses the path.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func syncDirs(dirs ...string) error {
	for _, dir := range dirs {
		if err := datafile.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
