//go:build !unix

package state

import (
	"errors"
	"os"
)

// dupFile always fails on these systems, where descriptors cannot share a file lock.
func dupFile(*os.File) (*os.File, error) {
	return nil, errors.New("the state file has outgrown mmap_bytes; raise it and restart")
}

func lockFile(*os.File) error { return nil }

func unlockFile(*os.File) error { return nil }
