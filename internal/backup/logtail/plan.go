package logtail

import (
	"context"
	"io"
	"iter"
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

// Plan says what an event log was at the moment of a restore.
type Plan struct {
	Name string
	// UsesSnapshot is false without a snapshot, and for that of another stream with the same name.
	UsesSnapshot bool
	HasChanges   bool
	Config       []byte // nil keeps that of the snapshot
	Range
	Lacking []Range // the log had these sequences, but the backup does not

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
	return sequence >= p.First && sequence <= p.Last && !isDeleted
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

		for c := range p.changes {
			for i := range c.Messages {
				m := &c.Messages[i]
				isFilled := p.fill != nil && m.Sequence >= p.fillFrom
				if c.Created == p.created && !isFilled && !offer(m) {
					return
				}
			}
		}
		if p.fill == nil {
			return
		}

		for c := range p.fill {
			for i := range c.Messages {
				if !offer(&c.Messages[i]) {
					return
				}
			}
		}
	}
}

// Fill takes what the plan lacks from a snapshot that is later than its moment, as far as the log still had it then.
// The caller must make messages yield those of the snapshot in the range needed. If ok is false, the snapshot
// says nothing about the moment, and the plan is unchanged.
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
		gap.Last = min(gap.Last, kept-1)
		if n := len(p.Lacking); n > 0 && gap.First <= p.Lacking[n-1].Last+1 {
			p.Lacking[n-1].Last = max(p.Lacking[n-1].Last, gap.Last)
		} else if gap.First <= gap.Last {
			p.Lacking = append(p.Lacking, gap)
		}
	}

	// A gap may have reached beyond the moment. What precedes the first gap stays.
	p.Last = max(later.LastAtCut, gaps[0].First-1)
	if p.First == 0 && p.Last > 0 {
		p.First = kept
	}
	return Range{First: p.fillFrom, Last: p.Last}, true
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
	b.covered = max(b.covered, c.Last)

	if late {
		b.addEarlyMessages(c)
		return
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
func (b *planner) addEarlyMessages(c *Change) {
	for i := range c.Messages {
		if b.isLate(time.Unix(0, c.Messages[i].Time)) {
			b.passed = true
			return
		}
		if b.Last == 0 { // a new log need not start at 1
			b.First = c.Messages[i].Sequence
		}
		b.Last = max(b.Last, c.Messages[i].Sequence)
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
