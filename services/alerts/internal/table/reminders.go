package table

import (
	"slices"
	"time"

	"nekoq/internal/statetable"
	"nekoq/services/alerts/api"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ListDue returns the firing alerts of a rule that need a notification now, because their silence has
// ended or a reminder is due. Reminders wait while others are pending, so they do not pile up in an outage.
func ListDue(r state.Reader, rule string, now time.Time) ([]Alert, error) {
	firing, err := ListFiring(r, rule)
	if err != nil || len(firing) == 0 {
		return nil, err
	}
	_, receiver, err := GetRule(r, rule)
	if err != nil {
		return nil, err
	}
	silences, err := SilencesAt(r, now)
	if err != nil {
		return nil, err
	}

	pending := CountPending(r, receiver.ID)
	due := slices.DeleteFunc(firing, func(a Alert) bool {
		needsReminder := receiver.Repeat > 0 && pending == 0 && now.Sub(a.Queued()).Abs() >= receiver.Repeat
		return (!a.Withheld && !needsReminder) || silences.Find(&a) != ""
	})
	return due[:min(len(due), max(api.MaxPending-pending, 0))], nil
}

// Remind queues a notification for each alert that ListDue returns, so a new leader can repeat it.
type Remind struct{ Rule string }

// Fields defines the stored encoding.
func (r *Remind) Fields(c *record.Codec) { c.String(&r.Rule) }

func applyRemind(tx *state.Tx, p Remind) ([]byte, error) {
	rule, err := statetable.Get[Rule](tx, Rules, []byte(p.Rule))
	if err != nil || rule == nil {
		return nil, err
	}
	c := newChanges(tx, rule)
	due, err := ListDue(tx, p.Rule, c.now)
	if err != nil || len(due) == 0 {
		return nil, err
	}

	for i := range due {
		alert := &due[i]
		if !alert.Withheld && !alert.Muted {
			alert.Reminders++
		}
		alert.Withheld = false
		alert.Muted = false
		alert.Undelivered = ""
		alert.Reminded = c.now
		tx.Put(Firing, firingKey(alert.Rule, alert.Target), record.Encode(alert))
		c.notify(alert)
	}
	tx.Emit(Topic, []byte(rule.Name), false /* deleted */)
	return nil, nil
}
