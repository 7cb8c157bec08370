package logtail

import (
	"context"
	"io"
	"iter"
	"math"
	"slices"
	"time"
)

// Topic is an event log as a restored state defines it.
type Topic struct {
	Name    string
	Number  uint64
	Created uint64    // a store revision
	Updated time.Time // when its definition last changed
	Config  []byte    // of the stream that the definition asks for
}

// Origin marks the snapshot of an event log in a full backup. Those of earlier releases have none.
type Origin struct {
	Identity
	Saved time.Time `json:"saved"` // when the snapshot began
}

// Snapshot describes the snapshot of an event log.
type Snapshot struct {
	Origin      // Created is 0 if it is unknown
	First, Last uint64
	NumDeleted  uint64 // how many sequences after First had no message when it began
	LastAtCut   uint64 // Last, without the messages after the moment of the restore
}

// Rebuilder edits snapshots, whose format only the broker knows.
type Rebuilder interface {
	// LastAt returns the last sequence of a snapshot, without the messages at its end that are later than cut.
	LastAt(ctx context.Context, head []byte, content io.Reader, cut time.Time) (uint64, error)
	// EachMessage passes the messages of a snapshot to use, in order. It may keep them.
	EachMessage(ctx context.Context, head []byte, content io.Reader, use func(*Message) error) error
	// Rebuild passes the snapshot that a plan describes to use, and returns its size. head and content are nil
	// unless the plan uses a snapshot.
	Rebuild(ctx context.Context, head []byte, content io.Reader, plan *Plan, use func(head []byte, content io.Reader) error) (Size, error)
	// YieldSubjects returns the head of another stream's snapshot, without the subjects that event logs have taken since.
	YieldSubjects(head []byte, logs []Topic) ([]byte, error)
}

// Size is the size of a stream.
type Size struct {
	Messages uint64
	Bytes    int64
}

// Range is the sequences from First to Last.
type Range struct{ First, Last uint64 }

// Contains reports whether a sequence is in the range.
func (r Range) Contains(sequence uint64) bool { return sequence >= r.First && sequence <= r.Last }

// Extent is the messages of a range.
type Extent struct {
	Range
	NumDeleted uint64 // how many of its sequences have none
}

// Messages returns the number of messages.
func (e Extent) Messages() uint64 {
	sequences := max(e.Last+1, e.First) - e.First
	return sequences - min(e.NumDeleted, sequences)
}

// Plan says what an event log was at the moment of a restore.
type Plan struct {
	Name string
	// UsesSnapshot is false without a snapshot, and for that of another stream with the same name.
	UsesSnapshot bool
	HasChanges   bool
	Config       []byte // nil keeps that of the snapshot
	Range
	Lacking []Range // the log had these sequences, but the backup does not
	// InSnapshot is what the snapshot must have, unless the log is known to have removed it before the cut.
	InSnapshot Extent

	created int64
	changes iter.Seq[*Change]
	deleted []uint64

	fill     iter.Seq[*Change] // nil without Fill
	fillFrom uint64            // the first sequence that comes from fill
}

// NewPlan combines a snapshot, which may be nil, with the changes since its full backup. These are in the order
// of the log, and may overlap each other and the snapshot. Each is valid only until the next. What happened after
// cut is left out, unless that is zero.
func NewPlan(topic Topic, snapshot *Snapshot, changes iter.Seq[*Change], cut time.Time) *Plan {
	b := planner{Plan: &Plan{Name: topic.Name, changes: changes}, cut: cut}
	b.created = b.chooseStream(snapshot)
	if snapshot != nil {
		b.addSnapshot(snapshot)
	}
	for c := range changes {
		if c.Created == b.created {
			b.HasChanges = true
			b.addChange(c)
		}
	}

	// A stream follows its definition a little later.
	if !b.configAt.After(topic.Updated) {
		b.Config = topic.Config
	}
	b.finishRanges()
	return b.Plan
}

// Has reports whether the log had a message that the backup has.
func (p *Plan) Has(sequence uint64) bool {
	_, isDeleted := slices.BinarySearch(p.deleted, sequence)
	return p.Contains(sequence) && !isDeleted
}

// addLacking appends a range to Lacking, unless the log is known to have removed it before the cut.
func (p *Plan) addLacking(r Range) {
	r.First = max(r.First, p.First)
	if r.First > r.Last {
		return
	}
	from, _ := slices.BinarySearch(p.deleted, r.First)
	to, _ := slices.BinarySearch(p.deleted, r.Last+1)
	if uint64(to-from) > r.Last-r.First {
		return
	}

	if n := len(p.Lacking); n > 0 && r.First <= p.Lacking[n-1].Last+1 {
		p.Lacking[n-1].Last = max(p.Lacking[n-1].Last, r.Last)
	} else {
		p.Lacking = append(p.Lacking, r)
	}
}

// MessagesAfter yields the messages of the changes that follow a sequence, each once and in order.
func (p *Plan) MessagesAfter(sequence uint64) iter.Seq[*Message] {
	return func(yield func(*Message) bool) {
		last := sequence
		offer := func(m *Message) bool {
			if m.Sequence <= last || !p.Has(m.Sequence) {
				return true
			}
			last = m.Sequence
			return yield(m)
		}

		// Either source may have a message that the other lacks.
		nextFilled, stop := iter.Pull(p.filledMessages)
		defer stop()
		filled, hasFilled := nextFilled()
		offerFilledBefore := func(end uint64) bool {
			for ; hasFilled && filled.Sequence < end; filled, hasFilled = nextFilled() {
				if !offer(filled) {
					return false
				}
			}
			return true
		}

		for m := range p.changedMessages {
			if !offerFilledBefore(m.Sequence) || !offer(m) {
				return
			}
		}
		offerFilledBefore(math.MaxUint64)
	}
}

// changedMessages yields the messages of the changes of the plan's stream.
func (p *Plan) changedMessages(yield func(*Message) bool) {
	for c := range p.changes {
		if c.Created == p.created && !c.yieldMessages(yield) {
			return
		}
	}
}

// filledMessages yields the messages that Fill has asked for.
func (p *Plan) filledMessages(yield func(*Message) bool) {
	if p.fill == nil {
		return
	}
	for c := range p.fill {
		if !c.yieldMessages(yield) {
			return
		}
	}
}

// yieldMessages returns false once yield has.
func (c *Change) yieldMessages(yield func(*Message) bool) bool {
	for i := range c.Messages {
		if !yield(&c.Messages[i]) {
			return false
		}
	}
	return true
}

// Fill takes what the plan lacks from a snapshot that is later than its moment, as far as the log still had it then.
// The caller must make messages yield those of the snapshot in the range needed, and then call CheckFill.
// If ok is false, the snapshot says nothing about the moment, and the plan is unchanged.
func (p *Plan) Fill(later *Snapshot, messages iter.Seq[*Change]) (needed Range, ok bool) {
	kept := max(later.First, 1) // the log had removed the sequences before it
	isOtherStream := p.created != 0 && later.Created != 0 && later.Created != p.created
	hasEarlyMessages := later.LastAtCut >= kept
	if isOtherStream || (!hasEarlyMessages && kept > p.Last+1) {
		return Range{}, false
	}

	gaps := append(slices.Clone(p.Lacking), Range{First: p.Last + 1, Last: later.LastAtCut})
	p.fill = messages
	p.fillFrom = max(gaps[0].First, kept)

	p.Lacking = nil
	for _, gap := range gaps {
		p.addLacking(Range{First: gap.First, Last: min(gap.Last, kept-1)})
	}

	// A gap may have reached beyond the moment. What precedes the first gap stays.
	p.Last = max(later.LastAtCut, gaps[0].First-1)
	if p.First == 0 && p.Last > 0 {
		p.First = kept
	}
	return Range{First: p.fillFrom, Last: p.Last}, true
}

// CheckFill adds to Lacking what the snapshot of Fill lacks too. The log has removed such a message before that
// snapshot was read, but perhaps after the moment.
func (p *Plan) CheckFill() {
	next := p.fillFrom
	for m := range p.MessagesAfter(next - 1) {
		p.addLacking(Range{First: next, Last: m.Sequence - 1})
		next = m.Sequence + 1
	}
	p.addLacking(Range{First: next, Last: p.Last})
}

// planner builds a Plan.
type planner struct {
	*Plan
	cut time.Time

	covered  uint64    // the snapshot and the changes so far reach this sequence
	end      uint64    // the log reached at least this sequence before the cut
	passed   bool      // they had a message after the cut
	configAt time.Time // when the stream last had the plan's configuration
}

func (b *planner) isLate(t time.Time) bool { return !b.cut.IsZero() && t.After(b.cut) }

// chooseStream returns the creation time of the stream that was last seen before the cut, or else first after it.
func (b *planner) chooseStream(snapshot *Snapshot) (created int64) {
	var seenAt time.Time
	for c := range b.changes {
		if created == 0 || !b.isLate(c.ReadAt) {
			created = c.Created
			seenAt = c.ReadAt
		}
	}

	switch {
	case snapshot == nil || snapshot.Created == 0:
		return created
	case created == 0:
		return snapshot.Created
	case b.isLate(snapshot.Saved) && snapshot.Saved.After(seenAt):
		return created
	case b.isLate(seenAt) || snapshot.Saved.After(seenAt):
		return snapshot.Created
	default:
		return created
	}
}

func (b *planner) addSnapshot(s *Snapshot) {
	if s.Created != 0 && s.Created != b.created {
		return
	}

	b.UsesSnapshot = true
	b.Range = Range{First: s.First, Last: s.LastAtCut}
	b.covered = s.Last
	b.passed = s.LastAtCut < s.Last
	b.configAt = s.Saved

	b.InSnapshot.Range = Range{First: 1, Last: s.LastAtCut}
	if !b.isLate(s.Saved) {
		b.InSnapshot.First = max(s.First, 1)
		b.InSnapshot.NumDeleted = s.NumDeleted
	}
}

func (b *planner) addChange(c *Change) {
	late := b.isLate(c.ReadAt)
	if late && b.passed {
		return
	}

	if c.After > b.covered {
		b.Lacking = append(b.Lacking, Range{First: b.covered + 1, Last: c.After})
		b.Last = max(b.Last, c.After)
	}
	known := max(b.covered, c.After)
	b.covered = max(b.covered, c.Last)

	if late {
		b.addEarlyMessages(c, known)
		return
	}
	if c.First >= b.InSnapshot.First {
		b.InSnapshot.First = max(c.First, 1)
		b.InSnapshot.NumDeleted = c.NumDeleted
	}
	b.First = max(b.First, c.First)
	b.Last = max(b.Last, c.Last)
	b.end = max(b.end, c.End)
	if len(c.Deleted) > 0 {
		b.deleted = c.Deleted
	}

	isNewer := c.ReadAt.After(b.configAt)
	hasConfig := b.UsesSnapshot || b.Config != nil || len(c.Config) > 0
	if isNewer && hasConfig {
		b.configAt = c.ReadAt
	}
	if isNewer && len(c.Config) > 0 {
		b.Config = slices.Clone(c.Config)
	}
}

// addEarlyMessages takes from a change after the cut only the messages before it. The rest has no time of its own.
// The sequences up to known are accounted for.
func (b *planner) addEarlyMessages(c *Change, known uint64) {
	for i := range c.Messages {
		m := &c.Messages[i]
		if b.isLate(time.Unix(0, m.Time)) {
			b.passed = true
			return
		}
		if b.Last == 0 { // a new log need not start at 1
			b.First = m.Sequence
		}

		// The log has removed any skipped message before it was read, but perhaps after the cut.
		b.addLacking(Range{First: known + 1, Last: m.Sequence - 1})
		known = max(known, m.Sequence)
		b.Last = max(b.Last, m.Sequence)
	}
}

// finishRanges makes the range valid for JetStream. What the log had removed by then is not lacking.
func (b *planner) finishRanges() {
	if b.First > 0 {
		b.Last = max(b.Last, b.First-1)
	}
	if b.Last > 0 {
		b.First = max(b.First, 1)
	}
	if b.end > b.Last {
		b.Lacking = append(b.Lacking, Range{First: b.Last + 1, Last: b.end})
	}

	b.Lacking = slices.DeleteFunc(b.Lacking, func(r Range) bool { return r.Last < b.First })
	if len(b.Lacking) > 0 {
		b.Lacking[0].First = max(b.Lacking[0].First, b.First)
	}
}
