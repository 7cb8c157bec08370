package eventlog

import (
	"context"

	"golang.org/x/sync/semaphore"

	"nekoq/services/errs"
)

// pullBudget limits the bytes that all pulls of a node may have in flight. They share one connection with the
// publishers, which the server closes if its buffer overflows, and no request's memory covers them yet.
type pullBudget struct {
	size  int64
	bytes *semaphore.Weighted
}

// newPullBudget returns a budget of a third of a connection's buffer. The server counts a write as pending until
// it returns, which can be after the next pulls have been sent. The last third is for the connection's other users.
func newPullBudget(maxPending int64) *pullBudget {
	size := maxPending / 3
	return &pullBudget{size: size, bytes: semaphore.NewWeighted(size)}
}

// acquire waits until a pull of maxBytes may be sent. One that is larger than the budget, or has no limit, is sent alone.
func (b *pullBudget) acquire(ctx context.Context, maxBytes int) (release func(), err error) {
	weight := b.size
	if maxBytes > 0 {
		weight = min(weight, int64(maxBytes))
	}

	if err := b.bytes.Acquire(ctx, weight); err != nil {
		return nil, errs.From(err)
	}
	return func() { b.bytes.Release(weight) }, nil
}
