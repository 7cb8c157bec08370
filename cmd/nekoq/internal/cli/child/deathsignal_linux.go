package child

import (
	"os/exec"
	"syscall"
)

// killWithParent makes the kernel send SIGTERM to the command when this process dies. Otherwise the
// command would keep running after its lock is lost. The caller must stay locked to its OS thread until
// the command exits.
func killWithParent(c *exec.Cmd) { c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
