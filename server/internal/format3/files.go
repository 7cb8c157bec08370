package format3

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"nekoq/services/datafile"
)

// install copies those of the named small files that exist.
func install(from, to string, names ...string) error {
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

// preserve links or copies those of the named files and directories that exist.
func preserve(from, to string, names ...string) error {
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
	names, err := list(from)
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	return preserve(from, to, names...)
}

// list returns the names in a directory, none if it is missing, without the file system's own.
func list(dir string) (names []string, err error) {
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

// linkOrCopy gives a file a second name, or copies it where a hard link is not possible.
func linkOrCopy(from, to string) error {
	if from, err := filepath.EvalSymlinks(from); err == nil && os.Link(from, to) == nil {
		return nil
	}

	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// exists counts a path that cannot be examined as present: using it reports why.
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
