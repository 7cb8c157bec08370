// Package child runs the command after "--" as a child process, and stops it together with all
// processes that it started.
//
// It holds no state. Only the command line imports it.
package child

import (
	"context"
	"errors"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/services/errs"
)

// Run runs c and returns a non-zero exit code as an exit.Status, with 128+N for signal N. When c's
// context ends, its processes get SIGTERM from the top down, and SIGKILL after c.WaitDelay (runTree has
// the exceptions). On Linux, c also gets SIGTERM if this process dies.
func Run(c *exec.Cmd) error { return RunUntil(context.Background(), c) }

// RunUntil is like Run, but sends SIGKILL as soon as limit ends, even during c.WaitDelay.
func RunUntil(limit context.Context, c *exec.Cmd) error {
	// Linux sends the parent-death signal when the thread that started the child exits, so keep that thread alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	killWithParent(c)

	err := runTree(limit, c)
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil // the command succeeded, but a background process still holds its output open
	}
	if status, ok := errors.AsType[*exec.ExitError](err); ok {
		if st, ok := status.Sys().(syscall.WaitStatus); ok && st.Signaled() {
			return exit.Status(128 + int(st.Signal()))
		}
		return exit.Status(status.ExitCode())
	}
	if err != nil {
		return errs.New(errs.InvalidArgument, "cannot run %s: %v", c.Args[0], err).Wrap(err)
	}
	return nil
}

// CleanupTimeout limits the cleanup after an interrupt, such as releasing a lock. A lock that is not
// released expires with its lease.
const CleanupTimeout = 5 * time.Second

// runProcess runs c, and kills only its first process when limit ends.
func runProcess(limit context.Context, c *exec.Cmd) error {
	if err := c.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(limit, func() { _ = c.Process.Kill() })()
	return c.Wait()
}
