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
	readers := pipeReaders{}
	for ctx.Err() == nil {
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
			readers.update(running)
			due, nextRound = s.topmost(running, readers), patience
		default:
			clear(readers)
			due = slices.DeleteFunc(slices.Clone(running), s.isCleanup)
		}
		if s.signalOnce(ctx, due, readers, signal, save) {
			save()
			continue // one of them may have started a process between the scan and its signal
		}

		// The end of a process makes its children due, and the end of a pipe its reader.
		for scanned := time.Now(); sleep.For(nextRound, poll.Next()); {
			pipesAreDue := len(readers) > 0 && time.Since(scanned) > drainTime/2
			if pipesAreDue || slices.ContainsFunc(running, func(p process) bool { return !p.isRunning() }) {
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
// It leaves out the cleanup and the readers of pipes, with all below them.
func (s *Shutdown) topmost(running []process, readers pipeReaders) (due []process) {
	isRunning := map[int]bool{}
	children := map[int][]process{}
	for _, p := range running {
		isRunning[p.pid] = true
		if !readers.has(p) {
			children[p.parent] = append(children[p.parent], p)
		}
	}

	for _, p := range running {
		if !isRunning[p.parent] && !s.isCleanup(p) && !readers.has(p) {
			due = append(due, p)
		}
	}
	for i := 0; i < len(due); i++ {
		parent := due[i]
		if !parent.isShell() {
			continue
		}
		for _, child := range children[parent.pid] {
			// A shell that has not had the signal is still at its ordinary work, however new the child is.
			if !s.hasSignalled(parent) || !s.isCleanup(child) {
				due = append(due, child)
			}
		}
	}
	return due
}

// isCleanup reports whether a process may have been started in answer to the signal, as the commands of a trap are.
func (s *Shutdown) isCleanup(p process) bool {
	return s.CleanupTicks != 0 && p.startTicks >= s.CleanupTicks
}

// signalOnce signals those of the processes that have not had the signal, and reports whether there were any.
// Many programs take a second signal as the order to drop their work. Parents must come first.
func (s *Shutdown) signalOnce(ctx context.Context, processes []process, readers pipeReaders, signal syscall.Signal, save func()) bool {
	if s.Signalled == nil {
		s.Signalled = map[int]uint64{}
	}
	processes = slices.DeleteFunc(slices.Clone(processes), s.hasSignalled)

	ctx, cancel := context.WithTimeout(ctx, min(maxPause, (s.Grace-time.Since(s.Began))/5))
	defer cancel()
	pauseBelowTraps(ctx, processes, signal)

	for _, p := range processes {
		// A shell without a trap just ends, so even a command that it starts in its last instant is no cleanup.
		justEnds := p.isShell() && !p.catches(signal)
		if s.CleanupTicks == 0 && !justEnds {
			s.CleanupTicks = awaitNextTick()
		}

		s.send(p, signal)

		isPausedChild := func(child process) bool { return child.parent == p.pid && child.paused }
		if p.hasTrap(signal) && slices.ContainsFunc(processes, isPausedChild) {
			save() // or a caller that is killed during the wait would make the trap run again
			s.awaitTrap(ctx, p, processes, readers, signal)
		}
	}
	return slices.ContainsFunc(processes, s.hasSignalled)
}

// send signals a process unless we or a trap have done so, and ends its pause.
func (s *Shutdown) send(p process, signal syscall.Signal) {
	if s.hasSignalled(p) {
		return
	}
	if p.isToldToStop(signal) || p.signal(signal) {
		s.Signalled[p.pid] = p.startTicks
	}
	if p.paused {
		p.signal(syscall.SIGCONT)
	}
}

func (s *Shutdown) hasSignalled(p process) bool {
	startTicks, ok := s.Signalled[p.pid]
	return ok && startTicks == p.startTicks
}

func (p process) isShell() bool {
	return slices.Contains(shells, p.program())
}

// program returns the first argument of a process, which is the interpreter if it runs a script. Its name would be
// that of the script, and the link to its executable is hidden from other users.
func (p process) program() string {
	arguments, _ := readProc(p.pid, "cmdline")
	program, rest, _ := strings.Cut(arguments, "\x00")
	if path.Base(program) == "busybox" {
		program, _, _ = strings.Cut(rest, "\x00")
	}
	return strings.TrimPrefix(path.Base(program), "-") // a login shell has a dash
}
