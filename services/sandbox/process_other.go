//go:build !unix

package sandbox

import (
	"syscall"
	"time"
)

// The package compiles on these systems, but every call fails, because os/exec cannot pass the pipes.

func ownProcessGroup() *syscall.SysProcAttr { return nil }

func usedCPUTime() time.Duration { return 0 }
