package scheduling

import (
	"context"
	"hash/maphash"
	"slices"

	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/email"
	"nekoq/services/state"
)

// maxRecipientsInFlight limits the recipients whose deferred email is being retried.
const maxRecipientsInFlight = 64

var recipientSeed = maphash.MakeSeed()

// pendingDeferred returns the oldest deferred email of each recipient. Each recipient is one queue of the engine,
// so a full mailbox occupies one place, however many jobs write to it.
func (m *mailer) pendingDeferred(v *state.View, busy map[uint64]bool) (batches []engine.Batch, err error) {
	rows, err := table.OldestDeferredEmails(v)
	if err != nil {
		return nil, err
	}

	for _, row := range rows {
		queue := maphash.String(recipientSeed, row.Recipient)
		if busy[queue] || len(busy)+len(batches) >= maxRecipientsInFlight {
			continue
		}

		e := m.newRunEmail(row.Email)
		e.deferred = &row
		batches = append(batches, engine.Batch{
			Queue:      queue,
			Deliveries: []engine.Delivery{e.delivery()},
			Done:       func(ctx context.Context) error { return submit(ctx, m.replica, table.KindDeferredEmailed, &row) },
		})
	}
	return batches, nil
}

func (e *runEmail) deferRecipient(ctx context.Context, recipient string, _ error) error {
	return submit(ctx, e.replica, table.KindDeferEmail, &table.DeferredEmail{Recipient: recipient, Email: e.Email})
}

// pendingRecipients returns those of a job's recipients that wait for this email, or "".
func (e *runEmail) pendingRecipients(v *state.View, list string) string {
	if e.deferred == nil {
		if !table.IsEmailPending(v, e.Key) {
			return ""
		}
		return list
	}

	recipients, _ := email.ParseRecipients("email.to", list) // It was checked when the job was set.
	if !e.deferred.IsPending(v) || !slices.Contains(recipients, e.deferred.Recipient) {
		return ""
	}
	return e.deferred.Recipient
}
