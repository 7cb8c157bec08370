//go:build unix

package child

import (
	"cmp"
	"context"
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
func runTree(limit context.Context, c *exec.Cmd) error {
	if _, isFile := c.Stdin.(*os.File); isFile && hasTerminal() {
		c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
		return runProcess(limit, c)
	}

	const unlimited = math.MaxInt64 / 2 // what a WaitDelay of zero means
	tree, err := proctree.StartOwned(c, cmp.Or(c.WaitDelay, unlimited))
	if err != nil {
		return err
	}
	defer tree.Release()

	// A tree is not safe for concurrent use, and this one may be in its grace period.
	id := tree.Identity()
	defer context.AfterFunc(limit, func() { proctree.Find(id).Kill() })()
	return c.Wait()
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
