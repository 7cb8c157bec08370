package table

import (
	"encoding/binary"
	"fmt"

	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Alarm is a row of Alarms.
type Alarm struct {
	Name     string
	Area     string
	Labels   map[string]string
	On       uint8 // such as TroubleFailed; 0 for all
	Failures uint64
	Silence  uint64 // milliseconds
	URL      string
	Secret   string
	Topic    string
	Stamp    Stamp
	Owner    owner.Owner
}

// Fields is the stored form.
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
	if c.Since(owner.Since, !a.Owner.IsZero()) {
		a.Owner.Fields(c)
	}
}

// EffectiveOwner returns the recorded owner, or else the actor of a row from before cluster version 3.
func (a *Alarm) EffectiveOwner() owner.Owner { return a.Owner.OrActor(a.Stamp.Actor) }

func applySetAlarm(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Alarm](cmd.Payload)
	if err != nil {
		return nil, err
	}
	p.Stamp = stampOf(tx, cmd)
	row := record.Encode(&p)
	noteSet(tx, Alarms, "alarm", p.Name)
	tx.Put(Alarms, []byte(p.Name), row)
	return row, nil
}

func applyDeleteAlarm(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	return deleteNamed(tx, Alarms, "alarm", p.Name)
}

// Notice is a row of Notices: something that alarms may tell of.
type Notice struct {
	Trouble  uint8 // what is the matter; of one that all is well, what was
	Well     bool
	Area     string
	Name     string
	Labels   map[string]string
	Job      uint32
	Run      uint64
	Due      uint64
	Time     uint64
	Failures uint64 // runs that have failed one after the other
	Text     string
}

// Fields is the stored form.
func (n *Notice) Fields(c *record.Codec) {
	record.Uint(c, &n.Trouble)
	c.Bool(&n.Well)
	c.String(&n.Area)
	c.String(&n.Name)
	c.StringMap(&n.Labels)
	record.Uint(c, &n.Job)
	c.Uint(&n.Run)
	c.Uint(&n.Due)
	c.Uint(&n.Time)
	c.Uint(&n.Failures)
	c.String(&n.Text)
}

// notice leaves word for the alarms, if there are any. Of each trouble but failures they hear
// once until the job is well again.
func (w *work) notice(head *Head, plan *Plan, trouble uint8, job uint32, run, due uint64, text string) {
	if plan.Trouble&trouble != 0 && trouble != TroubleFailed {
		return
	}
	plan.Trouble |= trouble
	w.putNotice(head, &Notice{Trouble: trouble, Job: job, Run: run, Due: due, Failures: plan.Failures, Text: text})
}

// noticeWell tells that a job is well again.
func (w *work) noticeWell(head *Head, plan *Plan, job uint32, run, due uint64) {
	if plan.Trouble != 0 {
		w.putNotice(head, &Notice{Trouble: plan.Trouble, Well: true, Job: job, Run: run, Due: due, Failures: plan.Failures, Text: "a run has succeeded"})
	}
}

func (w *work) putNotice(head *Head, n *Notice) {
	if w.alarms == nil {
		any := false
		w.tx.Scan(Alarms, nil, nil, func(_, _ []byte) bool {
			any = true
			return false
		})
		w.alarms = &any
	}
	if !*w.alarms {
		return
	}
	n.Area, n.Name, n.Labels, n.Time = head.Area, head.Name, head.Rules.Labels, w.now
	w.tx.Put(Notices, number64(nextNumber(w.tx, "notice")), record.Encode(n))
	w.wake = true
}

// Sent is the payload of KindSent: notices that are done with.
type Sent struct{ Numbers []uint64 }

// Fields is the stored form.
func (s *Sent) Fields(c *record.Codec) { record.List(c, &s.Numbers, record.Uint) }

func applySent(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Sent](cmd.Payload)
	if err != nil {
		return nil, err
	}
	for _, n := range p.Numbers {
		tx.Delete(Notices, number64(n))
	}
	return nil, nil
}

// ReadNotices gives the first notices.
func ReadNotices(r state.Reader, after uint64, most int) (numbers []uint64, notices []Notice, err error) {
	r.Scan(Notices, number64(after+1), nil, func(k, v []byte) bool {
		var n Notice
		if n, err = record.Decode[Notice](v); err != nil {
			return false
		}
		numbers, notices = append(numbers, binary.BigEndian.Uint64(k)), append(notices, n)
		return len(notices) < most
	})
	return numbers, notices, err
}

// Missing is the payload of KindMissing: jobs that have not succeeded for too long.
type Missing struct{ Jobs []uint32 }

// Fields is the stored form.
func (m *Missing) Fields(c *record.Codec) { record.List(c, &m.Jobs, record.Uint) }

func applyMissing(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Missing](cmd.Payload)
	if err != nil {
		return nil, err
	}
	w := begin(tx)
	for _, job := range p.Jobs {
		if _, there := tx.Get(Plans, number(job)); !there {
			continue
		}
		head, plan, err := readJob(tx, job)
		if err != nil {
			return nil, err
		}
		w.notice(head, plan, TroubleMissing, job, plan.LastRun, 0, fmt.Sprintf("no run has succeeded since %s", clockText(max(plan.LastSuccess, head.Created))))
		putPlan(tx, job, plan)
	}
	w.finish()
	return nil, nil
}
