package nodes

import (
	"sync/atomic"
	"time"

	"nekoq/services/clock"
)

// WallClock is the clock of a machine whose date a test can set. Its timers are not affected.
// It has no monotonic readings, so a step also changes the intervals that services measure across it.
type WallClock struct {
	clock.Clock
	start  time.Time
	offset atomic.Int64
}

// UseWallClock gives the node a WallClock from its next start on.
func (n *Node) UseWallClock() { n.Deps.Clock = &WallClock{Clock: clock.System(), start: time.Now()} }

// SetClock puts the node's WallClock ahead of the true time, or behind it for a negative offset.
func (n *Node) SetClock(offset time.Duration) { n.Deps.Clock.(*WallClock).offset.Store(int64(offset)) }

// Now implements clock.Clock.
func (c *WallClock) Now() time.Time { return time.Now().Round(0).Add(time.Duration(c.offset.Load())) }

// Elapsed returns the monotonic time.
func (c *WallClock) Elapsed() time.Duration { return time.Since(c.start) }
