//go:build unix

package child

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"nekoq/internal/backoff"
)

// terminateGroupOnCancel puts the command in its own process group, which gets SIGTERM on cancellation.
// Signalling only a shell would leave its children running, and those of a job would overlap with the
// next run. Call awaitGroup when the command has exited: after a cancellation it waits for the rest of
// the group, and kills it once c.WaitDelay has passed.
//
// A command that may read from a terminal stays in the terminal's process group, so that Ctrl-C and
// Ctrl-Z reach it. Only the command itself is signalled then.
func terminateGroupOnCancel(c *exec.Cmd) (awaitGroup func()) {
	if _, isFile := c.Stdin.(*os.File); isFile && hasTerminal() {
		c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
		return func() {}
	}

	if c.SysProcAttr == nil {
		c.SysProcAttr = &syscall.SysProcAttr{}
	}
	c.SysProcAttr.Setpgid = true
	var signalledAt time.Time // needs no lock: c.Run waits for Cancel to return
	c.Cancel = func() error {
		signalledAt = time.Now()
		if syscall.Kill(-c.Process.Pid, syscall.SIGTERM) != nil {
			return os.ErrProcessDone
		}
		return nil
	}

	return func() {
		if signalledAt.IsZero() {
			return // not cancelled, so background processes may keep running
		}
		poll := backoff.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
		for groupAlive(c.Process.Pid) {
			if time.Since(signalledAt) > c.WaitDelay {
				_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
				return
			}
			time.Sleep(poll.Next())
		}
	}
}

// groupAlive reports whether any process of a process group is running. It ignores zombies, which stay in
// the group until they are reaped; that can take long if PID 1 is busy with other work.
func groupAlive(pgid int) bool {
	if syscall.Kill(-pgid, 0) != nil {
		return false
	}
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		stat, _ := os.ReadFile(path)
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // state, parent, group
		if len(fields) > 2 && fields[2] == strconv.Itoa(pgid) && fields[0] != "Z" && fields[0] != "X" {
			return true
		}
	}
	return len(stats) == 0 // there is no /proc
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
