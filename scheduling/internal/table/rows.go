package table

import (
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
)

// Stamp tells of the last change of a row.
type Stamp struct {
	Revision uint64
	Time     int64 // Unix nanoseconds
	Actor    string
}

// Fields is the stored form.
func (s *Stamp) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	c.Int(&s.Time)
	c.String(&s.Actor)
}

func stampOf(tx *state.Tx, cmd *command.Command) Stamp {
	return Stamp{Revision: tx.Next(), Time: tx.Time(), Actor: cmd.Actor}
}

// What happens when a job is due while it runs.
const (
	Forbid  uint8 = 0 // the new run is skipped
	Allow   uint8 = 1
	Replace uint8 = 2 // the old one is ended
	Queue   uint8 = 3 // the new one waits
)

// How another job must have ended.
const (
	OnSuccess uint8 = 0
	OnFailure uint8 = 1
	OnEnd     uint8 = 2
)

// What becomes of missed due times.
const (
	MissedOnce uint8 = 0 // the last one runs
	MissedSkip uint8 = 1
	MissedAll  uint8 = 2
)

// Need is a job that another runs after.
type Need struct {
	Area, Name string
	Job        uint32 // its number, which the applier sets
	On         uint8
}

// Fields is the stored form.
func (n *Need) Fields(c *record.Codec) {
	c.String(&n.Area)
	c.String(&n.Name)
	record.Uint(c, &n.Job)
	record.Uint(c, &n.On)
}

// Rules are what appliers and the leader's loop need of a definition. Times are milliseconds.
type Rules struct {
	Schedule  []byte // as package scheduling writes it; none for a job without one
	AfterEnd  bool   // the schedule counts from the end of a run
	Calendars []string
	After     []Need
	Labels    map[string]string

	Lane    string // who can do it
	Mode    uint8  // how one of those is chosen, for the leader's loop
	HashKey string // a template
	Split   bool   // the run has a part for each of several holders
	Shards  uint64 // how many; 0 for each that there is
	Pinned  bool   // a part is for one holder and nobody else

	Concurrency uint8
	QueueMost   uint64
	Timeout     uint64
	Retries     uint64
	Wait        uint64
	MaxWait     uint64
	FailLost    bool
	Limits      []string // all that count for it
	LateAfter   uint64
	KeepRuns    uint64

	Missed       uint8
	Grace        uint64
	MissedWindow uint64
	MissedMost   uint64
}

// Fields is the stored form.
func (r *Rules) Fields(c *record.Codec) {
	c.Bytes(&r.Schedule)
	c.Bool(&r.AfterEnd)
	record.List(c, &r.Calendars, (*record.Codec).String)
	record.List(c, &r.After, record.Struct)
	c.StringMap(&r.Labels)

	c.String(&r.Lane)
	record.Uint(c, &r.Mode)
	c.String(&r.HashKey)
	c.Bool(&r.Split)
	c.Uint(&r.Shards)
	c.Bool(&r.Pinned)

	record.Uint(c, &r.Concurrency)
	for _, n := range []*uint64{&r.QueueMost, &r.Timeout, &r.Retries, &r.Wait, &r.MaxWait} {
		c.Uint(n)
	}
	c.Bool(&r.FailLost)
	record.List(c, &r.Limits, (*record.Codec).String)
	c.Uint(&r.LateAfter)
	c.Uint(&r.KeepRuns)

	record.Uint(c, &r.Missed)
	c.Uint(&r.Grace)
	c.Uint(&r.MissedWindow)
	c.Uint(&r.MissedMost)
}

// Head is a row of Heads: a job but for its full definition, which is in Versions.
type Head struct {
	Area, Name string
	Version    uint64
	Created    uint64 // Unix milliseconds
	Stamp      Stamp
	Rules      Rules
}

// Fields is the stored form.
func (h *Head) Fields(c *record.Codec) {
	c.String(&h.Area)
	c.String(&h.Name)
	c.Uint(&h.Version)
	c.Uint(&h.Created)
	h.Stamp.Fields(c)
	h.Rules.Fields(c)
}

// Version is a row of Versions.
type Version struct {
	Definition []byte // as package scheduling writes it
	Schedule   []byte // as Rules has it
	Stamp      Stamp
	Owner      owner.Owner
}

// Fields is the stored form.
func (v *Version) Fields(c *record.Codec) {
	c.Bytes(&v.Definition)
	c.Bytes(&v.Schedule)
	v.Stamp.Fields(c)
	if c.More(!v.Owner.IsZero()) {
		v.Owner.Fields(c)
	}
}

// EffectiveOwner returns the recorded owner, or else the actor of a row from before cluster version 3.
func (v *Version) EffectiveOwner() owner.Owner { return v.Owner.OrActor(v.Stamp.Actor) }

// Span says what was in force for a job up to a time.
type Span struct {
	Until   uint64
	Version uint64
	Paused  bool
}

// Fields is the stored form.
func (s *Span) Fields(c *record.Codec) {
	c.Uint(&s.Until)
	c.Uint(&s.Version)
	c.Bool(&s.Paused)
}

// What is the matter with a job. An alarm tells of each once, until the job is well again.
const (
	TroubleFailed uint8 = 1 << iota
	TroubleLate
	TroubleSkipped
	TroubleMissing
)

// Plan is a row of Plans: how a job stands. Times are Unix milliseconds.
type Plan struct {
	Cursor uint64 // all due times up to here are decided
	Next   uint64 // the next due time, 0 for none
	Moved  bool   // by a clock change
	Replan bool   // Next is no due time: it is to be worked out anew
	Paused bool
	Edit   uint64 // grows with each change that a decision must know of
	Past   []Span // what was in force before

	Seq      uint64 // the last row of the ledger
	Active   uint64 // runs that have not ended
	Blocked  uint64 // runs that wait for those
	Failures uint64 // runs that failed one after the other
	Trouble  uint8

	LastRun     uint64
	LastOutcome uint8
	LastEnded   uint64
	LastSuccess uint64
	Met         []uint32 // of the jobs that it runs after: those that have ended since it ran last
}

// Fields is the stored form.
func (p *Plan) Fields(c *record.Codec) {
	c.Uint(&p.Cursor)
	c.Uint(&p.Next)
	flags := bits(p.Moved, p.Replan, p.Paused)
	record.Uint(c, &flags)
	p.Moved, p.Replan, p.Paused = flags&1 != 0, flags&2 != 0, flags&4 != 0
	c.Uint(&p.Edit)
	record.List(c, &p.Past, record.Struct)
	for _, n := range []*uint64{&p.Seq, &p.Active, &p.Blocked, &p.Failures} {
		c.Uint(n)
	}
	record.Uint(c, &p.Trouble)
	c.Uint(&p.LastRun)
	record.Uint(c, &p.LastOutcome)
	c.Uint(&p.LastEnded)
	c.Uint(&p.LastSuccess)
	record.List(c, &p.Met, record.Uint)
}

func bits(flags ...bool) (b uint8) {
	for i, set := range flags {
		if set {
			b |= 1 << i
		}
	}
	return b
}

// Why there is a run.
const (
	BySchedule uint8 = iota
	ByHand
	ByBackfill
	ByDependency
)

// The states of a run and the outcomes with which it ends.
const (
	Blocked uint8 = iota // it waits for the runs before it
	Ready                // it waits to be given out
	Running
	Succeeded
	Failed
	TimedOut
	Lost
	Killed
	Skipped
)

// Run is a row of Runs: one that has not ended, or a part of it. Times are Unix milliseconds.
type Run struct {
	Due     uint64
	Moved   bool
	Cause   uint8
	State   uint8
	Version uint64 // of the job
	Params  []byte // as package scheduling writes them

	Attempt   uint64 // tries so far
	Losses    uint64 // of these, how many were lost
	NotBefore uint64
	Token     uint64
	Holder    uint64
	Worker    string // the holder's name
	Given     uint64 // when it was given out first
	Started   uint64 // when its last try was given out
	Counted   []string
	Percent   uint8
	Cancelled uint64 // when its holder was told to end it
	Why       uint8  // the outcome that it has then: TimedOut or Killed
	Reason    string

	Shards uint64 // of a run with parts: how many
	Left   uint64 // and in part 0: how many have not ended
	Pin    uint64 // the one holder that may do this part
	Result *Result

	Trace tracecontext.Trace // from KindStartTraced, also through the runs that depend on that one
}

// Fields is the stored form.
func (r *Run) Fields(c *record.Codec) {
	c.Uint(&r.Due)
	c.Bool(&r.Moved)
	record.Uint(c, &r.Cause)
	record.Uint(c, &r.State)
	c.Uint(&r.Version)
	c.Bytes(&r.Params)

	for _, n := range []*uint64{&r.Attempt, &r.Losses, &r.NotBefore, &r.Token, &r.Holder} {
		c.Uint(n)
	}
	c.String(&r.Worker)
	c.Uint(&r.Given)
	c.Uint(&r.Started)
	record.List(c, &r.Counted, (*record.Codec).String)

	record.Uint(c, &r.Percent)
	c.Uint(&r.Cancelled)
	record.Uint(c, &r.Why)
	c.String(&r.Reason)

	c.Uint(&r.Shards)
	c.Uint(&r.Left)
	c.Uint(&r.Pin)
	record.Optional(c, &r.Result, record.Struct)

	if c.More(!r.Trace.IsZero()) {
		c.String(&r.Trace.Parent)
		c.String(&r.Trace.State)
	}
}

// Result is how a run or a part has ended.
type Result struct {
	Outcome uint8
	Status  int64
	Output  string
	Reason  string
	Ended   uint64
}

// Fields is the stored form.
func (r *Result) Fields(c *record.Codec) {
	record.Uint(c, &r.Outcome)
	c.Int(&r.Status)
	c.String(&r.Output)
	c.String(&r.Reason)
	c.Uint(&r.Ended)
}

// Entry is a row of the ledger that is closed. Its block has it.
type Entry struct {
	Run     uint64
	Outcome uint8
	Cause   uint8
	Moved   bool
	Due     uint64
	Until   uint64 // the last due time of a row for several
	Count   uint64 // how many these are
	Late    uint64 // from the due time to when it was given out, or decided
	Took    uint64 // from then to its end
	Attempt uint64
	Token   uint64
	Version uint64
	Worker  string
	Status  int64
	Output  string
	Reason  string
	Params  []byte
	Shards  uint64
}

// Fields is the stored form. Most entries are of plain runs that went well, and as short as
// can be: there may be thousands a second.
func (e *Entry) Fields(c *record.Codec) {
	short := e.Cause == BySchedule && !e.Moved && e.Until == 0 && e.Count == 0 && e.Attempt == 1 && e.Status == 0 && e.Reason == "" && len(e.Params) == 0 && e.Shards == 0
	c.Uint(&e.Run)
	kind := e.Outcome<<1 | bits(!short)
	record.Uint(c, &kind)
	e.Outcome = kind >> 1
	for _, n := range []*uint64{&e.Due, &e.Late, &e.Took, &e.Token, &e.Version} {
		c.Uint(n)
	}
	c.String(&e.Worker)
	c.String(&e.Output)
	if kind&1 == 0 {
		e.Attempt = 1
		return
	}

	record.Uint(c, &e.Cause)
	c.Bool(&e.Moved)
	c.Uint(&e.Until)
	c.Uint(&e.Count)
	c.Uint(&e.Attempt)
	c.Int(&e.Status)
	c.String(&e.Reason)
	c.Bytes(&e.Params)
	c.Uint(&e.Shards)
}

// Part is a part of a run that has ended.
type Part struct {
	Worker  string
	Attempt uint64
	Token   uint64
	Started uint64
	Result  Result
}

// Fields is the stored form.
func (p *Part) Fields(c *record.Codec) {
	c.String(&p.Worker)
	c.Uint(&p.Attempt)
	c.Uint(&p.Token)
	c.Uint(&p.Started)
	p.Result.Fields(c)
}

// PartList is a row of Parts.
type PartList struct{ Parts []Part }

// Fields is the stored form.
func (p *PartList) Fields(c *record.Codec) { record.List(c, &p.Parts, record.Struct) }
