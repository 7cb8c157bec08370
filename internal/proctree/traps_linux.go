package proctree

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// maxPause limits how long the commands of a script are paused while its trap runs.
const maxPause = 1500 * time.Millisecond

// shellsThatIgnorePauses do not notice that a command of a script is paused. Others do: mksh sends it SIGHUP when
// the script ends, and zsh continues it.
var shellsThatIgnorePauses = []string{"sh", "ash", "bash", "dash"}

// pauseBelowTraps pauses the commands of those shells among the processes that have a trap, and marks them as paused.
//
// A script such as
//
//	trap 'kill $pid; wait $pid' TERM; worker & pid=$!; wait
//
// passes the signal on, so ours would be the worker's second. But another script's trap only cleans up, or does not
// run before the worker has ended, and then the worker needs ours. From outside, these shells look the same, and
// nothing tells which signals a running process has had. Those of a paused process stay pending, where we see them.
func pauseBelowTraps(ctx context.Context, processes []process, signal syscall.Signal) {
	scripts := map[int]bool{} // the shells that have a trap, and the shells below them
	for i, p := range processes {
		if scripts[p.parent] && p.canPause() && p.signal(syscall.SIGSTOP) {
			processes[i].paused = true
		}
		if slices.Contains(shellsThatIgnorePauses, p.program()) {
			scripts[p.pid] = scripts[p.parent] || p.catches(signal)
		}
	}

	// A process that has not acted on SIGSTOP yet would receive SIGTERM first.
	for _, p := range processes {
		if p.paused {
			p.await(ctx, func(now process) bool { return now.paused })
		}
	}
}

// canPause reports whether a process is in the first group of its session. In another group, it could be the job of a
// shell with job control, which would go on to its next command. And the end of its parent could get it a SIGHUP.
func (p process) canPause() bool {
	return p.group == p.session
}

func (p process) hasTrap(signal syscall.Signal) bool {
	return p.catches(signal) && p.isShell()
}

// isToldToStop reports whether a paused process will receive the signal when it continues, or another that a script
// may send in its place.
func (p process) isToldToStop(signal syscall.Signal) bool {
	stopSignals := []syscall.Signal{signal, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT}
	return p.paused && slices.ContainsFunc(stopSignals, p.pendingSignals().has)
}

// awaitTrap gives a shell that has just had the signal the time to pass it on to its paused children.
func (s *Shutdown) awaitTrap(ctx context.Context, shell process, processes []process, readers pipeReaders, signal syscall.Signal) {
	isLeftOut := func(p process) bool {
		return p.parent == shell.pid && p.paused && !s.hasSignalled(p) && !p.isToldToStop(signal)
	}
	hasHadItsTurn := func(now process) bool {
		return !slices.ContainsFunc(processes, isLeftOut) || s.isIdle(now, processes)
	}

	shell.await(ctx, hasHadItsTurn)
	if slices.ContainsFunc(processes, isLeftOut) {
		s.endForeground(ctx, shell, readers, signal)
		shell.await(ctx, hasHadItsTurn)
	}
}

// endForeground ends the command for which a shell may have put off its trap, such as the sleep in
//
//	worker & pid=$!; while kill -0 $pid; do sleep 1; done
//
// If the shell has such a command, it is the newest child. One that handles the signal is left for later: it may
// take long to end, and the others must not stay paused for that.
func (s *Shutdown) endForeground(ctx context.Context, shell process, readers pipeReaders, signal syscall.Signal) {
	// The children are read again, because a loop may have started its next command since the scan.
	children := slices.DeleteFunc(shell.children(), func(p process) bool { return s.isCleanup(p) || readers.has(p) })
	if len(children) == 0 {
		return
	}
	newest := slices.MaxFunc(children, func(a, b process) int {
		if a.startTicks == b.startTicks {
			return cmp.Compare(a.pid, b.pid)
		}
		return cmp.Compare(a.startTicks, b.startTicks)
	})
	if newest.catches(signal) {
		return
	}

	s.send(newest, signal)
	newest.await(ctx, func(now process) bool { return now.ended })
}

// isIdle reports whether a shell sleeps, and not for a command of its trap. The signal has woken it, so it has
// either run the trap as far as a "wait", or put it off until the command in the foreground has ended.
func (s *Shutdown) isIdle(shell process, earlier []process) bool {
	if !shell.sleeping {
		return false
	}

	for _, p := range shell.children() {
		if s.isCleanup(p) && !slices.ContainsFunc(earlier, p.is) {
			return false
		}
	}

	// The search misses a command that the shell has reaped meanwhile.
	now, err := readProcess(shell.pid)
	return err == nil && now.sleeping && now.childFaults == shell.childFaults
}

func (p process) children() (children []process) {
	for _, pid := range listProcesses() {
		if child, err := readProcess(pid); err == nil && child.parent == p.pid {
			children = append(children, child)
		}
	}
	return children
}

// await waits until the state of a process meets a condition, or the process or ctx has ended.
func (p process) await(ctx context.Context, condition func(now process) bool) {
	poll := backoff.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		now, err := readProcess(p.pid)
		if err != nil || !now.is(p) || now.ended || condition(now) || !sleep.For(ctx, poll.Next()) {
			return
		}
	}
}
