package engine

import (
	"context"
	"errors"
	"slices"
	"strings"

	"nekoq/services/email"
	"nekoq/services/notify"
)

// mailing is what the attempts of a Delivery have achieved for its email recipients.
type mailing struct {
	settled  []string // they have the email, were rejected, or have moved to their own queue
	rejected error    // why some of them were rejected
}

// sendEmail sends a notification to the recipients that still need it. It fails while one of them is left, and
// in the end with email.ErrRejected if the server has refused any.
func (e *Engine) sendEmail(ctx context.Context, list string, behind []string, d *Delivery) error {
	recipients, err := email.ParseRecipients("email", list)
	if err != nil {
		return err
	}
	mayDefer := d.Defer != nil && len(recipients) > 1
	m := &d.mailing

	for _, recipient := range m.unsettled(recipients) {
		if mayDefer && slices.Contains(behind, recipient) {
			if err := d.Defer(ctx, recipient, nil); err != nil {
				return err
			}
			m.settled = append(m.settled, recipient)
		}
	}

	recipients = m.unsettled(recipients)
	if len(recipients) == 0 {
		return m.rejected
	}
	err = e.Sender.Send(ctx, notify.Destination{Email: strings.Join(recipients, ",")}, d.Notification)
	if err == nil {
		return m.rejected
	}
	deferred, ok := errors.AsType[*email.DeferredError](err)
	if !ok {
		return err
	}

	if deferred.Rejected != nil {
		m.rejected = deferred.Rejected
	}
	for _, recipient := range recipients {
		// If the source cannot take a deferred recipient, this delivery goes on retrying it.
		if !slices.Contains(deferred.Recipients, recipient) || (mayDefer && d.Defer(ctx, recipient, err) == nil) {
			m.settled = append(m.settled, recipient)
		}
	}
	if len(m.unsettled(recipients)) > 0 {
		return err
	}
	return m.rejected
}

func (m *mailing) unsettled(recipients []string) []string {
	return slices.DeleteFunc(slices.Clone(recipients), func(recipient string) bool { return slices.Contains(m.settled, recipient) })
}
