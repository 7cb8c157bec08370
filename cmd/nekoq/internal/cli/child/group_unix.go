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

// terminateGroupOnCancel has a command end with all that it has started: a shell that is told to end leaves
// its programs running, and a job's would go on beside the next run. endRest is called when the
// command has ended.
//
// A command that reads from a terminal stays in the terminal's group, so that Ctrl-C and Ctrl-Z
// reach it. It ends alone.
func terminateGroupOnCancel(c *exec.Cmd) (endRest func()) {
	if _, isFile := c.Stdin.(*os.File); isFile && hasTerminal() {
		c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
		return func() {}
	}

	if c.SysProcAttr == nil {
		c.SysProcAttr = &syscall.SysProcAttr{}
	}
	c.SysProcAttr.Setpgid = true
	var told time.Time // Run returns after Cancel, if that is called
	c.Cancel = func() error {
		told = time.Now()
		if syscall.Kill(-c.Process.Pid, syscall.SIGTERM) != nil {
			return os.ErrProcessDone
		}
		return nil
	}

	return func() {
		if told.IsZero() {
			return // what it leaves behind by itself may stay
		}
		poll := backoff.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
		for groupAlive(c.Process.Pid) {
			if time.Since(told) > c.WaitDelay {
				_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
				return
			}
			time.Sleep(poll.Next())
		}
	}
}

// groupAlive tells whether a process of a group runs. Those that have ended stay in it until their
// parent has noticed, which takes long where the system's first process has other things to do.
func groupAlive(group int) bool {
	if syscall.Kill(-group, 0) != nil {
		return false
	}
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		stat, _ := os.ReadFile(path)
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // state, parent, group
		if len(fields) > 2 && fields[2] == strconv.Itoa(group) && fields[0] != "Z" && fields[0] != "X" {
			return true
		}
	}
	return len(stats) == 0 // there is no /proc
}

// hasTerminal tells whether somebody at a terminal has started this program.
func hasTerminal() bool {
	terminal, err := os.OpenFile("/dev/tty", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return false
	}
	_ = terminal.Close()
	return true
}
