package proctree

import (
	"context"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// shells are the programs that do not pass a signal on to the commands that they wait for.
var shells = []string{"sh", "ash", "bash", "dash", "ksh", "ksh93", "mksh", "yash", "zsh", "csh", "tcsh", "fish"}

// signalTopDown signals the processes in the order that Shutdown describes, until all have ended or the
// grace period is over.
func (t *Tree) signalTopDown(ctx context.Context, signal syscall.Signal, s *Shutdown, save func()) {
	end := time.Now().Add(min(s.Grace-time.Since(s.Began), s.Grace)) // the clock may have been set back since an earlier run
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	patience, cancelPatience := context.WithDeadline(ctx, end.Add(-s.Grace/5))
	defer cancelPatience()

	poll := backoff.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for signalledAll := false; ctx.Err() == nil; {
		running := slices.DeleteFunc(t.rescan(), func(p process) bool { return !p.signal(0) })
		if len(running) == 0 {
			return
		}

		var due []process
		nextRound := ctx
		switch leader := slices.IndexFunc(running, t.isLeader); {
		case s.LeaderFirst && leader >= 0:
			due = running[leader : leader+1]
		case patience.Err() == nil:
			due, nextRound = s.topmost(running), patience
		case !signalledAll:
			due, signalledAll = running, true
		default:
			due = s.topmost(running)
		}
		if s.signalOnce(due, signal) {
			save()
		}

		// The end of a process makes its children due.
		for sleep.For(nextRound, poll.Next()) {
			if slices.ContainsFunc(running, func(p process) bool { return !p.isRunning() }) {
				break
			}
		}
	}
}

func (t *Tree) isLeader(p process) bool {
	return p.pid == t.id.PID && p.startTicks == t.id.StartTicks
}

// topmost returns the processes that have no running parent in the tree, and those that only shells separate
// from there. Parents come first, so that a script cannot go on from an ended step to the next.
//
// It leaves out a shell that has had the signal, with all below it. What that shell has started since, such as
// the commands of a trap, is its way to shut down.
func (s *Shutdown) topmost(running []process) (due []process) {
	isRunning := map[int]bool{}
	children := map[int][]process{}
	for _, p := range running {
		isRunning[p.pid] = true
		children[p.parent] = append(children[p.parent], p)
	}

	for _, p := range running {
		if !isRunning[p.parent] && !s.hasSignalled(p) {
			due = append(due, p)
		}
	}
	for i := 0; i < len(due); i++ {
		if p := due[i]; p.isShell() {
			due = append(due, children[p.pid]...)
		}
	}
	return due
}

// signalOnce signals those of the processes that have not had the signal, and reports whether there were any.
// Many programs take a second signal as the order to drop their work.
func (s *Shutdown) signalOnce(processes []process, signal syscall.Signal) (sent bool) {
	if s.Signalled == nil {
		s.Signalled = map[int]uint64{}
	}
	for _, p := range processes {
		if !s.hasSignalled(p) && p.signal(signal) {
			s.Signalled[p.pid], sent = p.startTicks, true
		}
	}
	return sent
}

func (s *Shutdown) hasSignalled(p process) bool {
	startTicks, ok := s.Signalled[p.pid]
	return ok && startTicks == p.startTicks
}

// isShell judges a process by its first argument, which is the interpreter if it runs a script. Its name would be
// that of the script, and the link to its executable is hidden from other users.
func (p process) isShell() bool {
	arguments, _ := readProc(p.pid, "cmdline")
	program, rest, _ := strings.Cut(arguments, "\x00")
	if path.Base(program) == "busybox" {
		program, _, _ = strings.Cut(rest, "\x00")
	}
	return slices.Contains(shells, strings.TrimPrefix(path.Base(program), "-")) // a login shell has a dash
}
