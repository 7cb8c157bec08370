//go:build !linux

package proctree

import (
	"context"
	"os"
	"os/exec"
	"syscall"
)

type tracking struct{ leader *os.Process }

// Find returns an empty tree, because only Linux can tell whether a PID has been reused.
func Find(id Identity) *Tree { return &Tree{id: id} }

// KillOrphans does nothing, because Find finds nothing.
func KillOrphans() {}

func record(string) (remove func()) { return nil }

// leaderIsZombie reports false, because only Linux lists the processes.
func (t *Tree) leaderIsZombie() bool { return false }

func (t *Tree) start(cmd *exec.Cmd) error {
	setSession(cmd)
	err := cmd.Start()
	t.leader = cmd.Process
	return err
}

// StopGracefully sends a signal to the process group, and kills it after the grace period. It fails if ctx ends first.
func (t *Tree) StopGracefully(ctx context.Context, signal syscall.Signal, s *Shutdown, _ func()) error {
	if t.leader != nil {
		stopGroup(ctx, t.leader.Pid, signal, s.Grace)
	}
	return ctx.Err()
}

// Users returns none, because only Linux lists the processes.
func (t *Tree) Users() []int { return nil }

// Release leaves the remaining processes running.
func (t *Tree) Release() {}
