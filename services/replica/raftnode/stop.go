package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// stopGrace is how long Shutdown waits for the node's goroutines after Raft has stopped.
const stopGrace = 3 * time.Second

// StepAside transfers the leadership of a node that is about to stop, unless Config.ShutdownTransfer is off.
// The node goes on as a follower.
func (n *Node) StepAside(ctx context.Context) {
	r := n.raft.Load()
	if r == nil || !n.cfg.ShutdownTransfer || r.State() != raft.Leader || n.otherVoters() == 0 {
		return
	}
	if err := n.transferToAnyVoter(ctx, r); err != nil {
		n.log.Warn("leadership transfer failed", "error", err)
	}
}

// Shutdown transfers leadership, waits for the leader loops and in-flight commands, and stops the node.
// Commands that were not sent fail with shutting_down. The caller closes the machine afterwards.
func (n *Node) Shutdown(ctx context.Context) error {
	n.stopOnce.Do(func() {
		n.StepAside(ctx)
		r := n.raft.Load()

		// Reject new requests from here on.
		n.loops.Cancel()
		close(n.stopping)
		n.configChanges.stop()
		stopped := errStopping()
		n.queue.Close(stopped)
		n.forward.Close(stopped)

		if r != nil {
			// Give in-flight commands a moment to complete.
			drainCtx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout)
			_ = wake.WaitGroup(drainCtx, &n.workers)
			cancel()
		}

		n.cancel()
		n.unregister()

		go func() {
			if r != nil {
				if err := r.Shutdown().Error(); err != nil {
					n.log.Warn("Raft shutdown failed", "error", err)
				}
			}
			close(n.raftStopped)

			graceCtx, cancel := context.WithTimeout(context.Background(), stopGrace)
			defer cancel()
			if wake.WaitGroup(graceCtx, &n.workers) != nil || wake.WaitGroup(graceCtx, &n.helpers) != nil {
				n.log.Warn("background work is still running after Raft has stopped")
			}

			n.closeFiles()
			close(n.closed)
		}()
	})

	if !wake.Wait(ctx, n.closed) {
		return errs.New(errs.DeadlineExceeded, "the Raft node did not stop in time").Wrap(ctx.Err())
	}
	return nil
}

// Abort stops the node without transferring leadership or applying further entries, and closes its files.
// Tests use it to simulate a crash.
func (n *Node) Abort() {
	n.cfg.ShutdownTransfer = false
	n.fsm.halted.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = n.Shutdown(ctx)
}

func (n *Node) otherVoters() int {
	ids, self := n.voters()
	if self {
		return len(ids) - 1
	}
	return len(ids)
}
