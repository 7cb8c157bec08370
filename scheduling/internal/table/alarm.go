package table

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Alarm is a row of Alarms: an alert rule. It selects jobs by Area and Labels, and sends their notices to
// URL, Topic or Email. Failures is the number of consecutive failed runs that triggers it.
type Alarm struct {
	Name     string
	Area     string
	Labels   map[string]string
	On       uint8 // bit set of conditions such as TroubleFailed; 0 for all
	Failures uint64
	Silence  uint64 // milliseconds without a successful run until TroubleMissing
	URL      string
	Secret   string
	Topic    string
	Stamp    Stamp
	Owner    owner.Owner
	Email    string
	Repeat   uint64 // milliseconds between reminders; 0 for none
}

// Fields defines the stored encoding.
func (a *Alarm) Fields(c *record.Codec) {
	c.String(&a.Name)
	c.String(&a.Area)
	c.StringMap(&a.Labels)
	record.Uint(c, &a.On)
	c.Uint(&a.Failures)
	c.Uint(&a.Silence)
	c.String(&a.URL)
	c.String(&a.Secret)
	c.String(&a.Topic)
	a.Stamp.Fields(c)

	hasOptions := a.Email != "" || a.Repeat != 0
	if c.Since(clusterversion.Owners, !a.Owner.IsZero() || hasOptions) {
		a.Owner.Fields(c)
	}
	if c.Since(clusterversion.AlertDelivery, hasOptions) {
		c.String(&a.Email)
		c.Uint(&a.Repeat)
	}
}

// EffectiveOwner returns the recorded owner, or else the actor of a row from before cluster version 3.
func (a *Alarm) EffectiveOwner() owner.Owner { return a.Owner.OrActor(a.Stamp.Actor) }

func applySetAlarm(tx *state.Tx, cmd *command.Command, p Alarm) ([]byte, error) {
	p.Stamp = stampOf(tx, cmd)
	return putNamed(tx, Alarms, "alarm", p.Name, &p), nil
}

func applyDeleteAlarm(tx *state.Tx, p Named) ([]byte, error) {
	return deleteNamed(tx, Alarms, "alarm", p.Name)
}

// Notice is a row of Notices: a problem of a job, or its recovery if Recovered is set. The leader sends it to
// the matching alarms and then deletes it.
type Notice struct {
	Trouble   uint8 // the condition; for a recovery, all conditions that have cleared
	Recovered bool
	Area      string
	Name      string
	Labels    map[string]string
	Job       uint32
	Run       uint64
	Due       uint64
	Time      uint64
	Failures  uint64 // consecutive failed runs
	Text      string

	Alarm    string // set by KindRemind: the only alarm that gets this notice
	Reminder uint64 // the number of earlier notifications
}

// Fields defines the stored encoding.
func (n *Notice) Fields(c *record.Codec) {
	record.Uint(c, &n.Trouble)
	c.Bool(&n.Recovered)
	c.String(&n.Area)
	c.String(&n.Name)
	c.StringMap(&n.Labels)
	record.Uint(c, &n.Job)
	c.Uint(&n.Run)
	c.Uint(&n.Due)
	c.Uint(&n.Time)
	c.Uint(&n.Failures)
	c.String(&n.Text)
	if c.More(n.Alarm != "") {
		c.String(&n.Alarm)
		c.Uint(&n.Reminder)
	}
}

// reportTrouble records a condition in plan and queues a notice. Every failure is queued; any other
// condition is queued only once until the job recovers.
func (rt *runTx) reportTrouble(head *Head, plan *Plan, trouble uint8, job uint32, run, due uint64, text string) {
	if plan.Trouble&trouble != 0 && trouble != TroubleFailed {
		return
	}
	plan.Trouble |= trouble
	rt.putNotice(head, &Notice{Trouble: trouble, Job: job, Run: run, Due: due, Failures: plan.Failures, Text: text})
}

// reportRecovery queues a recovery notice if the job had a problem.
func (rt *runTx) reportRecovery(head *Head, plan *Plan, job uint32, run, due uint64) {
	if plan.Trouble != 0 {
		rt.putNotice(head, &Notice{
			Trouble:   plan.Trouble,
			Recovered: true,
			Job:       job,
			Run:       run,
			Due:       due,
			Failures:  plan.Failures,
			Text:      "a run has succeeded",
		})
	}
}

// putNotice stores a notice for the leader to send, unless no alarm is defined.
func (rt *runTx) putNotice(head *Head, n *Notice) {
	if rt.hasAlarms == nil {
		rt.hasAlarms = new(statetable.Any(rt.tx, Alarms, nil, nil))
	}
	if !*rt.hasAlarms {
		return
	}
	n.Area = head.Area
	n.Name = head.Name
	n.Labels = head.Rules.Labels
	n.Time = rt.now
	rt.tx.Put(Notices, key64(nextNumber(rt.tx, "notice")), record.Encode(n))
	rt.wakeLeader = true
}

// Sent is the payload of KindSent. It deletes notices that were delivered or abandoned.
type Sent struct {
	Numbers  []uint64
	Alarms   []string // the alarms that they matched
	Withheld bool     // their job was silenced
}

// Fields defines the stored encoding.
func (s *Sent) Fields(c *record.Codec) {
	record.List(c, &s.Numbers, record.Uint)
	if c.Since(clusterversion.AlertDelivery, len(s.Alarms) > 0) {
		record.List(c, &s.Alarms, (*record.Codec).String)
		c.Bool(&s.Withheld)
	}
}

func applySent(tx *state.Tx, p Sent) ([]byte, error) {
	for _, n := range p.Numbers {
		if err := trackNotice(tx, n, &p); err != nil {
			return nil, err
		}
		tx.Delete(Notices, key64(n))
	}
	return nil, nil
}

// EachNotice calls fn for the notices with numbers greater than after, oldest first.
func EachNotice(r state.Reader, after uint64, fn func(number uint64, n *Notice)) error {
	return statetable.Scan(r, Notices, key64(after+1), nil, func(k []byte, n Notice) bool {
		fn(binary.BigEndian.Uint64(k), &n)
		return true
	})
}

// ReadNotice returns a notice that has not been sent.
func ReadNotice(r state.Reader, number uint64) (Notice, bool, error) {
	return statetable.Read[Notice](r, Notices, key64(number))
}

// Missing is the payload of KindMissing: jobs that have not succeeded for too long.
type Missing struct{ Jobs []uint32 }

// Fields defines the stored encoding.
func (m *Missing) Fields(c *record.Codec) { record.List(c, &m.Jobs, record.Uint) }

func applyMissing(tx *state.Tx, p Missing) ([]byte, error) {
	rt := newRunTx(tx)
	for _, job := range p.Jobs {
		if _, exists := tx.Get(Plans, key32(job)); !exists {
			continue
		}
		head, plan, err := readExistingJob(tx, job)
		if err != nil {
			return nil, err
		}
		rt.reportTrouble(head, plan, TroubleMissing, job, plan.LastRun,
			0, fmt.Sprintf("no run has succeeded since %s", formatMillis(cmp.Or(plan.LastSuccess, head.Created))))
		putPlan(tx, job, plan)
	}
	rt.flush()
	return nil, nil
}
