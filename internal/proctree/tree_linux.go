package proctree

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// Find returns the tree that an earlier run of the caller has started. The tag alone is enough.
func Find(id Identity) *Tree {
	if id.Boot != bootID() {
		id = Identity{Tag: id.Tag}
	}
	id.Cgroup = cmp.Or(id.Cgroup, cgroupOf(id.Tag))

	t := &Tree{id: id}
	_, t.ownsSession = id.Leader()
	return t
}

// Leader reports whether the leader still has its PID, and returns its status if it is a zombie.
func (id Identity) Leader() (status syscall.WaitStatus, exists bool) {
	p, err := readProcess(id.PID)
	return p.status, err == nil && id.Boot == bootID() && p.startTicks == id.StartTicks
}

func (t *Tree) start(cmd *exec.Cmd) error {
	setSession(cmd)
	if cgroup := createCgroup(cgroupOf(t.id.Tag)); cgroup != nil {
		defer cgroup.Close()
		t.id.Cgroup = cgroup.Name()
		cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(cgroup.Fd())
	}
	if err := startTagged(cmd, t.id.Tag); err != nil {
		return err
	}

	// The PID cannot be reused before the child is reaped, so this fails only without /proc.
	leader, _ := readProcess(cmd.Process.Pid)
	t.id.Boot, t.id.PID, t.id.StartTicks = bootID(), cmd.Process.Pid, leader.startTicks
	t.ownsSession = true
	return nil
}

// Stop sends a signal to all processes, and kills those that remain after the grace period. A grace period
// of zero kills at once. Stop skips processes that the caller may not signal, and fails if ctx ends first.
func (t *Tree) Stop(ctx context.Context, signal syscall.Signal, grace time.Duration) error {
	if !hasProc() && t.ownsSession {
		stopGroup(ctx, t.id.PID, signal, grace)
		return ctx.Err()
	}
	limited, cancel := context.WithTimeout(ctx, grace)
	defer cancel()

	// The first round signals. Later ones wait for what was started during the shutdown.
	for limited.Err() == nil && signalAndWait(limited, t.rescan(), signal) {
		signal = 0
	}
	for ctx.Err() == nil {
		if !signalAndWait(ctx, t.rescan(), syscall.SIGKILL) {
			t.Release()
			return nil
		}
	}
	return ctx.Err()
}

// StopLeaderFirst is like Stop, but signals the other processes only once the leader has ended.
// They get what is left of the grace period.
func (t *Tree) StopLeaderFirst(ctx context.Context, signal syscall.Signal, grace time.Duration) error {
	deadline := time.Now().Add(grace)
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	// The scan also remembers the children that nothing but their living parent marks as members.
	leader := slices.DeleteFunc(t.rescan(), func(p process) bool { return p.pid != t.id.PID })
	if limited.Err() == nil {
		signalAndWait(limited, leader, signal)
	}
	return t.Stop(ctx, signal, max(time.Until(deadline), 0))
}

// rescan returns the members, and looks at every process for that.
func (t *Tree) rescan() []process {
	t.outsiders = nil
	return t.members()
}

// signalAndWait signals processes and waits until they or ctx have ended. It reports whether any got the signal.
func signalAndWait(ctx context.Context, processes []process, signal syscall.Signal) bool {
	signalled := slices.DeleteFunc(processes, func(p process) bool { return !p.signal(signal) })

	poll := backoff.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for _, p := range signalled {
		for p.isRunning() {
			if !sleep.For(ctx, poll.Next()) {
				return true
			}
		}
	}
	return len(signalled) > 0
}

func (p process) signal(signal syscall.Signal) bool {
	handle, err := os.FindProcess(p.pid)
	if err != nil {
		return false
	}
	defer func() { _ = handle.Release() }()

	// The handle is a pidfd, so a PID that is reused after this check gets no signal.
	return p.isRunning() && handle.Signal(signal) == nil
}

// Release removes the tree's cgroup and record, and leaves the remaining processes running.
func (t *Tree) Release() {
	removeCgroup(t.id.Cgroup)
	if t.removeRecord != nil {
		t.removeRecord()
	}
}
