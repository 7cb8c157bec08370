package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/engine"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/notify"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// pendingNotifications returns the oldest notification of each receiver that is not busy. Each receiver
// is one queue of the engine, and so gets its notifications in order.
func (s *Service) pendingNotifications(view *state.View, busy map[uint64]bool) ([]engine.Batch, error) {
	receivers, err := table.ListReceivers(view)
	if err != nil {
		return nil, err
	}

	var batches []engine.Batch
	for _, r := range receivers {
		if busy[r.ID] {
			continue
		}
		oldest, err := table.ListPending(view, r.ID, 1)
		if err != nil {
			return nil, err
		}
		if len(oldest) > 0 {
			batches = append(batches, engine.Batch{Queue: r.ID, Deliveries: []engine.Delivery{s.newDelivery(r.ID, &oldest[0])}})
		}
	}
	return batches, nil
}

// delivery is the state of one pending notification while the engine delivers it.
type delivery struct {
	*Service
	receiverID uint64
	sequence   table.Sequence
	alert      api.Alert
	queued     time.Time
	retired    bool // no rule used the receiver at the last attempt
}

func (s *Service) newDelivery(receiverID uint64, n *table.Notification) engine.Delivery {
	d := &delivery{Service: s, receiverID: receiverID, sequence: n.Sequence, alert: describeAlert(&n.Alert), queued: n.Alert.Queued()}
	return engine.Delivery{
		Notification: notificationOf(&d.alert, d.queued),
		Receiver:     d.readReceiver,
		OnFailure:    d.onFailure,
		OnSuccess:    func() { s.metrics.notifications.WithLabelValues("delivered").Inc() },
		Record:       d.record,
		Defer:        d.deferRecipient,
	}
}

// readReceiver returns nil if the notification is no longer pending. The read is linearizable, so that
// a deposed leader sends nothing.
func (d *delivery) readReceiver(ctx context.Context) (*engine.Receiver, error) {
	var row *table.Receiver
	var deferred []table.Receiver
	err := replica.WithView(ctx, d.deps.Replica, replica.Linearizable, func(view *state.View) (err error) {
		if !table.IsPending(view, d.receiverID, d.sequence) {
			return nil
		}
		if row, err = table.FindReceiver(view, d.receiverID); err != nil || row == nil {
			return err
		}

		d.retired = isRetired(view, row)
		if row.Email != "" {
			deferred, err = table.ListDeferred(view, row.ID)
		}
		return err
	})
	if err != nil || row == nil {
		return nil, err
	}

	receiver, err := d.receiverOf(row)
	if err != nil {
		return nil, err
	}
	for i := range deferred {
		receiver.Behind = append(receiver.Behind, deferred[i].Email)
	}
	return receiver, nil
}

// onFailure counts and logs a failed attempt, and retries until the notification reaches the age of alerts.retry_for.
func (d *delivery) onFailure(f engine.Failure) (retry bool) {
	d.metrics.notifications.WithLabelValues("failed").Inc()

	alert := &d.alert
	isOrphaned := f.Blocked && d.retired // No user can take over a receiver without a rule.
	if isOrphaned || f.Permanent || d.deps.Clock.Now().Sub(d.queued) >= d.cfg.RetryFor {
		d.metrics.notifications.WithLabelValues("given_up").Inc()
		d.deps.Logger.Error("gave up on an alert notification", "rule", alert.Rule, "target", alert.Target, "state", alert.State, "error", f.Err)
		return false
	}

	if f.Attempts == 1 {
		d.deps.Logger.Warn("cannot deliver an alert notification; retrying", "rule", alert.Rule, "error", f.Err)
	}
	return true
}

func (d *delivery) record(ctx context.Context, cause error, retry bool) error {
	outcome := table.Delivery{Receiver: d.receiverID, Sequence: d.sequence, Retry: retry}
	if cause != nil {
		outcome.Error = truncate(cause.Error())
	}
	_, err := replica.Submit(ctx, d.deps.Replica, table.KindDelivery, record.Encode(&outcome))
	return err
}

func (d *delivery) deferRecipient(ctx context.Context, recipient string, cause error) error {
	command := table.Defer{Receiver: d.receiverID, Sequence: d.sequence, Recipient: recipient}
	if cause != nil {
		command.Error = truncate(cause.Error())
	}
	_, err := replica.Submit(ctx, d.deps.Replica, table.KindDefer, record.Encode(&command))
	return err
}

func notificationOf(alert *api.Alert, queued time.Time) notify.Notification {
	body, _ := json.Marshal(alert) // It cannot fail, because only finite values are stored.
	id, label := "alert-"+alert.Rule+"-"+alert.ID+"-"+alert.State, alert.State
	if alert.State == api.Firing && alert.Reminder > 0 {
		id, label = fmt.Sprintf("%s-%d", id, alert.Reminder), "still firing"
	}

	text := fmt.Sprintf("%s\n\nRule: %s (%s)\nTarget: %s\nStarted: %s\n",
		alert.Text, alert.Rule, alert.On, alert.Target, alert.Started.Format(time.RFC3339))
	if alert.State == api.Resolved {
		text += "Ended: " + alert.Ended.Format(time.RFC3339) + "\n"
	}
	return notify.Notification{
		ID: id, RoutingKey: alert.State, Body: body,
		Time: queued, Subject: fmt.Sprintf("[%s] %s: %s", label, alert.Rule, alert.Text), Text: text,
	}
}
