package traces

import (
	"context"
	"sync"
	"time"

	"nekoq/services/clock"
	"nekoq/services/errs"
)

// maxSlotWait is how long a request waits for one of the concurrent slots.
const maxSlotWait = 5 * time.Second

// throttle limits the rate of records and the number of concurrent requests.
//
// The rate limit is a token bucket that holds one second of records. Their number is known only after
// decoding, so the bucket can go into debt, and requests are rejected unread until it is repaid.
// The debt is at most one second of records, so that one huge request cannot lock out all senders.
type throttle struct {
	clock clock.Clock
	rate  float64
	slots chan struct{}

	mu      sync.Mutex
	tokens  float64
	updated time.Time
}

func newThrottle(c clock.Clock, cfg Config) *throttle {
	rate := float64(cfg.MaxRecordsPerSecond)
	return &throttle{clock: c, rate: rate, slots: make(chan struct{}, cfg.MaxConcurrent), tokens: rate, updated: c.Now()}
}

// charge takes tokens for records, and returns those that are left.
func (t *throttle) charge(records int) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.clock.Now()
	t.tokens = min(t.tokens+max(now.Sub(t.updated).Seconds(), 0)*t.rate, t.rate) - float64(records)
	t.tokens, t.updated = max(t.tokens, -t.rate), now
	return t.tokens
}

func (t *throttle) checkRate() error {
	if t.charge(0) >= 0 {
		return nil
	}

	return errs.New(errs.TooManyRequests,
		"this node is receiving more spans and log records than traces.max_records_per_second = %.0f; retry in 1 s, or lower the sampling rate", t.rate).
		With(errs.Detail{Field: errs.RetryAfterField, Value: "1"})
}

// enter takes a slot, which leave returns.
func (t *throttle) enter(ctx context.Context) error {
	select {
	case t.slots <- struct{}{}:
		return nil
	default:
	}

	timeout := t.clock.NewTimer(maxSlotWait)
	defer timeout.Stop()
	select {
	case t.slots <- struct{}{}:
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-timeout.C():
		return errs.New(errs.TooManyRequests,
			"this node is busy with traces.max_concurrent_requests = %d other OTLP requests; retry shortly", cap(t.slots))
	}

	// Those that went first may have used up the rate.
	err := t.checkRate()
	if err != nil {
		t.leave()
	}
	return err
}

func (t *throttle) leave() { <-t.slots }
