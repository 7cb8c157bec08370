// Package file reads records from text, JSON Lines and CSV files, and appends records to a JSON
// Lines file. It reaches only regular files inside the runtime's directory.
//
// A source has a tracker with one reader for each file. A scan compares them with a listing of the directories:
// it follows files that were renamed (recognize.go), copied or compressed (copies.go), and adds new ones (admit.go).
//
// Only the runtime imports it. Package connector has the concurrency rules.
package file

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"nekoq/services/errs"
)

var errNoDir = errors.New("the runtime has no directory for files; start it with --dir, or set pipelines.runtime_dir on a node")

// errDirOrigin ends the errors that have advice.
var errDirOrigin = errors.New("the directory is set by --dir of `nekoq connect`, or by pipelines.runtime_dir on a node")

// withAccessAdvice adds the way out, and the setting of the runtime's directory, to an error that denies access
// to a name in it.
func withAccessAdvice(dir *os.Root, name string, err error) error {
	advice := errs.AccessAdvice(&fs.PathError{Path: filepath.Join(dir.Name(), name), Err: err})
	if advice == "" || errors.Is(err, errDirOrigin) {
		return err
	}
	return fmt.Errorf("%w; %s; %w", err, advice, errDirOrigin)
}

func checkPath(dir *os.Root, field, name string) error {
	if dir == nil {
		return errNoDir
	}
	if !filepath.IsLocal(name) {
		return errs.Invalid(field, name, "a relative path inside the runtime's directory")
	}
	return nil
}

// stat returns the path to which a name leads, even if there is no such file.
func stat(dir *os.Root, name string) (string, fs.FileInfo, error) {
	info, err := dir.Lstat(name)
	if isAbsent(err) || (err == nil && info.Mode()&fs.ModeSymlink == 0) {
		return name, info, err
	}

	name, exists := resolve(dir, name)
	if !exists {
		_, err = dir.Lstat(name) // it succeeds for a dangling link
		return name, nil, cmp.Or(err, fs.ErrNotExist)
	}
	info, err = dir.Stat(name)
	return name, info, err
}

// resolve replaces the symbolic links in a name, because os.Root refuses absolute ones even if they stay inside it.
// A name that leads outside is returned as it is. The result is only ever opened through the root.
func resolve(dir *os.Root, name string) (_ string, exists bool) {
	base, err := filepath.Abs(dir.Name())
	if err == nil {
		base, err = filepath.EvalSymlinks(base)
	}
	if err != nil {
		return name, true
	}

	target, err := filepath.EvalSymlinks(filepath.Join(base, name))
	if isAbsent(err) && name != "." {
		return resolveParent(dir, name), false
	}
	if relative, relErr := filepath.Rel(base, target); err == nil && relErr == nil && filepath.IsLocal(relative) {
		return relative, true
	}
	return name, true
}

func resolveParent(dir *os.Root, name string) string {
	parent, _ := resolve(dir, path.Dir(name))
	return path.Join(parent, path.Base(name))
}

func openDir(dir *os.Root, name string) (*os.File, error) {
	name, _, _ = stat(dir, name)
	f, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, withAccessAdvice(dir, name, err)
	}
	return f, nil
}

// openRegular opens a regular file. It neither opens a device nor waits for the other end of a FIFO.
func openRegular(dir *os.Root, name string, flag int) (*os.File, fs.FileInfo, error) {
	irregular := fmt.Errorf("%s is not a regular file; use a path that names only regular files", name)
	name, info, err := stat(dir, name)
	if err == nil && !info.Mode().IsRegular() {
		return nil, nil, irregular
	}

	f, err := dir.OpenFile(name, flag|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0o640)
	if err != nil {
		return nil, nil, withAccessAdvice(dir, name, err)
	}
	info, err = f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = irregular
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// inodeOf identifies a file within its file system. The device is left out, because it differs
// between the machines that mount a volume.
func inodeOf(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }

// fileID identifies a file on this machine while it exists.
type fileID struct{ device, inode uint64 }

func idOf(info fs.FileInfo) fileID {
	return fileID{uint64(info.Sys().(*syscall.Stat_t).Dev), inodeOf(info)}
}

func isRemoved(info fs.FileInfo) bool { return info.Sys().(*syscall.Stat_t).Nlink == 0 }

func unchanged(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

func hashNumbers(numbers ...uint64) uint64 { return xxh3.Hash(appendUint64s(nil, numbers...)) }

func syncDir(dir *os.Root, name string) error {
	d, err := openDir(dir, name)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// checkWritableDir checks a directory, or else the nearest one above it that exists.
func checkWritableDir(dir *os.Root, name string) error {
	f, err := openDir(dir, name)
	if errors.Is(err, fs.ErrNotExist) && name != "." {
		return checkWritableDir(dir, path.Dir(name))
	}
	if err != nil {
		return err
	}
	defer f.Close()

	if err := unix.Faccessat(int(f.Fd()), ".", unix.W_OK|unix.X_OK, 0); err != nil {
		return fmt.Errorf("the runtime cannot create files in the directory %q: %w", name, withAccessAdvice(dir, name, err))
	}
	return nil
}
