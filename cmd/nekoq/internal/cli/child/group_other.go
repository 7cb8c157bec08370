//go:build !unix

package child

import (
	"os/exec"
	"syscall"
)

// terminateGroupOnCancel signals only the command itself on this platform. Its child processes keep running.
func terminateGroupOnCancel(c *exec.Cmd) (awaitGroup func()) {
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	return func() {}
}
