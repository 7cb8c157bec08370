package errs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
)

const (
	permissionAdvice = "make it readable and writable for this user"
	readOnlyAdvice   = "mount it writable or, under systemd's ProtectSystem, create the directory and " +
		"add it to ReadWritePaths= with `systemctl edit`"
	protectHomeAdvice = "systemd's ProtectHome hides it; choose a place outside the home directories, or " +
		"set ProtectHome=no with `systemctl edit`"
)

// AccessAdvice returns the way out of an error that denies access to a file, with the file's owner if that is
// another user. It returns "" for other errors.
func AccessAdvice(err error) string {
	if errors.Is(err, syscall.EROFS) {
		return readOnlyAdvice
	}
	pathErr, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(pathErr, fs.ErrPermission) {
		return ""
	}

	path, info := nearestVisible(pathErr.Path)
	if info == nil {
		return permissionAdvice
	}
	if info.Mode().Perm() == 0 && slices.Contains([]string{"/home", "/root", "/run/user"}, path) {
		return protectHomeAdvice
	}
	owner, known := ownerOf(info)
	if !known || owner == os.Geteuid() {
		return permissionAdvice
	}
	return foreignOwnerAdvice(path, userName(owner), userName(os.Geteuid()))
}

// foreignOwnerAdvice names no chown command, because path may be a directory of the system, such as /var.
func foreignOwnerAdvice(path, owner, self string) string {
	whose := fmt.Sprintf("%s belongs to user %s, and this process runs as %s", path, owner, self)
	if owner == "root" {
		return fmt.Sprintf("%s; make %s the owner of NekoQ's own directory and of the files in it", whose, self)
	}
	return fmt.Sprintf("%s; run it as %s, or %s", whose, owner, permissionAdvice)
}

// nearestVisible returns path, or else the nearest directory above it, that exists and that this user can reach.
func nearestVisible(path string) (string, fs.FileInfo) {
	for {
		info, err := os.Stat(path)
		if err == nil || path == filepath.Dir(path) {
			return path, info
		}
		path = filepath.Dir(path)
	}
}

func userName(uid int) string {
	id := strconv.Itoa(uid)
	if account, err := user.LookupId(id); err == nil {
		return account.Username
	}
	return id
}
