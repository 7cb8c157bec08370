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

func (t *Tree) leaderIsZombie() bool {
	p, err := readProcess(t.id.PID)
	return err == nil && p.ended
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

// StopGracefully signals the processes, and kills those that remain after the grace period. It calls save after
// each change of s. It skips processes that the caller may not signal, and fails if ctx ends first.
func (t *Tree) StopGracefully(ctx context.Context, signal syscall.Signal, s *Shutdown, save func()) error {
	if !hasProc() && t.ownsSession {
		stopGroup(ctx, t.id.PID, signal, s.Grace)
		return ctx.Err()
	}
	t.signalTopDown(ctx, signal, s, save)

	for ctx.Err() == nil {
		if !killAndWait(ctx, t.rescan()) {
			t.Release()
			return nil
		}
	}
	return ctx.Err()
}

// rescan returns the members, and looks at every process for that.
func (t *Tree) rescan() []process {
	t.outsiders = nil
	return t.members()
}

// killAndWait kills processes and waits until they or ctx have ended. It reports whether there were any to kill.
func killAndWait(ctx context.Context, processes []process) bool {
	killed := slices.DeleteFunc(processes, func(p process) bool { return !p.signal(syscall.SIGKILL) })

	poll := backoff.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for _, p := range killed {
		for p.isRunning() {
			if !sleep.For(ctx, poll.Next()) {
				return true
			}
		}
	}
	return len(killed) > 0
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
