package topology

import (
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Webhook is a row of Webhooks: the HTTP endpoint to which a group's messages are pushed.
type Webhook struct {
	URL      string
	Secret   string // signing secret, "" for none
	Parallel uint64 // maximum concurrent requests
	Timeout  uint64 // milliseconds per request
	Events   bool   // send CloudEvents in JSON instead of the raw messages
	Stamp

	// Options, since cluster version 2.
	PreviousSecret string
	Headers        map[string]string // with encrypted values
	Origin         string            // sent in the validation handshake, "" for none
	Rate           uint64            // requests per minute, 0 for no limit
	Status         WebhookStatus

	Owner owner.Owner
}

// EffectiveOwner returns the recorded owner, or else the actor of a row from before cluster version 3.
func (w *Webhook) EffectiveOwner() owner.Owner { return w.Owner.OrActor(w.Actor) }

// WebhookStatus is the state that the sender derives from the endpoint's responses.
type WebhookStatus struct {
	Disabled    bool
	PausedUntil uint64 // Unix milliseconds
	Problem     string
}

func (s *WebhookStatus) fields(c *record.Codec) {
	c.Bool(&s.Disabled)
	c.Uint(&s.PausedUntil)
	c.String(&s.Problem)
}

// HasOptions reports whether the webhook has fields that KindSetWebhook cannot carry.
func (w *Webhook) HasOptions() bool {
	return w.PreviousSecret != "" || len(w.Headers) > 0 || w.Origin != "" || w.Rate > 0 || w.Status != WebhookStatus{} || !w.Owner.IsZero()
}

// Fields defines the stored encoding.
func (w *Webhook) Fields(c *record.Codec) {
	c.String(&w.URL)
	c.String(&w.Secret)
	c.Uint(&w.Parallel)
	c.Uint(&w.Timeout)
	c.Bool(&w.Events)
	w.Stamp.fields(c)
	if c.Since(clusterversion.WebhookOptions, w.HasOptions()) {
		c.String(&w.PreviousSecret)
		c.StringMap(&w.Headers)
		c.String(&w.Origin)
		c.Uint(&w.Rate)
		w.Status.fields(c)
	}
	if c.Since(clusterversion.Owners, !w.Owner.IsZero()) {
		w.Owner.Fields(c)
	}
}

// SetWebhook is the payload of KindSetWebhook and KindSetWebhookWithOptions.
type SetWebhook struct {
	Queue, Group string
	Webhook      Webhook
}

// Fields defines the stored encoding.
func (s *SetWebhook) Fields(c *record.Codec) {
	c.String(&s.Queue)
	c.String(&s.Group)
	s.Webhook.Fields(c)
}

func applySetWebhook(tx *state.Tx, cmd *command.Command, p SetWebhook) ([]byte, error) {
	if _, _, err := FindGroup(tx, p.Queue, p.Group); err != nil {
		return nil, err
	}
	prev, _, err := statetable.Read[Webhook](tx, Webhooks, GroupKey(p.Queue, p.Group))
	if err != nil {
		return nil, err
	}

	hook := p.Webhook
	hook.Stamp = prev.Stamp
	hook.Touch(tx, cmd)
	row := record.Encode(&hook)
	tx.Put(Webhooks, GroupKey(p.Queue, p.Group), row)
	EmitGroup(tx, "webhook", p.Queue, p.Group, state.SetAction(prev.Revision > 0))
	return row, nil
}

// SetWebhookStatus is the payload of KindSetWebhookStatus.
type SetWebhookStatus struct {
	Queue, Group string
	Revision     uint64 // the webhook revision that the status belongs to
	Status       WebhookStatus
}

// Fields defines the stored encoding.
func (s *SetWebhookStatus) Fields(c *record.Codec) {
	c.String(&s.Queue)
	c.String(&s.Group)
	c.Uint(&s.Revision)
	s.Status.fields(c)
}

// applySetWebhookStatus does nothing if the webhook was replaced or deleted meanwhile.
func applySetWebhookStatus(tx *state.Tx, p SetWebhookStatus) ([]byte, error) {
	hook, exists, err := statetable.Read[Webhook](tx, Webhooks, GroupKey(p.Queue, p.Group))
	if err != nil || !exists || hook.Revision != p.Revision {
		return nil, err
	}

	hook.Status = p.Status
	tx.Put(Webhooks, GroupKey(p.Queue, p.Group), record.Encode(&hook))
	return nil, nil
}

func applyDeleteWebhook(tx *state.Tx, p Named) ([]byte, error) {
	hook, err := ReadExisting[Webhook](tx, Webhooks, GroupKey(p.Name, p.Group), "webhook", p.Name+"/"+p.Group)
	if err != nil {
		return nil, err
	}
	tx.DeleteFound(Webhooks, GroupKey(p.Name, p.Group))
	EmitGroup(tx, "webhook", p.Name, p.Group, state.Deleted)
	return record.Encode(&hook), nil
}

// ReadWebhook returns the webhook of a group, which is zero if there is none.
func ReadWebhook(r state.Reader, queue, group string) (Webhook, error) {
	hook, _, err := statetable.Read[Webhook](r, Webhooks, GroupKey(queue, group))
	return hook, err
}

// ScanWebhooks calls yield for each webhook, ordered by queue and group.
func ScanWebhooks(r state.Reader, yield func(queue, group string, w Webhook)) error {
	return statetable.Scan(r, Webhooks, nil, nil, func(k []byte, hook Webhook) bool {
		queue, group, _ := strings.Cut(string(k), "\x00")
		yield(queue, group, hook)
		return true
	})
}
