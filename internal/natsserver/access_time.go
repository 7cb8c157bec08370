package natsserver

import (
	"context"
	"runtime"
	"time"

	"github.com/nats-io/nats-server/v2/server/ats"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
)

// A timer fires a millisecond or more late, and ticks that are so far apart need a wake-up each. So the last
// part of the wait is spent polling the clock. maxPolls ends that where time is virtual.
const (
	pollTime = 5 * time.Millisecond
	maxPolls = 200_000
)

// AlignAccessTime starts the ticker with which nats-server caches the time, so that it ticks when the node wakes
// up anyway. It ticks ten times a second from the moment that the first file store opens, which in a cluster is
// always. Call it before a server starts; it waits for up to one tick, and its effect lasts until ctx ends.
func AlignAccessTime(ctx context.Context) {
	beat := time.Now().Add(clock.UntilBeat())
	if !sleep.For(ctx, time.Until(beat)-pollTime) {
		return
	}
	for range maxPolls {
		if !time.Now().Before(beat) {
			break
		}
	}

	ats.Register()
	runtime.Gosched() // the ticker starts on a new goroutine
	context.AfterFunc(ctx, ats.Unregister)
}
