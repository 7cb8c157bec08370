package session

import (
	"context"
	"errors"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// retryTimeout bounds the retries of one command while others succeed.
const retryTimeout = 30 * time.Second

// errStorageFull also matches the error of a follower with a full disk, which wraps that code.
var errStorageFull = &errs.Error{Code: errs.StorageFull}

func (l *lease) submit(caller context.Context, kind command.Kind, payload []byte) ([]byte, error) {
	id, ok := l.requests.begin(l.ctx)
	if !ok {
		return nil, context.Cause(l.ctx)
	}
	defer l.requests.finish(id)

	ctx := command.NewContext(auth.NewContext(l.ctx, auth.FromContext(caller)), id)
	if replica.IsEssential(caller) {
		ctx = replica.Essential(ctx)
	}

	delay := backoff.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}
	for start, maybeApplied := time.Now(), false; ; {
		res, err := replica.Submit(ctx, l.Replica, kind, payload)
		if err == nil {
			return res.Data, l.awaitApplied(res.Revision)
		}

		failure, timedOut := errs.From(err), time.Since(start) > retryTimeout
		maybeApplied = maybeApplied || failure.Code == errs.OutcomeUnknown
		switch {
		case ctx.Err() != nil:
		case failure.Code == errs.SessionExpired:
			l.lose(err)
		case failure.Code != errs.OutcomeUnknown && !failure.Retryable():
			return nil, err
		case !maybeApplied && (timedOut || errors.Is(err, errStorageFull)):
			return nil, err
		case timedOut: // only the end of the lease releases what the command may have acquired
			l.lose(err)
		}

		if !sleep.For(ctx, delay.Next()) {
			return nil, context.Cause(ctx)
		}
	}
}

// awaitApplied waits until this node's state has a revision. A follower with a full disk forwards essential
// commands without waiting for that, and would take messages that it cannot read. If it stays behind, its
// renewals wait here too, so it loses the lease and its clients move to another node.
func (l *lease) awaitApplied(revision uint64) error {
	for {
		if _, applied := l.Replica.Written(); applied >= revision {
			return nil
		}
		if !sleep.For(l.ctx, 5*time.Millisecond) {
			return context.Cause(l.ctx)
		}
	}
}

// windowSize limits the distance from the oldest unfinished command to the newest.
const windowSize = state.MaxSessionResults / 2

// window numbers the commands of a client session, and tells the state which results it may discard.
type window struct {
	session uint64
	slots   chan struct{} // one element for each number from oldest to next

	mu           sync.Mutex
	oldest, next uint64
	finished     [windowSize]bool
}

func newWindow(session uint64) *window {
	return &window{session: session, slots: make(chan struct{}, windowSize), oldest: 1, next: 1}
}

// begin waits for room in the window. It returns false if ctx ends first.
func (w *window) begin(ctx context.Context) (command.RequestID, bool) {
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return command.RequestID{}, false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	return command.RequestID{Session: w.session, Seq: w.next - 1, Acked: w.oldest}, true
}

func (w *window) finish(id command.RequestID) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.finished[id.Seq%windowSize] = true
	for w.finished[w.oldest%windowSize] {
		w.finished[w.oldest%windowSize] = false
		w.oldest++
		<-w.slots
	}
}
