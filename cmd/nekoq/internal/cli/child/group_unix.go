//go:build unix

package child

import (
	"cmp"
	"math"
	"os"
	"os/exec"
	"syscall"

	"nekoq/internal/proctree"
)

// runTree runs a command whose cancellation ends all its processes. Signalling only a shell would leave its
// children running, and those of a job would overlap with the next run.
//
// A command that may read from a terminal stays in the terminal's process group, so that Ctrl-C and
// Ctrl-Z reach it. Only the command itself is signalled then.
func runTree(c *exec.Cmd) error {
	if _, isFile := c.Stdin.(*os.File); isFile && hasTerminal() {
		c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
		return c.Run()
	}

	const unlimited = math.MaxInt64 / 2 // what a WaitDelay of zero means
	return proctree.Run(c, cmp.Or(c.WaitDelay, unlimited))
}

// hasTerminal reports whether this process has a controlling terminal.
func hasTerminal() bool {
	terminal, err := os.OpenFile("/dev/tty", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return false
	}
	_ = terminal.Close()
	return true
}
