// Package dirowner lets root work in another user's directory as that user.
//
// New files then have the right owner from the start, even if the command is interrupted. And a symbolic link or a
// setting that the user has put there cannot direct root's privileges elsewhere, as it could with a later chown.
// Only the command line imports this package, because it changes the user of the whole process.
package dirowner

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// ErrUnsupported means that the operating system cannot leave root in a way that only this process can undo.
var ErrUnsupported = errors.New("only Linux lets root act as another user for a while")

// Owner is the user whose program uses a directory.
type Owner struct {
	UID, GID int
	// Path is the directory, or the file in it, that belongs to the user.
	Path string

	dir string
}

// Of returns the owner of the first of the named files that dir has, or else that of dir. A program's files say
// more than its directory, which may be a volume that it can merely write to. If dir does not exist, it returns false.
func Of(dir string, files ...string) (Owner, bool) {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		return Owner{}, false
	}

	for _, name := range files {
		path := filepath.Join(dir, name)
		if file, err := os.Lstat(path); err == nil && file.Mode().IsRegular() {
			return ownerOf(dir, path, file), true
		}
	}
	return ownerOf(dir, dir, info), true
}

func ownerOf(dir, path string, info fs.FileInfo) Owner {
	stat := info.Sys().(*syscall.Stat_t)
	return Owner{UID: int(stat.Uid), GID: int(stat.Gid), Path: path, dir: dir}
}

// Name returns the user's name, or its ID if it has no account.
func (o Owner) Name() string {
	id := strconv.Itoa(o.UID)
	if account, err := user.LookupId(id); err == nil {
		return account.Username
	}
	return id
}

// Mkdir lets root create a directory for the user. It does nothing if path exists, if its parent does not, or if
// that is the user's own.
func (o Owner) Mkdir(path string) error {
	parent, found := Of(filepath.Dir(filepath.Clean(path)))
	if _, err := os.Lstat(path); err == nil || !found || parent.UID == o.UID {
		return nil
	}
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	return os.Lchown(path, o.UID, o.GID)
}
