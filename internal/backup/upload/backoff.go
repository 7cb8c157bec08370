package upload

import (
	"errors"
	"time"
)

const (
	minRetry = 5 * time.Second
	maxRetry = 5 * time.Minute
)

// backoff delays the next attempt of a step that has failed.
type backoff struct {
	minDelay time.Duration // if it is longer than minRetry
	retryAt  time.Time
	err      error // of the last attempt
}

// do calls attempt, or returns its last error if that is too recent.
func (b *backoff) do(attempt func() error) error {
	start := time.Now()
	if b.err != nil && !start.After(b.retryAt) {
		return b.err
	}

	err := attempt()
	if !errors.Is(err, errNotTried) {
		b.err = err
		b.retryAt = time.Now().Add(max(retryDelay(time.Since(start)), b.minDelay))
	}
	return err
}

// retryDelay grows with the duration of a failed attempt, so that a large backup is not sent again and again.
func retryDelay(attempt time.Duration) time.Duration {
	return min(max(5*attempt, minRetry), maxRetry)
}
