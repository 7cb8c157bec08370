package engine

import (
	"context"
	"errors"
	"sync"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/email"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/owner"
	"nekoq/services/replica"
)

// Batch is the deliveries of one stored row, which do not wait for each other. A source removes the
// row either in Done or in Delivery.Record.
type Batch struct {
	Queue      uint64
	Deliveries []Delivery

	// Done, if set, submits a command once every delivery has succeeded or was given up.
	Done func(ctx context.Context) error
}

// Delivery is one notification for one receiver.
type Delivery struct {
	Notification notify.Notification

	// Receiver is called before each attempt. It returns nil if the notification is no longer pending.
	Receiver func(ctx context.Context) (*Receiver, error)

	// Compose, if set, supplies the Notification of each attempt, once the owner has been checked. It returns
	// nil if there is nothing to send.
	Compose func(ctx context.Context) (*notify.Notification, error)

	// OnFailure is called after each failed attempt, and decides whether another follows.
	OnFailure func(Failure) (retry bool)

	// OnSuccess, if set, is called after the notification was delivered.
	OnSuccess func()

	// Record, if set, submits the outcome of an attempt as one command; cause is nil for a success.
	// The command must fail with not_found if the notification is no longer pending. It shares a
	// transaction with a publish, so that a topic gets the notification exactly once.
	Record func(ctx context.Context, cause error, retry bool) error

	// Defer, if set, moves the notification of one of several email recipients to a queue of its own, so that later
	// notifications need not wait for it. The cause is nil for a recipient that is in Receiver.Behind.
	Defer func(ctx context.Context, recipient string, cause error) error

	mailing mailing
}

// Failure describes a failed attempt.
type Failure struct {
	Err       error
	Attempts  int  // in this term, including this one
	Blocked   bool // nothing was sent, because the owner is gone or lacks a permission
	Permanent bool // the destination has rejected the notification for good
}

// Receiver is the destination of a rule, and the user on whose behalf it is notified.
type Receiver struct {
	Owner   owner.Owner
	Needs   []auth.Demand // the permissions that setting the rule requires
	Decrypt func() (notify.Destination, error)

	// Behind has the email recipients that must get their deferred notifications before this one.
	Behind []string
}

// CheckOwner returns a forbidden error unless the owner of r could set its rule now.
func (e *Engine) CheckOwner(r *Receiver) error { return e.Owners.Check(r.Owner, r.Needs...) }

// Open decrypts the destination of r, if its owner may still send notifications there.
func (e *Engine) Open(r *Receiver) (notify.Destination, error) {
	if err := e.CheckOwner(r); err != nil {
		return notify.Destination{}, err
	}
	return r.Decrypt()
}

func (e *Engine) deliverBatch(ctx context.Context, batch Batch) {
	var delivering sync.WaitGroup
	for i := range batch.Deliveries {
		delivering.Go(func() { e.deliver(ctx, &batch.Deliveries[i]) })
	}
	delivering.Wait()

	if batch.Done != nil {
		e.commit(ctx, batch.Done)
	}
}

// deliver returns when d has succeeded, was given up or is no longer pending, or when ctx ends.
func (e *Engine) deliver(ctx context.Context, d *Delivery) {
	var blocked bool
	attempt := func() (err error) {
		blocked, err = e.attempt(ctx, d)
		return err
	}

	_ = e.Sender.Retry(ctx, attempt, func(attempts int, err error) bool {
		retry := d.OnFailure(Failure{Err: err, Attempts: attempts, Blocked: blocked, Permanent: errors.Is(err, email.ErrRejected)})
		e.record(ctx, d, err, retry)
		return retry
	})
}

// attempt sends a notification once, if it is still pending and its owner is not blocked.
func (e *Engine) attempt(ctx context.Context, d *Delivery) (blocked bool, err error) {
	receiver, err := d.Receiver(ctx)
	if err != nil || receiver == nil {
		return false, err
	}
	to, err := e.Open(receiver)
	if err != nil {
		return errs.Has(err, errs.Forbidden), err
	}

	if d.Compose != nil {
		composed, err := d.Compose(ctx)
		if err != nil || composed == nil {
			return false, err
		}
		d.Notification = *composed
	}

	err = e.send(ctx, to, receiver.Behind, d)
	if err == nil && d.OnSuccess != nil {
		d.OnSuccess()
	}
	return false, err
}

// send publishes and records a notification in one transaction. That is impossible for a webhook and
// for a topic outside the Raft log. There, a crash between the two steps repeats it with the same ID.
func (e *Engine) send(ctx context.Context, to notify.Destination, behind []string, d *Delivery) error {
	if to.Topic != "" && d.Record != nil {
		_, err := replica.Together(ctx, e.Replica, []func(context.Context) error{
			func(ctx context.Context) error { return e.Sender.Send(ctx, to, d.Notification) },
			func(ctx context.Context) error { return d.Record(ctx, nil, false /* retry */) },
		})
		if !errs.Has(err, errs.FailedPrecond) {
			return err
		}
	}

	var err error
	if to.Email != "" {
		err = e.sendEmail(ctx, to.Email, behind, d)
	} else {
		err = e.Sender.Send(ctx, to, d.Notification)
	}
	if err == nil {
		e.record(ctx, d, nil, false /* retry */)
	}
	return err
}

func (e *Engine) record(ctx context.Context, d *Delivery, cause error, retry bool) {
	if d.Record != nil {
		e.commit(ctx, func(ctx context.Context) error { return d.Record(ctx, cause, retry) })
	}
}

// commit retries a write until it succeeds, its row is gone or ctx ends. Giving up earlier would let a
// slow log repeat a notification.
func (e *Engine) commit(ctx context.Context, write func(context.Context) error) {
	for ctx.Err() == nil {
		if err := write(ctx); err == nil || errs.Has(err, errs.NotFound) {
			return
		}
		sleep.On(ctx, e.Clock, stateRetryDelay)
	}
}
