package natsserver

import (
	"context"

	"github.com/nats-io/nats-server/v2/server/ats"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
)

// AlignAccessTime starts the ticker with which nats-server caches the time, so that it ticks when the node wakes
// up anyway. It ticks ten times a second from the moment that the first file store opens, which in a cluster is
// always. Call it before a server starts; it waits for up to one tick, and its effect lasts until ctx ends.
func AlignAccessTime(ctx context.Context) {
	if sleep.For(ctx, clock.UntilBeat()) {
		ats.Register()
		context.AfterFunc(ctx, ats.Unregister)
	}
}
