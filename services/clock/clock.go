// Package clock is the source of time outside the state machine, so that tests can replace it with the
// fake in services/testkit.
//
// A Clock is safe for concurrent use. Appliers (*/internal/table) must not use one: they use the time
// that the leader stamped into the command.
package clock

import (
	"context"
	"time"
)

// Clock provides the current time, timers and tickers.
type Clock interface {
	Now() time.Time
	// NewTimer and NewTicker work as in package time; d must be positive for a ticker.
	// A ticker must be stopped. Each of its first ten periods may be up to 100 ms longer than d.
	NewTimer(d time.Duration) Timer
	NewTicker(d time.Duration) Ticker
}

// Timer fires once on C. Stop and Reset work as in package time.
type Timer interface {
	C() <-chan time.Time
	Stop() bool
	Reset(d time.Duration) bool
}

// Ticker fires on C every period and drops ticks for a slow reader.
type Ticker interface {
	C() <-chan time.Time
	Stop()
}

// System returns the real clock.
func System() Clock { return system{} }

// Sleep waits for d on c, or returns the error of ctx if that ends first.
func Sleep(ctx context.Context, c Clock, d time.Duration) error {
	t := c.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

type system struct{}

func (system) Now() time.Time                 { return time.Now() }
func (system) NewTimer(d time.Duration) Timer { return sysTimer{time.NewTimer(d)} }

func (system) NewTicker(d time.Duration) Ticker {
	for _, alignment := range alignments {
		if d > 0 && d%alignment == 0 {
			return newAlignedTicker(d, alignment)
		}
	}
	return sysTicker{time.NewTicker(d)}
}

type sysTimer struct{ t *time.Timer }

func (t sysTimer) C() <-chan time.Time        { return t.t.C }
func (t sysTimer) Stop() bool                 { return t.t.Stop() }
func (t sysTimer) Reset(d time.Duration) bool { return t.t.Reset(d) }

type sysTicker struct{ t *time.Ticker }

func (t sysTicker) C() <-chan time.Time { return t.t.C }
func (t sysTicker) Stop()               { t.t.Stop() }
