package alerts

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// stateRetryDelay is the pause after a failure to read or write the state.
const stateRetryDelay = time.Second

// deliverNotifications runs on the leader. Each receiver has at most one notification under way, in a
// goroutine of its own, so its notifications stay in order and a dead endpoint delays no other.
func (s *Service) deliverNotifications(ctx context.Context, _ uint64) {
	ctx = replica.AsNode(ctx, "alerts")
	changed := make(chan struct{}, 1)
	wake := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	changes := watch.FollowNotify(s.deps.Events, watch.Filter{Topic: table.Topic}, 1, wake)
	defer changes.Close()

	var running sync.WaitGroup
	defer running.Wait()
	var busy sync.Map // IDs of receivers
	for ctx.Err() == nil {
		if _, _, err := changes.Poll(); err != nil {
			return
		}

		err := s.eachNextNotification(ctx, func(receiver uint64, n *table.Notification) {
			if _, isBusy := busy.LoadOrStore(receiver, true); !isBusy {
				running.Go(func() {
					s.deliver(ctx, receiver, n)
					busy.Delete(receiver)
					wake()
				})
			}
		})
		if err != nil {
			s.sleep(ctx, stateRetryDelay)
			continue
		}

		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// eachNextNotification calls fn with the oldest notification of each receiver that has one.
func (s *Service) eachNextNotification(ctx context.Context, fn func(receiver uint64, n *table.Notification)) error {
	return s.read(ctx, replica.Stale, func(view *state.View) error {
		receivers, err := table.ListReceivers(view)
		for i := 0; err == nil && i < len(receivers); i++ {
			var next []table.Notification
			if next, err = table.ListPending(view, receivers[i].ID, 1); err == nil && len(next) > 0 {
				fn(receivers[i].ID, &next[0])
			}
		}
		return err
	})
}

// deliver returns when a notification is no longer pending, or the leadership has ended.
func (s *Service) deliver(ctx context.Context, receiver uint64, n *table.Notification) {
	alert := describeAlert(&n.Alert)
	queued := alert.Started
	if alert.State == api.Resolved {
		queued = alert.Ended
	}

	delivery := table.Delivery{Receiver: receiver, Sequence: n.Sequence}
	_ = s.sender.Retry(ctx, func() error { return s.attempt(ctx, delivery, &alert) }, func(attempts int, err error) bool {
		s.metrics.notifications.WithLabelValues("failed").Inc()
		failure := delivery
		failure.Error, failure.Retry = clip(err.Error()), s.deps.Clock.Now().Sub(queued) < s.cfg.RetryFor

		switch {
		case !failure.Retry:
			s.metrics.notifications.WithLabelValues("given_up").Inc()
			s.deps.Logger.Error("gave up on an alert notification", "rule", alert.Rule, "target", alert.Target, "state", alert.State, "error", err)
		case attempts == 1:
			s.deps.Logger.Warn("cannot deliver an alert notification; retrying", "rule", alert.Rule, "error", err)
		}
		s.record(ctx, failure)
		return failure.Retry
	})
}

// attempt sends a notification if it is still pending, and records a success.
func (s *Service) attempt(ctx context.Context, delivery table.Delivery, alert *api.Alert) error {
	// The read is linearizable, so that a deposed leader sends nothing.
	var receiver *table.Receiver
	var retired bool
	err := s.read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		if table.IsPending(view, delivery.Receiver, delivery.Sequence) {
			receiver, err = table.FindReceiver(view, delivery.Receiver)
			retired = receiver != nil && isRetired(view, receiver)
		}
		return err
	})
	if err != nil || receiver == nil {
		return err
	}

	to, err := s.openDestination(receiver)
	if retired && errs.Has(err, errs.Forbidden) { // nobody can take this destination over, so give up at once
		delivery.Error = clip(err.Error())
		s.record(ctx, delivery)
		return nil
	}
	if err != nil {
		return err
	}
	n, err := notificationOf(alert)
	if err == nil {
		err = s.send(ctx, to, n, delivery)
	}
	if err == nil {
		s.metrics.notifications.WithLabelValues("delivered").Inc()
	}
	return err
}

// send publishes and records a notification in one transaction. Where that is impossible, a crash
// between the two steps repeats it, with the same ID.
func (s *Service) send(ctx context.Context, to notify.Destination, n notify.Notification, delivery table.Delivery) error {
	if to.Topic != "" {
		_, err := replica.Together(ctx, s.deps.Replica, []func(context.Context) error{
			func(ctx context.Context) error { return s.sender.Send(ctx, to, n) },
			func(ctx context.Context) error { return s.submitDelivery(ctx, delivery) },
		})
		if !errs.Has(err, errs.FailedPrecond) {
			return err
		}
	}

	if err := s.sender.Send(ctx, to, n); err != nil {
		return err
	}
	s.record(ctx, delivery)
	return nil
}

// record keeps trying, so that a slow log does not repeat a request.
func (s *Service) record(ctx context.Context, delivery table.Delivery) {
	for {
		err := s.submitDelivery(ctx, delivery)
		if err == nil || errs.Has(err, errs.NotFound) || !s.sleep(ctx, stateRetryDelay) {
			return
		}
	}
}

func (s *Service) submitDelivery(ctx context.Context, delivery table.Delivery) error {
	_, err := replica.Submit(ctx, s.deps.Replica, table.KindDelivery, record.Encode(&delivery))
	return err
}

func notificationOf(alert *api.Alert) (notify.Notification, error) {
	body, err := json.Marshal(alert)
	return notify.Notification{ID: "alert-" + alert.Rule + "-" + alert.ID + "-" + alert.State, RoutingKey: alert.State, Body: body}, err
}
