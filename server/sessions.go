package server

import (
	"context"
	"time"

	"nekoq/internal/idempotency"
	"nekoq/internal/leader"
	"nekoq/services/lifecycle"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// sessionSweep is how often the leader looks for idle client sessions.
const sessionSweep = time.Minute

func sessionsComponent(n *node) lifecycle.Component {
	return lifecycle.Component{Name: compSessions, Needs: []string{compReplica}, Start: func(context.Context) error {
		n.idempotency = idempotency.Store{Replica: n.replica, Keys: n.keys, Clock: n.clock}
		n.replica.OnLeader(compSessions, func(ctx context.Context, _ uint64) { expireSessions(ctx, n) })
		n.replica.OnLeader("clock", func(ctx context.Context, _ uint64) { keepTime(ctx, n) })
		return nil
	}}
}

// expireSessions removes old idempotency keys, and the client sessions that have been idle for native.session_ttl.
// A client whose session has expired opens a new one, so only retries from before that are no longer recognised.
func expireSessions(ctx context.Context, n *node) {
	leader.Every(ctx, n.clock, sessionSweep, func() {
		if err := n.idempotency.Expire(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("failed to remove expired idempotency keys; will retry", "error", err, "pause", sessionSweep)
		}
		if n.machine.Sessions() == 0 {
			return
		}

		cutoff := replica.RetentionTime(ctx, n.replica, n.clock.Now()).Add(-n.cfg.Native.SessionTTL)
		if _, err := n.replica.Propose(ctx, state.ExpireSessions(cutoff)); err != nil && ctx.Err() == nil {
			n.log.Warn("failed to expire idle client sessions; will retry", "error", err, "pause", sessionSweep)
		}
	})
}
