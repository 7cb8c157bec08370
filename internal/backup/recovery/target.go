package recovery

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"nekoq/services/errs"
)

// CheckTarget rejects a path that cannot become a data directory for the backups at a URL. flag has named it.
func CheckTarget(flag, dir, storeURL string) error {
	info, err := os.Stat(dir)
	switch {
	case err == nil && !info.IsDir():
		return errs.Invalid(flag, dir, "a directory, but this is a file")
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return errs.Invalid(flag, dir, "a usable directory ("+errors.Unwrap(err).Error()+")")
	}

	// Its keys and its decrypted state would lie among the encrypted objects.
	if store, err := url.Parse(storeURL); err == nil && store.Scheme == "file" && isWithin(dir, store.Path) {
		return errs.Invalid(flag, dir, "a directory outside of the store, "+storeURL)
	}
	return nil
}

// isWithin reports whether a path, which need not exist, is the directory parent or lies below it.
func isWithin(path, parent string) bool {
	parentInfo, err := os.Stat(parent)
	if err != nil {
		return false
	}
	if path, err = filepath.Abs(path); err != nil {
		return false
	}

	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		if info, err := os.Stat(path); err == nil && os.SameFile(info, parentInfo) {
			return true
		}
	}
	return false
}
