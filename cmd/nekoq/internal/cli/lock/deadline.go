package lock

import (
	"context"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
)

// stopLeads returns how long before the end of a lease its command gets SIGTERM and SIGKILL. The command is dead
// before the next holder starts, so its grace period is cut to a fifth of the TTL.
func stopLeads(ttl, grace time.Duration) (terminate, kill time.Duration) {
	kill = min(ttl/20, time.Second)
	return kill + min(grace, ttl/5), kill
}

// awaitDeadline waits until the lease has at most lead left. It returns false if ctx ends first.
func awaitDeadline(ctx context.Context, session *client.Session, lead time.Duration) bool {
	for {
		left := time.Until(session.Deadline()) - lead
		if left <= 0 {
			return true
		}
		if !sleep.For(ctx, left) {
			return false
		}
	}
}
