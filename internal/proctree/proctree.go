// Package proctree defines which processes belong to a program that NekoQ has started: an app, a command
// or a plug-in. Stopping, timeouts, memory limits and the cleanup after a crash all use this definition.
//
// On Linux, a process belongs to a program's tree if it
//
//   - is in the program's cgroup, which exists if the caller's own cgroup is delegated;
//   - has inherited the program's tag, in its environment or in a resource limit;
//   - is in the program's session, unless the session's ID may have been reused; or
//   - is a child of a member, or in a session that a member leads.
//
// No process in the caller's own session belongs to a tree. Other Unix systems have only the process group.
package proctree

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// tagVariable lists the tags of a process. It has several if, say, an app runs the commands of jobs.
	tagVariable = "NEKOQ_SUPERVISED"
	// killTimeout limits the wait for a killed process, which can be stuck in the kernel.
	killTimeout = 5 * time.Second
)

var tagBeforeFork atomic.Bool

// TagBeforeFork makes a tree include even a daemon that detaches in its program's first instant. For that, this
// process carries the tag during each start, and a child that other code starts meanwhile inherits it.
// So only a main package may call it, and only if all its other children stay in its session.
func TagBeforeFork() { tagBeforeFork.Store(true) }

// Identity names a tree and its leader across restarts of the caller. A PID alone does not: it is reused.
type Identity struct {
	Boot       string `json:"boot"`
	PID        int    `json:"pid"`
	StartTicks uint64 `json:"start_ticks"`
	Tag        string `json:"tag"`
	Cgroup     string `json:"cgroup,omitempty"` // directory, if the tree has a cgroup of its own
}

// Shutdown is a graceful stop of a tree. A caller that stores it can continue it after its own restart.
//
// The signal goes from the top down, because a program such as Celery lets its workers finish their tasks, which
// they would drop if they got the signal too. On Linux, a process gets the signal, and never twice,
//
//   - when its parent has ended or is outside the tree;
//   - right after its parent if that is a shell, unless the shell's trap passes the signal on; or else
//   - when a fifth of the grace period is left.
//
// The reader of a pipe waits for its writers, and what the program starts to clean up gets only SIGKILL.
type Shutdown struct {
	Began time.Time     `json:"began"`
	Grace time.Duration `json:"grace"` // from Began until SIGKILL

	// LeaderFirst keeps the signal from all other processes for as long as the leader runs.
	LeaderFirst bool `json:"leader_first,omitempty"`
	// Signalled has the start ticks of the processes that have had the signal, by PID.
	Signalled map[int]uint64 `json:"signalled,omitempty"`
	// CleanupTicks is when the first process that can react got the signal, on the clock of start ticks.
	CleanupTicks uint64 `json:"cleanup_ticks,omitempty"`
}

// Tree is a program with all the processes that it has started. It is not safe for concurrent use.
type Tree struct {
	id           Identity
	removeRecord func() // nil unless the tree is owned
	tracking
}

// Start starts cmd as the leader of a new session. If cmd has a context, its end kills the whole tree
// before cmd.Wait returns. The tag must be unique on this machine, and safe as a file name.
func Start(cmd *exec.Cmd, tag string) (*Tree, error) {
	return start(cmd, &Tree{id: Identity{Tag: tag}}, 0)
}

// StartOwned is like Start, for a program that must not outlive the caller. If the caller dies before it
// stops or releases the tree, the next KillOrphans on this machine kills it. StartOwned calls that first.
func StartOwned(cmd *exec.Cmd, grace time.Duration) (*Tree, error) {
	KillOrphans()
	tag := "run-" + rand.Text()
	return start(cmd, &Tree{id: Identity{Tag: tag}, removeRecord: record(tag)}, grace)
}

// Run is like cmd.Run, but the end of cmd's context ends the whole tree: with SIGTERM and, after the grace
// period, with SIGKILL. Otherwise, what the program leaves behind keeps running. See also StartOwned.
func Run(cmd *exec.Cmd, grace time.Duration) error {
	t, err := StartOwned(cmd, grace)
	if err != nil {
		return err
	}
	defer t.Release()
	return cmd.Wait()
}

func start(cmd *exec.Cmd, t *Tree, grace time.Duration) (*Tree, error) {
	started := make(chan struct{})
	defer close(started)

	if cmd.Cancel != nil {
		cmd.Cancel = func() error {
			<-started

			// A program can end before its context without having been reaped, above all while this process is
			// suspended. Wait must then return its own result, and not the context's error.
			hadExited := t.leaderIsZombie() || errors.Is(cmd.Process.Signal(syscall.Signal(0)), os.ErrProcessDone)
			t.terminate(grace)
			if hadExited {
				return os.ErrProcessDone
			}
			return nil
		}
	}
	cmd.Env = append(cmd.Environ(), tagVariable+"="+strings.TrimSpace(os.Getenv(tagVariable)+" "+t.id.Tag))
	if err := t.start(cmd); err != nil {
		t.Release()
		return nil, err
	}
	return t, nil
}

// Identity returns what Find needs.
func (t *Tree) Identity() Identity { return t.id }

// Stop is StopGracefully for a new Shutdown that is not stored. A grace period of zero kills at once.
func (t *Tree) Stop(ctx context.Context, signal syscall.Signal, grace time.Duration) error {
	return t.StopGracefully(ctx, signal, &Shutdown{Began: time.Now(), Grace: grace}, func() {})
}

// Kill kills all processes, and waits a few seconds at most for their end.
func (t *Tree) Kill() { t.terminate(0) }

func (t *Tree) terminate(grace time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), grace+killTimeout)
	defer cancel()
	_ = t.Stop(ctx, syscall.SIGTERM, grace)
}
