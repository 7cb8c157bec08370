package client

import (
	"cmp"
	"os"
	"path/filepath"
)

// replaceFile replaces a file atomically, by writing and syncing a temporary file and renaming it. Only
// the owner can read the new file.
func replaceFile(path string, content []byte) (err error) {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	tmp, err := os.CreateTemp(dir, filepath.Base(path)+".*.new")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(tmp.Name())
		}
	}()

	_, err = tmp.Write(content)
	if err == nil {
		err = tmp.Sync()
	}
	closeErr := tmp.Close()
	if err := cmp.Or(err, closeErr); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}
