//go:build !unix

package sandbox

import (
	"syscall"
	"time"
)

// Importers compile on these systems, but every call fails, because os/exec cannot pass the pipes.

func ownProcessGroup() *syscall.SysProcAttr { return nil }

func usedCPUTime() time.Duration { return 0 }
