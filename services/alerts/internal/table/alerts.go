package table

import (
	"bytes"
	"time"

	"nekoq/internal/statetable"
	"nekoq/services/alerts/api"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Transition resolves and fires alerts of a rule. It skips those that are in that state already, so a
// new leader can repeat it, and does nothing if the rule has changed since it was evaluated.
type Transition struct {
	Rule          string
	Revision      uint64
	Resolve, Fire []Observation
}

// Fields defines the stored encoding.
func (t *Transition) Fields(c *record.Codec) {
	c.String(&t.Rule)
	c.Uint(&t.Revision)
	record.List(c, &t.Resolve, record.Struct)
	record.List(c, &t.Fire, record.Struct)
}

func applyTransition(tx *state.Tx, p Transition) ([]byte, error) {
	rule, err := statetable.Get[Rule](tx, Rules, []byte(p.Rule))
	if err != nil || rule == nil || rule.Revision != p.Revision {
		return nil, err
	}

	c := newChanges(tx, rule)
	silences, err := SilencesAt(tx, c.now)
	if err != nil {
		return nil, err
	}

	for _, o := range p.Resolve {
		alert, err := statetable.Get[Alert](tx, Firing, firingKey(rule.Name, o.Target))
		if err != nil {
			return nil, err
		}
		if alert != nil {
			c.resolve(alert, o)
		}
	}
	for _, o := range p.Fire {
		if _, firing := tx.Get(Firing, firingKey(rule.Name, o.Target)); !firing && c.firing < api.MaxFiring {
			c.fire(o, silences)
		}
	}

	if c.next.Index > 0 {
		trimResolved(tx)
		tx.Emit(Topic, []byte(rule.Name), false /* deleted */)
	}
	return nil, nil
}

func resolveAll(tx *state.Tx, rule *Rule, text string) error {
	firing, err := ListFiring(tx, rule.Name)
	if err != nil {
		return err
	}

	c := newChanges(tx, rule)
	for i := range firing {
		c.resolve(&firing[i], Observation{Target: firing[i].Target, Value: firing[i].Value, Text: text})
	}
	trimResolved(tx)
	return nil
}

// changes writes the changes of state of one command, each together with its notification.
type changes struct {
	tx              *state.Tx
	rule            *Rule
	now             time.Time
	next            Sequence
	firing, pending int
}

func newChanges(tx *state.Tx, rule *Rule) *changes {
	return &changes{
		tx: tx, rule: rule, now: time.Unix(0, tx.Time()).UTC(), next: Sequence{Revision: tx.Next()},
		firing: CountFiring(tx, rule.Name), pending: CountPending(tx, rule.Receiver),
	}
}

func (c *changes) fire(o Observation, silences ActiveSilences) {
	alert := &Alert{ID: c.next, Rule: c.rule.Name, On: c.rule.On, Observation: o, Started: c.now}
	alert.Withheld = silences.Find(alert) != ""
	alert.Muted = !alert.Withheld && c.pending >= api.MaxPending
	c.tx.Put(Firing, firingKey(alert.Rule, alert.Target), record.Encode(alert))
	c.firing++
	c.notify(alert)
}

// resolve ends an alert. Its notification may exceed MaxPending, by at most MaxFiring, so that a receiver
// that was notified of an alert is also notified of its end.
func (c *changes) resolve(alert *Alert, o Observation) {
	alert.Observation = o
	alert.Ended = c.now
	c.tx.Delete(Firing, firingKey(alert.Rule, alert.Target))
	c.tx.Put(Resolved, c.next.appendTo(nil), record.Encode(alert))
	c.firing--
	c.notify(alert)
}

func (c *changes) notify(alert *Alert) {
	if !alert.Muted && !alert.Withheld {
		c.tx.Put(Notifications, notificationKey(c.rule.Receiver, c.next), record.Encode(&Notification{Sequence: c.next, Alert: *alert}))
		c.pending++
	}
	c.next.Index++
}

func trimResolved(tx *state.Tx) {
	var oldest [][]byte
	kept := 0
	tx.ScanReverse(Resolved, nil, nil, func(key, _ []byte) bool {
		if kept++; kept > api.MaxResolved {
			oldest = append(oldest, bytes.Clone(key))
		}
		return true
	})
	for _, key := range oldest {
		tx.Delete(Resolved, key)
	}
}

// Delivery records an attempt to deliver a notification. It is rejected if the notification is not
// pending, so a transaction that also publishes it takes effect once.
type Delivery struct {
	Receiver uint64
	Sequence Sequence
	Error    string // empty if it was delivered
	Retry    bool   // the notification stays pending
}

// Fields defines the stored encoding.
func (d *Delivery) Fields(c *record.Codec) {
	c.Uint(&d.Receiver)
	d.Sequence.Fields(c)
	c.String(&d.Error)
	c.Bool(&d.Retry)
}

func applyDelivery(tx *state.Tx, p Delivery) ([]byte, error) {
	n, err := getPending(tx, p.Receiver, p.Sequence)
	if err != nil {
		return nil, err
	}
	receiver, err := FindReceiver(tx, p.Receiver)
	if err != nil {
		return nil, err
	}
	rule, err := statetable.Get[Rule](tx, Rules, []byte(receiver.Rule))
	if err != nil {
		return nil, err
	}

	if p.Retry && receiver.Error == p.Error {
		return nil, nil
	}
	receiver.Error = p.Error
	tx.Put(Receivers, ReceiverKey(receiver.ID), record.Encode(receiver))
	tx.Emit(Topic, []byte(receiver.Rule), rule == nil)
	if p.Retry {
		return nil, nil
	}

	tx.Delete(Notifications, notificationKey(p.Receiver, p.Sequence))
	if rule == nil || rule.Receiver != receiver.ID {
		deleteIfIdle(tx, receiver.ID)
	}
	if p.Error == "" {
		return nil, nil
	}
	return nil, recordLoss(tx, receiver, &n.Alert, p.Error)
}

// Tested clears the error of a receiver that has got a test notification.
type Tested struct{ Receiver uint64 }

// Fields defines the stored encoding.
func (t *Tested) Fields(c *record.Codec) { c.Uint(&t.Receiver) }

func applyTested(tx *state.Tx, p Tested) ([]byte, error) {
	if CountPending(tx, p.Receiver) > 0 {
		return nil, nil // the next retry decides
	}
	return nil, setError(tx, p.Receiver, "")
}

// setError changes the error of a receiver, unless that has been deleted.
func setError(tx *state.Tx, id uint64, text string) error {
	receiver, err := FindReceiver(tx, id)
	if err != nil || receiver == nil {
		return err
	}

	receiver.Error = text
	tx.Put(Receivers, ReceiverKey(id), record.Encode(receiver))
	return nil
}

// recordLoss records why a notification was given up. A deferred receiver passes the error to the rule's own,
// because it is deleted with its last notification.
func recordLoss(tx *state.Tx, receiver *Receiver, alert *Alert, reason string) error {
	if receiver.DeferredFrom != 0 {
		if err := setError(tx, receiver.DeferredFrom, reason); err != nil {
			return err
		}
	}
	return markUndelivered(tx, alert, reason)
}

// markUndelivered records why the notification of an alert was given up, unless the alert has left the history.
func markUndelivered(tx *state.Tx, notified *Alert, reason string) error {
	t := Firing
	key := firingKey(notified.Rule, notified.Target)
	alert, err := statetable.Get[Alert](tx, t, key)
	if err == nil && (alert == nil || alert.ID != notified.ID) {
		t = Resolved
		alert = nil
		err = statetable.Scan(tx, t, notified.ID.appendTo(nil), nil, func(k []byte, resolved Alert) bool {
			if resolved.ID == notified.ID {
				key = bytes.Clone(k)
				alert = &resolved
			}
			return alert == nil
		})
	}
	if err != nil || alert == nil {
		return err
	}

	alert.Undelivered = reason
	tx.Put(t, key, record.Encode(alert))
	return nil
}
