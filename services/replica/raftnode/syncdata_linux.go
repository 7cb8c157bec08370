package raftnode

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// syncData syncs the file's data and the metadata needed to read it, but not its timestamps.
func syncData(f descriptor) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
