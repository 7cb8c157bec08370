package logtail

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func second(n uint64) time.Time { return time.Unix(1000+int64(n), 0) }

// change has the messages after one sequence up to another. Message n is published at second(n), and the change is
// read with its last.
func change(after, last uint64, edits ...func(*Change)) *Change {
	c := &Change{After: after, End: last, ReadAt: second(last)}
	c.Position = Position{Identity: Identity{Created: 1}, First: 1, Last: last}
	for sequence := after + 1; sequence <= last; sequence++ {
		c.Messages = append(c.Messages, Message{Sequence: sequence, Time: second(sequence).UnixNano()})
	}
	for _, edit := range edits {
		edit(c)
	}
	return c
}

func snapshot(last, lastAtCut uint64) *Snapshot {
	return &Snapshot{Origin: Origin{Identity: Identity{Created: 1}, Saved: second(last)}, First: 1, Last: last, LastAtCut: lastAtCut}
}

func TestAPlanHasTheLogOfItsMoment(t *testing.T) {
	trimmed := func(c *Change) { c.First = 6 }
	recreated := func(c *Change) {
		c.Created = 2
		c.ReadAt = second(20)
	}
	tests := []struct {
		name     string
		snapshot *Snapshot
		changes  []*Change
		cut      uint64 // a second

		want         Range
		added        []uint64
		lacking      []Range
		usesSnapshot bool
	}{
		{name: "a new log without messages"},
		{name: "a new log", changes: []*Change{change(0, 2)}, want: Range{1, 2}, added: []uint64{1, 2}},
		{
			name: "changes overlap the snapshot and each other", snapshot: snapshot(3, 3), changes: []*Change{change(1, 5), change(4, 6)},
			want: Range{1, 6}, added: []uint64{4, 5, 6}, usesSnapshot: true,
		},
		{
			name: "a cut inside a change", snapshot: snapshot(3, 3), changes: []*Change{change(3, 6), change(8, 9)}, cut: 4,
			want: Range{1, 4}, added: []uint64{4}, usesSnapshot: true,
		},
		{
			name: "a cut inside the snapshot", snapshot: snapshot(5, 2), changes: []*Change{change(4, 7)}, cut: 2,
			want: Range{1, 2}, usesSnapshot: true,
		},
		{
			name: "a trim", snapshot: snapshot(3, 3), changes: []*Change{change(3, 7, trimmed)},
			want: Range{6, 7}, added: []uint64{6, 7}, usesSnapshot: true,
		},
		{
			name: "a trim after the cut", snapshot: snapshot(3, 3), changes: []*Change{change(3, 7, trimmed)}, cut: 4,
			want: Range{1, 4}, added: []uint64{4}, usesSnapshot: true,
		},
		{
			name: "a deleted message", changes: []*Change{change(0, 3, func(c *Change) { c.Deleted = []uint64{2} })},
			want: Range{1, 3}, added: []uint64{1, 3},
		},
		{
			name: "a message that was deleted before it was read", snapshot: snapshot(3, 3), changes: []*Change{change(3, 9, without(5))}, cut: 6,
			want: Range{1, 6}, added: []uint64{4, 6}, lacking: []Range{{5, 5}}, usesSnapshot: true,
		},
		{
			name: "the same before the cut", snapshot: snapshot(3, 3), changes: []*Change{change(3, 6, without(5))}, cut: 7,
			want: Range{1, 6}, added: []uint64{4, 6}, usesSnapshot: true,
		},
		{
			name: "a gap", snapshot: snapshot(3, 3), changes: []*Change{change(5, 6)},
			want: Range{1, 6}, added: []uint64{6}, lacking: []Range{{4, 5}}, usesSnapshot: true,
		},
		{
			name: "a gap that the log has trimmed", snapshot: snapshot(3, 3), changes: []*Change{change(5, 6, trimmed)},
			want: Range{6, 6}, added: []uint64{6}, usesSnapshot: true,
		},
		{
			name: "a cut inside a gap", snapshot: snapshot(3, 3), changes: []*Change{change(5, 6, trimmed)}, cut: 4,
			want: Range{1, 5}, lacking: []Range{{4, 5}}, usesSnapshot: true,
		},
		{
			name: "a backlog", changes: []*Change{change(0, 1, func(c *Change) { c.End = 9 })},
			want: Range{1, 1}, added: []uint64{1}, lacking: []Range{{2, 9}},
		},
		{
			name: "a stream that was created again", snapshot: snapshot(3, 3), changes: []*Change{change(3, 4), change(0, 1, recreated)},
			want: Range{1, 1}, added: []uint64{1},
		},
		{
			name: "the same after the cut", snapshot: snapshot(3, 3), changes: []*Change{change(3, 4), change(0, 1, recreated)}, cut: 10,
			want: Range{1, 4}, added: []uint64{4}, usesSnapshot: true,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var cut time.Time
			if tt.cut > 0 {
				cut = second(tt.cut)
			}
			plan := NewPlan(Topic{}, tt.snapshot, slices.Values(tt.changes), cut)

			var inSnapshot uint64
			if plan.UsesSnapshot {
				inSnapshot = tt.snapshot.LastAtCut
			}
			var added []uint64
			for m := range plan.MessagesAfter(inSnapshot) {
				added = append(added, m.Sequence)
			}
			require.Equal(t, tt.want, plan.Range)
			require.Equal(t, tt.added, added)
			require.ElementsMatch(t, tt.lacking, plan.Lacking)
			require.Equal(t, tt.usesSnapshot, plan.UsesSnapshot)
		})
	}
}

func TestAPlanHasTheConfigurationOfItsMoment(t *testing.T) {
	changes := []*Change{change(3, 6, func(c *Change) { c.Config = []byte("changed") })}
	configAt := func(updated uint64, cut time.Time) string {
		topic := Topic{Updated: second(updated), Config: []byte("defined")}
		return string(NewPlan(topic, snapshot(3, 3), slices.Values(changes), cut).Config)
	}

	require.Equal(t, "changed", configAt(5, time.Time{}))
	require.Empty(t, configAt(1, second(4)), "the snapshot's")
	require.Equal(t, "defined", configAt(4, second(5)), "the stream has not followed its topic yet")
}

func TestFillTakesWhatALaterSnapshotStillHas(t *testing.T) {
	for name, c := range map[string]struct {
		first, lastAtCut uint64 // of the later snapshot
		ok               bool
		needed           Range
		lacking          []Range
	}{
		"all messages":              {first: 1, lastAtCut: 7, ok: true, needed: Range{4, 7}},
		"old messages removed":      {first: 3, lastAtCut: 7, ok: true, needed: Range{4, 7}},
		"a part of the gap removed": {first: 6, lastAtCut: 7, ok: true, needed: Range{6, 7}, lacking: []Range{{4, 5}}},
		"a gap after the moment":    {first: 1, lastAtCut: 3, ok: true, needed: Range{4, 3}},
		"more than the gap":         {first: 12, lastAtCut: 13, ok: true, needed: Range{12, 13}, lacking: []Range{{4, 11}}},
		"all messages removed":      {first: 20, lastAtCut: 19, lacking: []Range{{4, 9}}},
	} {
		t.Run(name, func(t *testing.T) {
			plan := &Plan{Range: Range{1, 9}, Lacking: []Range{{4, 9}}}
			needed, ok := plan.Fill(&Snapshot{First: c.first, Last: 30, LastAtCut: c.lastAtCut}, slices.Values([]*Change{}))
			require.Equal(t, c.ok, ok)
			require.Equal(t, c.needed, needed)
			require.Equal(t, c.lacking, plan.Lacking)
		})
	}
}

func TestANewLogStartsAtItsFirstMessage(t *testing.T) {
	const first = 1 << 40
	cut := time.Unix(100, 0)
	change := &Change{ReadAt: cut.Add(time.Second), Messages: []Message{{Sequence: first, Time: cut.UnixNano()}}}
	change.Position = Position{Identity: Identity{Topic: 1, Created: 1}, First: first, Last: first}

	plan := NewPlan(Topic{}, nil, slices.Values([]*Change{change}), cut)
	require.Equal(t, Range{first, first}, plan.Range)
	require.Empty(t, plan.Lacking)
}

func without(sequence uint64) func(*Change) {
	return func(c *Change) {
		c.Messages = slices.DeleteFunc(c.Messages, func(m Message) bool { return m.Sequence == sequence })
	}
}

func TestAFilledPlanHasTheMessagesOfBothSources(t *testing.T) {
	changes := []*Change{change(6, 9)}
	plan := NewPlan(Topic{}, snapshot(3, 3), slices.Values(changes), second(8))
	_, ok := plan.Fill(snapshot(9, 8), slices.Values([]*Change{change(3, 8, without(5), without(7))}))
	require.True(t, ok)
	plan.CheckFill()

	var added []uint64
	for m := range plan.MessagesAfter(3) {
		added = append(added, m.Sequence)
	}
	require.Equal(t, []uint64{4, 6, 7, 8}, added)
	require.Equal(t, []Range{{5, 5}}, plan.Lacking)
}

func TestAPlanSaysWhatItsSnapshotMustHave(t *testing.T) {
	trimmed := snapshot(9, 9)
	trimmed.First = 7
	messagesAt := func(cut uint64, changes ...*Change) uint64 {
		return NewPlan(Topic{}, trimmed, slices.Values(changes), second(cut)).InSnapshot.Messages()
	}

	require.EqualValues(t, 3, messagesAt(9))
	require.EqualValues(t, 9, messagesAt(8), "the trim may be later than the cut")
	require.EqualValues(t, 4, messagesAt(8, change(7, 8, func(c *Change) {
		c.First = 5
		c.NumDeleted = 1
	})))
}

func TestMergeGaps(t *testing.T) {
	gap := func(topic string, from, to uint64) Gap { return Gap{Topic: topic, From: second(from), To: second(to)} }
	a := []Gap{gap("a", 1, 3), gap("a", 7, 8)}
	require.Equal(t, a, MergeGaps(a, a))
	require.Equal(t, []Gap{gap("a", 1, 4), gap("b", 2, 3), gap("a", 7, 8)}, MergeGaps(a, []Gap{gap("b", 2, 3), gap("a", 3, 4)}))

	var many []Gap
	for i := range uint64(MaxGaps) {
		many = append(many, gap("a", 10*i, 10*i+1))
	}
	merged := MergeGaps(many, []Gap{gap("b", 12, 13)})
	require.Len(t, merged, MaxGaps)
	require.Equal(t, gap("", 10, 13), merged[1])
	require.Equal(t, merged, MergeGaps(merged, many))
}
