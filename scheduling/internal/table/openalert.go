package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// OpenAlert is a row of OpenAlerts: a problem that an alarm has matched, and from which its job has not
// recovered. It is the source of reminders, and of the notification at the end of a silence.
type OpenAlert struct {
	Alarm    string
	Sent     uint64 // notifications so far
	LastSent uint64 // Unix milliseconds
	Withheld bool   // a silence has suppressed the last notification
	Queued   bool   // Notices has a copy of Notice
	Notice   Notice
}

// Fields defines the stored encoding.
func (o *OpenAlert) Fields(c *record.Codec) {
	c.String(&o.Alarm)
	c.Uint(&o.Sent)
	c.Uint(&o.LastSent)
	c.Bool(&o.Withheld)
	c.Bool(&o.Queued)
	o.Notice.Fields(c)
}

// AlertKey identifies an OpenAlert.
type AlertKey struct {
	Job   uint32
	Alarm string
}

// Fields defines the stored encoding.
func (k *AlertKey) Fields(c *record.Codec) {
	record.Uint(c, &k.Job)
	c.String(&k.Alarm)
}

func (k AlertKey) bytes() []byte { return append(key32(k.Job), k.Alarm...) }

// ReadOpenAlert returns a row of OpenAlerts.
func ReadOpenAlert(r state.Reader, k AlertKey) (OpenAlert, bool, error) {
	return statetable.Read[OpenAlert](r, OpenAlerts, k.bytes())
}

// Persists reports whether the job with this plan still has the problem of n.
func (n *Notice) Persists(plan *Plan) bool {
	return !n.Recovered && plan.Trouble&n.Trouble != 0 && plan.LastSuccess <= n.Time
}

// trackNotice updates the open alerts of the alarms that a notice has matched. Notices finish in any
// order, so the job's plan decides whether an alert is open.
func trackNotice(tx *state.Tx, number uint64, sent *Sent) error {
	n, pending, err := statetable.Read[Notice](tx, Notices, key64(number))
	if err != nil || !pending {
		return err
	}
	plan, _, err := ReadPlan(tx, n.Job)
	if err != nil {
		return err
	}

	for _, alarm := range sent.Alarms {
		key := AlertKey{n.Job, alarm}
		open, _, err := ReadOpenAlert(tx, key)
		if err != nil {
			return err
		}
		if !open.Notice.Persists(&plan) {
			tx.Delete(OpenAlerts, key.bytes())
			open = OpenAlert{Alarm: alarm}
		}
		if !n.Persists(&plan) {
			continue
		}

		if open.Notice.Trouble != TroubleFailed { // A failure matters more than what follows it.
			open.Notice = n
		}
		open.Withheld = sent.Withheld
		open.Queued = false
		if !sent.Withheld {
			open.Sent++
			open.LastSent = uint64(tx.Time() / 1e6)
		}
		tx.Put(OpenAlerts, key.bytes(), record.Encode(&open))
	}
	return nil
}

// Remind is the payload of KindRemind. It queues the notices of the Due alerts again, and deletes the Obsolete ones.
type Remind struct{ Due, Obsolete []AlertKey }

// Fields defines the stored encoding.
func (r *Remind) Fields(c *record.Codec) {
	record.List(c, &r.Due, record.Struct)
	record.List(c, &r.Obsolete, record.Struct)
}

func applyRemind(tx *state.Tx, p Remind) ([]byte, error) {
	for _, key := range p.Obsolete {
		tx.Delete(OpenAlerts, key.bytes())
	}

	rt := newRunTx(tx)
	for _, key := range p.Due {
		open, _, err := ReadOpenAlert(tx, key)
		if err != nil {
			return nil, err
		}
		head, plan, exists, err := ReadJob(tx, key.Job)
		if err != nil {
			return nil, err
		}
		if !exists || open.Queued || !open.Notice.Persists(plan) {
			continue
		}

		open.Queued = true
		open.Notice.Alarm = key.Alarm
		open.Notice.Reminder = open.Sent
		tx.Put(OpenAlerts, key.bytes(), record.Encode(&open))
		rt.putNotice(head, &open.Notice)
	}
	rt.flush()
	return nil, nil
}
