package dirowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Become makes a process of root run as the user, until restore is called. The programs that it starts meanwhile
// cannot become root again.
//
// inputs are paths that root has chosen and that the command reads later. If the user cannot read one of them, or
// cannot reach its own directory, as with a container's volume, the process keeps root's permission to read.
func (o Owner) Become(inputs ...string) (restore func() error, err error) {
	dir, err := filepath.Abs(o.dir)
	if err != nil {
		return nil, err
	}
	original, err := currentCredentials()
	if err != nil {
		return nil, err
	}

	err = o.credentials().assume()
	if err == nil && !canRead(dir, inputs) {
		err = keepReading(dir)
	}
	if err != nil {
		_ = original.resume() // the command ends
		return nil, err
	}
	return original.resume, nil
}

type credentials struct {
	uid, gid int
	groups   []int
}

func currentCredentials() (credentials, error) {
	groups, err := os.Getgroups()
	return credentials{uid: os.Getuid(), gid: os.Getgid(), groups: groups}, err
}

func (o Owner) credentials() credentials {
	c := credentials{uid: o.UID, gid: o.GID}
	account, err := user.LookupId(strconv.Itoa(o.UID))
	if err != nil {
		return c
	}

	// A chown without a group leaves that of root, which the user is no member of.
	if primary, err := strconv.Atoi(account.Gid); err == nil && c.gid == 0 {
		c.gid = primary
	}
	groups, _ := account.GroupIds() // without them, the user can only do less
	for _, group := range groups {
		if id, err := strconv.Atoi(group); err == nil {
			c.groups = append(c.groups, id)
		}
	}
	return c
}

// assume leaves root as the saved user ID, which execve(2) discards.
func (c credentials) assume() error {
	if err := syscall.Setgroups(c.groups); err != nil {
		return os.NewSyscallError("setgroups", err)
	}
	if err := syscall.Setresgid(c.gid, c.gid, c.gid); err != nil {
		return os.NewSyscallError("setresgid", err)
	}
	return os.NewSyscallError("setresuid", syscall.Setresuid(c.uid, c.uid, 0))
}

func (c credentials) resume() error {
	if err := syscall.Setresuid(c.uid, 0, 0); err != nil {
		return os.NewSyscallError("setresuid", err)
	}
	if err := syscall.Setresgid(c.gid, c.gid, c.gid); err != nil {
		return os.NewSyscallError("setresgid", err)
	}
	return os.NewSyscallError("setgroups", syscall.Setgroups(c.groups))
}

// canRead ignores the mode of dir itself, which its owner controls.
func canRead(dir string, inputs []string) bool {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrPermission) {
		return false
	}
	for _, path := range inputs {
		if err := unix.Access(path, unix.R_OK); errors.Is(err, fs.ErrPermission) {
			return false
		}
	}
	return true
}

// keepReading lets all threads read every file. It fails if a symbolic link in dir could misdirect that.
func keepReading(dir string) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return os.NewSyscallError("capget", err)
	}
	sets[0].Effective = 1 << unix.CAP_DAC_READ_SEARCH
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&sets[0])), 0)
	if errno != 0 {
		return fmt.Errorf("that user cannot reach the directory or read the command's files (capset: %w)", errno)
	}

	return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type() == fs.ModeSymlink {
			return fmt.Errorf("that user cannot reach the directory or read the command's files, and root does not follow its symbolic link %s",
				filepath.Join(dir, name))
		}
		return nil // a running server deletes files meanwhile
	})
}
