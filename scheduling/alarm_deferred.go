package scheduling

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"nekoq/scheduling/api"
	"nekoq/services/alerts/engine"
	"nekoq/services/email"
	"nekoq/services/errs"
	"nekoq/services/notify"
)

const maxDeferredAlerts = 1000

// deferredAlerts are the job alerts that are being retried for one email recipient. They hold no place in the
// outbox, where a full mailbox would delay the alerts of everybody when many jobs fail at once. They are not
// stored, because their retries last only two minutes.
type deferredAlerts struct {
	retrying sync.WaitGroup
	count    atomic.Int64
}

// deferRecipient retries a notice for one recipient in the background, until the term of ctx ends.
func (al *alerter) deferRecipient(ctx context.Context, to destination, notice *api.Notice) error {
	if al.deferred.count.Add(1) > maxDeferredAlerts {
		al.deferred.count.Add(-1)
		return errs.New(errs.Exhausted, "the limit of %d deferred job alerts is reached", maxDeferredAlerts)
	}

	sender := &al.engine.Sender
	attempt := func() error { return sender.Send(ctx, notify.Destination{Email: to.recipient}, notificationOf(notice)) }
	shouldRetry := func(attempts int, err error) bool {
		return al.onFailure(to, notice, engine.Failure{Err: err, Attempts: attempts, Permanent: errors.Is(err, email.ErrRejected)})
	}

	al.deferred.retrying.Go(func() {
		defer al.deferred.count.Add(-1)
		if sender.Retry(ctx, attempt, shouldRetry) == nil {
			al.undelivered.forget(to)
		}
	})
	return nil
}
