package memory

import (
	"context"
	"sync"
	"time"

	"nekoq/services/errs"
)

// Small is how many bytes a request may reserve without touching the budget. Small requests are
// therefore served under any load, and callers on a hot path need not reserve less than this.
const Small = 16 << 10

// maxWait is how long a request that holds no memory waits for some. A request that already holds memory
// never waits, because two such requests could deadlock.
const maxWait = 2 * time.Second

// Account tracks one request's share of a Budget. A nil Account, or one without a Budget, grants every reservation.
type Account struct {
	Budget *Budget // set before the first use

	mu       sync.Mutex
	reserved int64 // bytes of data that callers have reserved
	held     int64 // bytes taken from Budget for them; see Copies
	closed   bool
	undo     func() // see OnDiscard
}

type contextKey struct{}

// ContextKey is the key under which a context returns its *Account.
var ContextKey any = contextKey{}

// NewContext returns a context that carries the account.
func NewContext(ctx context.Context, a *Account) context.Context {
	return context.WithValue(ctx, ContextKey, a)
}

// FromContext returns the account of the request, or nil.
func FromContext(ctx context.Context) *Account {
	a, _ := ctx.Value(ContextKey).(*Account)
	return a
}

// Reserve calls Account.Reserve on the account of the request.
func Reserve(ctx context.Context, n int) error { return FromContext(ctx).Reserve(ctx, int64(n)) }

// Return releases n bytes of the request's reservation, for work that ends before the response.
func Return(ctx context.Context, n int) { _ = Reserve(ctx, -n) } // shrinking never fails

// Reserve reserves the memory to handle n more bytes of data until the response is sent. A negative n
// releases memory. It may wait briefly, and fails with ErrBusy, or with too_large if the request needs
// more than the whole budget.
func (a *Account) Reserve(ctx context.Context, n int64) error {
	if a == nil || a.Budget == nil {
		return nil
	}

	freed, err := a.tryReserve(n)
	if freed == nil {
		return err
	}

	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	for freed != nil {
		select {
		case <-freed:
			freed, err = a.tryReserve(n)
		case <-timeout.C: // the holders may have stalled meanwhile, and can then be evicted
			_, err = a.tryReserve(n)
			return err
		case <-ctx.Done():
			return errs.From(ctx.Err())
		}
	}
	return err
}

// tryReserve changes the reservation by n without waiting. If it fails and the caller may wait, freed is
// closed when a retry is worthwhile.
func (a *Account) tryReserve(n int64) (freed <-chan struct{}, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	freed, err = a.setLocked(max(a.reserved+n, 0))
	if a.held > 0 {
		freed = nil
	}
	return freed, err
}

// Cover raises the reservation to at least n bytes, for a response that has been built but not yet
// encoded. It does not wait, because the response already occupies memory.
func (a *Account) Cover(n int64) error {
	if a == nil || a.Budget == nil || n <= Small {
		return nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	_, err := a.setLocked(max(a.reserved, n))
	return err
}

// OnDiscard sets the function that undoes the request if its response is discarded for lack of memory.
func (a *Account) OnDiscard(undo func()) {
	if a == nil {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.undo = undo
}

// Discard runs the function set by OnDiscard, if any. A listener calls it before it reports the loss of
// a response, so that the request is undone before the client retries it.
func (a *Account) Discard() {
	a.mu.Lock()
	undo := a.undo
	a.undo = nil
	a.mu.Unlock()

	if undo != nil {
		undo()
	}
}

// Release returns all reserved memory to the budget. A stream calls it between messages.
func (a *Account) Release() { a.release(false /* closing */) }

// Close releases all reserved memory. Later reservations, by work that outlives the request, succeed and
// are not counted.
func (a *Account) Close() { a.release(true /* closing */) }

func (a *Account) release(closing bool) {
	if a == nil || a.Budget == nil {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	_, _ = a.setLocked(0) // shrinking never fails
	a.closed = a.closed || closing
}

// setLocked sets the reservation, and adjusts the memory held from the budget in steps of Small. The
// caller holds a.mu.
func (a *Account) setLocked(reserved int64) (freed <-chan struct{}, err error) {
	if a.closed {
		return nil, nil
	}

	want := max(reserved-1, 0) / Small * Small * Copies
	switch {
	case want > a.held:
		if freed, err := a.Budget.acquire(a.held, want); err != nil {
			return freed, err
		}
	case want < a.held:
		a.Budget.release(a.held - want)
	}

	a.reserved, a.held = reserved, want
	return nil, nil
}
