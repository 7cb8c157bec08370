package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
)

// Stamp records the last change of a row.
type Stamp struct {
	Revision uint64
	Time     int64 // Unix nanoseconds
	Actor    string
}

// Fields defines the stored encoding.
func (s *Stamp) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	c.Int(&s.Time)
	c.String(&s.Actor)
}

func stampOf(tx *state.Tx, cmd *command.Command) Stamp {
	return Stamp{Revision: tx.Next(), Time: tx.Time(), Actor: cmd.Actor}
}

// Concurrency policies, which apply when a job is due while one of its runs is open.
const (
	Forbid  uint8 = 0 // the new run is skipped
	Allow   uint8 = 1
	Replace uint8 = 2 // the open runs are cancelled
	Queue   uint8 = 3 // the new run waits
)

// Dependency conditions: the outcome that the upstream job's run must have.
const (
	OnSuccess uint8 = 0
	OnFailure uint8 = 1
	OnEnd     uint8 = 2
)

// Misfire policies, which apply to due times that were missed by more than Rules.Grace.
const (
	MissedOnce uint8 = 0 // only the latest due time runs
	MissedSkip uint8 = 1
	MissedAll  uint8 = 2
)

// Dependency is a dependency on another job. On is a condition such as OnSuccess.
type Dependency struct {
	Area, Name string
	Job        uint32 // the upstream job's ID, set by the applier
	On         uint8
}

// Fields defines the stored encoding.
func (n *Dependency) Fields(c *record.Codec) {
	c.String(&n.Area)
	c.String(&n.Name)
	record.Uint(c, &n.Job)
	record.Uint(c, &n.On)
}

// Rules is the part of a job's definition that the appliers and the leader need. Durations are in milliseconds.
type Rules struct {
	Schedule  []byte // JSON from package scheduling; empty if the job has no schedule
	AfterEnd  bool   // the job is due a fixed delay after each run ends
	Calendars []string
	After     []Dependency
	Labels    map[string]string

	Lane    string // the group of holders that can execute the job
	Mode    uint8  // the routing mode by which the leader picks a holder (a node or worker)
	HashKey string // template of the key for hash routing
	Split   bool   // a run is split into parts that are dispatched separately
	Shards  uint64 // the number of parts; 0 for one per holder
	Pinned  bool   // a part cannot move to another holder (broadcast)

	Concurrency uint8
	MaxQueued   uint64
	Timeout     uint64
	Retries     uint64
	Wait        uint64
	MaxWait     uint64
	FailLost    bool
	Limits      []string // names of all concurrency limits that apply
	LateAfter   uint64
	KeepRuns    uint64

	Missed       uint8
	Grace        uint64
	MissedWindow uint64 // 0 for no limit, in the result of WaitingRules
	MaxMissed    uint64

	// StartWithin is 0 for no deadline. Fields does not include it, because it was added after the rules had become
	// part of other records.
	StartWithin uint64

	// ApplyToWaiting is misfire.apply_to_waiting, or nil if the definition lacks it. Fields does not include it either.
	ApplyToWaiting *bool

	// RunsLatest makes MissedAll run the latest due time even beyond MissedWindow. It is not stored: the leader sets it.
	RunsLatest bool
}

// Fields defines the stored encoding.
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
	for _, n := range []*uint64{&r.MaxQueued, &r.Timeout, &r.Retries, &r.Wait, &r.MaxWait} {
		c.Uint(n)
	}
	c.Bool(&r.FailLost)
	record.List(c, &r.Limits, (*record.Codec).String)
	c.Uint(&r.LateAfter)
	c.Uint(&r.KeepRuns)

	record.Uint(c, &r.Missed)
	c.Uint(&r.Grace)
	c.Uint(&r.MissedWindow)
	c.Uint(&r.MaxMissed)
}

// Head is a row of Heads: a job's identity and current rules. The full definition is in Versions.
type Head struct {
	Area, Name string
	Version    uint64
	Created    uint64 // Unix milliseconds
	Stamp      Stamp
	Rules      Rules
	SendsEmail bool // each finished run gets a row in Emails

	// StrictDefaults is set if the job was created at clusterversion.StartDeadlines or later. It decides the options
	// that definitions from before clusterversion.JobOptions lack; see options.go in package scheduling.
	StrictDefaults bool
}

// Fields defines the stored encoding.
func (h *Head) Fields(c *record.Codec) {
	c.String(&h.Area)
	c.String(&h.Name)
	c.Uint(&h.Version)
	c.Uint(&h.Created)
	h.Stamp.Fields(c)
	h.Rules.Fields(c)

	hasStartFields := h.Rules.StartWithin != 0 || h.StrictDefaults
	if c.More(h.SendsEmail || hasStartFields) {
		c.Bool(&h.SendsEmail)
	}
	if c.More(hasStartFields) {
		c.Uint(&h.Rules.StartWithin)
		c.Bool(&h.StrictDefaults)
	}
	record.Tagged(c, 1, clusterversion.JobOptions, &h.Rules.ApplyToWaiting, (*record.Codec).OptionalBool)
}

// Version is a row of Versions: one version of a job's definition.
type Version struct {
	Definition []byte // JSON from package scheduling
	Schedule   []byte // Rules.Schedule of this version
	Stamp      Stamp
	Owner      owner.Owner
}

// Fields defines the stored encoding.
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

// Span records the version and pause state that a job had until a time.
type Span struct {
	Until   uint64
	Version uint64
	Paused  bool
}

// Fields defines the stored encoding.
func (s *Span) Fields(c *record.Codec) {
	c.Uint(&s.Until)
	c.Uint(&s.Version)
	c.Bool(&s.Paused)
}

// Alert conditions of a job, as bits. An alarm reports each once until the job recovers. TroubleMissing
// means that no run has succeeded for too long.
const (
	TroubleFailed uint8 = 1 << iota
	TroubleLate
	TroubleSkipped
	TroubleMissing
)

// Plan is a row of Plans: the scheduling state of a job. Times are Unix milliseconds.
type Plan struct {
	Cursor     uint64 // all due times up to and including Cursor are decided
	Next       uint64 // the next due time, 0 for none
	Moved      bool   // Next was shifted by a daylight saving change
	Replan     bool   // Next is not a due time; the leader must recompute it
	Paused     bool
	Generation uint64 // incremented by each change that invalidates a Firing in flight
	Past       []Span // earlier versions and pauses, for undecided due times

	Seq      uint64 // the last run number assigned
	Active   uint64 // open runs that are not blocked
	Blocked  uint64 // runs that are queued behind the active ones
	Failures uint64 // consecutive failed runs
	Trouble  uint8

	LastRun     uint64
	LastOutcome uint8
	LastEnded   uint64
	LastSuccess uint64
	Met         []uint32 // upstream jobs whose condition was met since dependencies last started a run
	Ran         []Range  // the due times that have run, in case the clock goes back

	// LastMissed is the latest run that missed its start, until a later one has run. See HasMissed.
	LastMissed uint64
}

// Fields defines the stored encoding.
func (p *Plan) Fields(c *record.Codec) {
	c.Uint(&p.Cursor)
	c.Uint(&p.Next)

	flags := packBits(p.Moved, p.Replan, p.Paused)
	record.Uint(c, &flags)
	p.Moved = flags&1 != 0
	p.Replan = flags&2 != 0
	p.Paused = flags&4 != 0

	c.Uint(&p.Generation)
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
	if c.More(len(p.Ran) > 0 || p.LastMissed > 0) {
		record.List(c, &p.Ran, record.Struct)
	}
	if c.More(p.LastMissed > 0) {
		c.Uint(&p.LastMissed)
	}
}

func packBits(flags ...bool) (b uint8) {
	for i, set := range flags {
		if set {
			b |= 1 << i
		}
	}
	return b
}

// The causes of a run. ByHand is a manual start.
const (
	BySchedule uint8 = iota
	ByHand
	ByBackfill
	ByDependency
)

// The states of a run and the outcomes with which it ends.
const (
	Blocked uint8 = iota // waiting for earlier runs of the job
	Ready                // waiting to be dispatched
	Running
	Succeeded
	Failed
	TimedOut
	Lost
	Killed
	Skipped

	// HandedOver occurs only in an AttemptResult. It counts as Lost, but the next attempt follows the same command on
	// hosts and repeats nothing, so it may start despite Rules.FailLost and MaxLost.
	HandedOver
)

// Run is a row of Runs: an open (unfinished) run, or one part of it. Times are Unix milliseconds. Token
// is the fencing token of the current attempt, and HeldLimits names the limits that the attempt counts
// toward. Result is set on a part that ended before the others.
type Run struct {
	Due     uint64
	Moved   bool
	Cause   uint8
	State   uint8
	Version uint64 // the job's version
	Params  []byte // JSON from package scheduling

	Attempt         uint64 // attempts so far
	Losses          uint64 // lost attempts so far
	NotBefore       uint64
	Token           uint64
	Holder          uint64
	Worker          string // the holder's name
	FirstDispatched uint64 // when the first attempt was dispatched
	Started         uint64 // when the latest attempt was dispatched
	HeldLimits      []string
	Percent         uint8
	Cancelled       uint64 // when the holder was asked to stop; 0 if it was not
	CancelOutcome   uint8  // the outcome to record after the cancellation, such as TimedOut or Killed
	Reason          string

	Shards    uint64 // the number of parts; 0 if the run is not split
	PartsLeft uint64 // the number of unfinished parts; set only in part 0
	Pin       uint64 // the only holder that may execute this part; 0 for any
	Result    *Result

	Trace tracecontext.Trace // set by KindStartTraced, and inherited by dependent runs

	// Unconfirmed is set while no holder has reported on any attempt. The holder may have been dead already, so
	// the run counts as unstarted if it has to wait again.
	Unconfirmed bool
	// NeverBegun is set on an unconfirmed run whose attempts all went to nodes. They confirm before they begin, so
	// the run has certainly had no effect.
	NeverBegun bool
}

// hasStarted reports whether a run is exempt from start_within and the misfire policy.
func (r *Run) hasStarted() bool {
	if r.Unconfirmed {
		return r.State != Ready
	}
	return r.Attempt > 0
}

// Fields defines the stored encoding.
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
	c.Uint(&r.FirstDispatched)
	c.Uint(&r.Started)
	record.List(c, &r.HeldLimits, (*record.Codec).String)

	record.Uint(c, &r.Percent)
	c.Uint(&r.Cancelled)
	record.Uint(c, &r.CancelOutcome)
	c.String(&r.Reason)

	c.Uint(&r.Shards)
	c.Uint(&r.PartsLeft)
	c.Uint(&r.Pin)
	record.Optional(c, &r.Result, record.Struct)

	if c.More(!r.Trace.IsZero() || r.Unconfirmed) {
		c.String(&r.Trace.Parent)
		c.String(&r.Trace.State)
	}
	if c.More(r.Unconfirmed) {
		c.Bool(&r.Unconfirmed)
	}
	if c.More(r.NeverBegun) {
		c.Bool(&r.NeverBegun)
	}
}

// Result describes how a run or part ended.
type Result struct {
	Outcome uint8
	Status  int64
	Output  string
	Reason  string
	Ended   uint64

	handedOver bool // see HandedOver; not stored
}

// Fields defines the stored encoding.
func (r *Result) Fields(c *record.Codec) {
	record.Uint(c, &r.Outcome)
	c.Int(&r.Status)
	c.String(&r.Output)
	c.String(&r.Reason)
	c.Uint(&r.Ended)
}

// Entry records a finished run, or skipped due times, in a block of History. Times are in milliseconds.
type Entry struct {
	Run      uint64
	Outcome  uint8
	Cause    uint8
	Moved    bool
	Due      uint64
	Until    uint64 // the last due time, if the entry covers several
	Count    uint64 // the number of due times, if there are several
	Late     uint64 // delay from the due time until the first dispatch or the skip
	Duration uint64 // time from the first dispatch until the end
	Attempt  uint64
	Token    uint64
	Version  uint64
	Worker   string
	Status   int64
	Output   string
	Reason   string
	Params   []byte
	Shards   uint64
}

// Fields defines the stored encoding. There may be thousands of entries a second, so the common case has
// a compact form: a scheduled run with one attempt and nothing else to report.
func (e *Entry) Fields(c *record.Codec) {
	compact := e.Cause == BySchedule && !e.Moved && e.Until == 0 && e.Count == 0 &&
		e.Attempt == 1 && e.Status == 0 && e.Reason == "" && len(e.Params) == 0 && e.Shards == 0
	c.Uint(&e.Run)
	kind := e.Outcome<<1 | packBits(!compact)
	record.Uint(c, &kind)
	e.Outcome = kind >> 1
	for _, n := range []*uint64{&e.Due, &e.Late, &e.Duration, &e.Token, &e.Version} {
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

// Part records one part of a finished run.
type Part struct {
	Worker  string
	Attempt uint64
	Token   uint64
	Started uint64
	Result  Result
}

// Fields defines the stored encoding.
func (p *Part) Fields(c *record.Codec) {
	c.String(&p.Worker)
	c.Uint(&p.Attempt)
	c.Uint(&p.Token)
	c.Uint(&p.Started)
	p.Result.Fields(c)
}

// PartList is a row of Parts.
type PartList struct{ Parts []Part }

// Fields defines the stored encoding.
func (p *PartList) Fields(c *record.Codec) { record.List(c, &p.Parts, record.Struct) }
