package session

import (
	"context"
	"errors"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// retryTimeout bounds the retries of one command while others succeed.
const retryTimeout = 30 * time.Second

// errStorageFull also matches the error of a follower with a full disk, which wraps that code.
var errStorageFull = &errs.Error{Code: errs.StorageFull}

func (l *lease) submit(caller context.Context, kind command.Kind, payload []byte) ([]byte, error) {
	id, ok := l.requests.Begin(l.ctx)
	if !ok {
		return nil, context.Cause(l.ctx)
	}
	defer l.requests.Finish(id)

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
