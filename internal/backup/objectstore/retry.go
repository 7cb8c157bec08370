package objectstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 5 * time.Second
	// firstContactLimit ends the retries early while nothing shows that the URL is right.
	firstContactLimit = 5 * time.Second
	// uploadRetryLimit is how long a request may fail before its upload is discarded. The state file cannot reuse
	// its pages while a full backup waits.
	uploadRetryLimit = time.Minute
)

// Retry says how a store is retried.
type Retry struct {
	// Limit is how long an operation may fail without any progress.
	Limit time.Duration
	// Notify may be nil. It receives each failure that is retried, with how long its operation has taken,
	// and nil once all operations work again. Calls do not overlap, and must not use the store.
	Notify func(err error, failingFor time.Duration)
}

// WithRetries returns a store that repeats operations after temporary failures, with back-off and jitter.
// Downloads and listings continue where they broke. A Put is repeated only if its content is an io.Seeker;
// a bucket repeats the requests of any other by itself.
func WithRetries(store Store, retry Retry) Store {
	return &retrying{Store: store, retrier: newRetrier(retry)}
}

type retrying struct {
	Store
	*retrier
}

// RepeatWhileBusy repeats a step of an upload while a bucket responds with a temporary error, such as SlowDown.
// Any other failure ends it at once, so that an outage shows soon.
func RepeatWhileBusy(ctx context.Context, step func(context.Context) error) (err error) {
	busyErr := newRetrier(Retry{Limit: uploadRetryLimit}).do(ctx, func() error {
		if err = step(ctx); errors.Is(err, errTemporary) {
			return err
		}
		return nil
	})
	return cmp.Or(busyErr, err)
}

// retrier repeats the operations on one store.
type retrier struct {
	retry Retry

	mu           sync.Mutex
	reached      bool      // the store has responded at least once
	failingSince time.Time // zero if the last attempt of any operation has worked
	waiting      int       // operations that have failed and not ended yet
	notified     bool      // Notify has received a failure, and not its end
}

func newRetrier(retry Retry) *retrier {
	if retry.Notify == nil {
		retry.Notify = func(error, time.Duration) {}
	}
	return &retrier{retry: retry}
}

// do calls attempt until it succeeds, fails for good, or has failed for too long.
func (r *retrier) do(ctx context.Context, attempt func() error) error {
	began := time.Now()
	err := attempt()
	if failureOf(err) != permanent {
		err = r.repeat(ctx, attempt, err, began)
	}
	if failureOf(err) == permanent && ctx.Err() == nil {
		r.recordResponse()
	}
	return err
}

// repeat continues do after the first failure.
func (r *retrier) repeat(ctx context.Context, attempt func() error, err error, began time.Time) error {
	r.addWaiting(1)
	defer r.addWaiting(-1)

	failedAt := time.Now()
	delays := backoff.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for failureOf(err) != permanent {
		left := r.recordFailure(err, began, failedAt)
		if left <= 0 {
			return err
		}

		last := err
		if sleep.For(ctx, min(backoff.Jitter(delays.Next()), left)) {
			err = attempt()
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return last // it says more than the deadline does
		case ctx.Err() != nil:
			return errs.From(ctx.Err())
		}
	}
	return err
}

func (r *retrier) addWaiting(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting += n
}

// recordFailure returns how much longer to retry an operation that first failed at failedAt. The operations of one
// outage share the limit, so that a command does not wait that long for each of them.
func (r *retrier) recordFailure(err error, began, failedAt time.Time) (left time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}
	if failureOf(err) == temporary {
		r.reached = true
	}

	left = r.retry.Limit - max(time.Since(failedAt), time.Since(r.failingSince))
	if !r.reached {
		left = min(left, firstContactLimit-time.Since(began))
	}
	if left > 0 {
		r.notified = true
		r.retry.Notify(err, time.Since(began))
	}
	return left
}

func (r *retrier) recordResponse() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reached = true
	r.failingSince = time.Time{}
	if r.notified && r.waiting == 0 {
		r.notified = false
		r.retry.Notify(nil, 0)
	}
}

func (r *retrying) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	seeker, ok := content.(io.Seeker)
	if !ok {
		return r.Store.Put(ctx, name, content, size)
	}

	start, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		return errs.From(err)
	}
	return r.do(ctx, func() error {
		if _, err := seeker.Seek(start, io.SeekStart); err != nil {
			return errs.From(err)
		}
		return r.Store.Put(ctx, name, content, size)
	})
}

func (r *retrying) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &resumingDownload{ctx: ctx, store: r, name: name}
	if err := r.do(ctx, d.open); err != nil {
		return nil, err
	}
	return d, nil
}

func (r *retrying) List(ctx context.Context, dir, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		next, stop := iter.Pull2(r.Store.List(ctx, dir, after))
		defer func() { stop() }()

		last := Object{Name: after}
		more := true
		advance := func() error {
			object, err, ok := next()
			if err != nil {
				stop()
				next, stop = iter.Pull2(r.Store.List(ctx, dir, last.Name))
				return err
			}
			last = object
			more = ok
			return nil
		}

		for {
			if err := r.do(ctx, advance); err != nil {
				yield(Object{}, err)
				return
			}
			if !more || !yield(last, nil) {
				return
			}
		}
	}
}

func (r *retrying) Dirs(ctx context.Context) (names []string, err error) {
	err = r.do(ctx, func() (err error) {
		names, err = r.Store.Dirs(ctx)
		return err
	})
	return names, err
}

func (r *retrying) Delete(ctx context.Context, name string) error {
	return r.do(ctx, func() error { return r.Store.Delete(ctx, name) })
}
