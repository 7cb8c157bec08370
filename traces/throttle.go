package traces

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/share/pool"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// maxSlotWait is how long a request waits for one of the concurrent slots.
const maxSlotWait = 5 * time.Second

// bucket is a token bucket that holds one second of records. Their number is known only after decoding, so the
// bucket can go into debt, and requests are rejected unread until it is repaid. The debt is at most one second
// of records, so that one huge request cannot lock out all senders.
type bucket struct{ rate, tokens float64 }

func newBucket(rate int64) bucket { return bucket{rate: float64(rate), tokens: float64(rate)} }

func (b *bucket) refill(elapsed time.Duration) {
	b.tokens = min(b.tokens+elapsed.Seconds()*b.rate, b.rate)
}

func (b *bucket) take(records int) { b.tokens = max(b.tokens-float64(records), -b.rate) }

func (b *bucket) isInDebt() bool { return b.tokens < 0 }

// throttle limits the rate of records and the number of concurrent requests. Both are shared by user.
type throttle struct {
	clock clock.Clock
	limit share.Limit // of records in a second
	slots *pool.Pool

	mu      sync.Mutex
	updated time.Time
	common  bucket
	reserve bucket // for small users, while common is in debt

	// The records of each user in the second of updated, and in the one before.
	current, previous map[string]int64
}

func newThrottle(c clock.Clock, cfg Config) *throttle {
	rate := cfg.MaxRecordsPerSecond
	return &throttle{
		clock:    c,
		limit:    share.Limit{Max: rate, Holders: share.User},
		slots:    pool.New(share.Limit{Max: cfg.MaxConcurrent, Holders: share.User}),
		updated:  c.Now(),
		common:   newBucket(rate),
		reserve:  newBucket(share.Ceiling(rate) - rate),
		current:  map[string]int64{},
		previous: map[string]int64{},
	}
}

// advance brings the buckets and counts up to date. The caller holds mu.
func (t *throttle) advance() {
	now := t.clock.Now()
	elapsed := max(now.Sub(t.updated), 0)
	t.common.refill(elapsed)
	t.reserve.refill(elapsed)

	if seconds := now.Unix() - t.updated.Unix(); seconds != 0 {
		t.previous, t.current = t.current, t.previous
		clear(t.current)
		if seconds > 1 {
			clear(t.previous)
		}
	}
	t.updated = now
}

// bucketOf returns the bucket from which a user takes now. The caller holds mu.
func (t *throttle) bucketOf(user string) *bucket {
	if t.common.isInDebt() && share.IsSmall(t.limit.Max, max(t.current[user], t.previous[user])) {
		return &t.reserve
	}
	return &t.common
}

// charge counts the records of a user.
func (t *throttle) charge(user string, records int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.advance()
	t.bucketOf(user).take(records)
	t.current[user] += int64(records)
}

func (t *throttle) admits(user string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.advance()
	return !t.bucketOf(user).isInDebt()
}

// usage returns the records of each user in the busier of its last two seconds.
func (t *throttle) usage() share.Usage {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.advance()
	rates := maps.Clone(t.previous)
	for user, records := range t.current {
		rates[user] = max(rates[user], records)
	}
	return share.Measure(t.limit, rates)
}

func (t *throttle) checkRate(user string) error {
	if t.admits(user) {
		return nil
	}

	return errs.New(errs.TooManyRequests,
		"this node is receiving more spans and log records than traces.max_records_per_second = %d: %s; retry in 1 s, or lower the sampling rate",
		t.limit.Max, t.usage()).
		With(errs.Detail{Field: errs.RetryAfterField, Value: "1"})
}

// enter takes a slot, which leave returns.
func (t *throttle) enter(ctx context.Context, user string) error {
	if t.slots.TryAcquire(user, 1) {
		return nil
	}

	timeout := t.clock.NewTimer(maxSlotWait)
	defer timeout.Stop()
	switch err := t.slots.Acquire(ctx, user, 1, timeout.C()); {
	case errors.Is(err, pool.ErrTimeout):
		usage := t.slots.Usage()
		return errs.New(errs.TooManyRequests,
			"this node is busy with traces.max_concurrent_requests = %d other OTLP requests: %s; retry shortly", usage.Limit.Max, usage)
	case err != nil:
		return errs.From(err)
	}

	// Those that went first may have used up the rate.
	err := t.checkRate(user)
	if err != nil {
		t.leave(user)
	}
	return err
}

func (t *throttle) leave(user string) { t.slots.Release(user, 1) }
