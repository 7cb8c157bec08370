package backup

import (
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// createUnlinked creates a file that appears at path only when link is called. Some file systems cannot do that.
func createUnlinked(path string) (f *os.File, link func() error, _ error) {
	fd, err := unix.Open(filepath.Dir(path), unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, nil, err
	}
	f = os.NewFile(uintptr(fd), path)

	handle := "/proc/self/fd/" + strconv.Itoa(fd)
	if _, err := os.Stat(handle); err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	return f, func() error {
		return os.NewSyscallError("link to "+path, unix.Linkat(unix.AT_FDCWD, handle, unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW))
	}, nil
}
