package table

import (
	"flag"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// Random operations on a topic with two small queues give the results that the model predicts. After
// each, every message is in the state that the model has for it, and counts and bytes add up.
// Other sequences: -rapid.seed=0 -rapid.checks=10000.
func TestQueuesFollowTheModel(t *testing.T) {
	defaults := map[string]string{"rapid.seed": "1", "rapid.steps": "120"}
	flag.Visit(func(given *flag.Flag) { delete(defaults, given.Name) })
	for name, value := range defaults {
		require.NoError(t, flag.Set(name, value))
	}

	rapid.Check(t, func(rt *rapid.T) {
		s := newSimulation(perRun{t, rt}, rt)
		rt.Repeat(map[string]func(*rapid.T){
			"publish": s.publish, "publish more": s.publish, "cancel": s.cancel, "prepare": s.prepare, "finish": s.finish,
			"take": s.take, "take more": s.take, "settle": s.settle, "settle more": s.settle, "wait": s.wait,
			"purge": s.purge, "seek": s.seek, "redrive": s.redrive, "change the window": s.changeWindow, "": s.check,
		})
		s.deleteAll(rt)
	})
}

// perRun closes a machine at the end of one sequence.
type perRun struct {
	testing.TB
	run *rapid.T
}

func (p perRun) Cleanup(fn func()) { p.run.Cleanup(fn) }

// tick is the unit of all times here, in milliseconds.
const tick = 100

// sighting is a unique id that the topic has stored.
type sighting struct {
	name       string
	id         ID
	time, gone uint64 // gone: its row is deleted by then
}

type simulation struct {
	*meter.Machine
	topic  TopicSpec
	queues []*modelQueue
	step   uint64 // of the lease clock

	seen     []sighting
	kept     map[ID]sample
	delayed  map[ID]*modelMessage
	prepared map[ID]sample
	aliases  map[ID]ID
	returned []ID // by publishes
	offered  []ID // by prepares
	receipts map[string][]Receipt
}

func oneOf[T any](t *rapid.T, label string, values ...T) T {
	return rapid.SampledFrom(values).Draw(t, label)
}

// recent draws one of the last values.
func recent[T any](t *rapid.T, label string, values []T) T {
	if len(values) == 0 {
		t.Skip("no " + label + " yet")
	}
	return values[len(values)-1-rapid.IntRange(0, min(len(values)-1, 7)).Draw(t, label)]
}

func newSimulation(tb testing.TB, t *rapid.T) *simulation {
	s := &simulation{
		Machine: meter.Open(tb, register), topic: TopicSpec{DedupeWindow: 10 * tick, KeepMessages: oneOf[uint64](t, "keep", 0, 10_000)},
		kept: map[ID]sample{}, delayed: map[ID]*modelMessage{}, prepared: map[ID]sample{}, aliases: map[ID]ID{}, receipts: map[string][]Receipt{},
	}
	s.Upgrade()
	s.Apply(KindSetTopic, record.Encode(&SetTopic{Name: "t", Spec: s.topic}))

	for _, name := range []string{"a", "b"} {
		spec := QueueSpec{
			MaxMessages: oneOf[uint64](t, "max messages", 8, 3, 0), MaxBytes: oneOf[uint64](t, "max bytes", 1<<20, 9000, 400), DropOldest: oneOf(t, "drop oldest", false, true),
			TTL: oneOf[uint64](t, "ttl", 0, 6*tick), HeldFor: oneOf[uint64](t, "ack wait", 2*tick, 6*tick), MaxDeliveries: oneOf[uint64](t, "deliveries", 2, 1, 5),
			DropDead: oneOf(t, "drop dead", false, false, false, true),
			QueueOptions: QueueOptions{
				DeadMaxMessages: oneOf[uint64](t, "max dead", 0, 2), DeadMaxBytes: oneOf[uint64](t, "max dead bytes", 0, 300), DeadRetention: oneOf[uint64](t, "retention", 0, 8*tick, Forever),
			},
		}
		s.Apply(KindSetQueueV2, record.Encode(&SetQueueV2{SetQueue{Name: name, Spec: spec}}))
		s.Apply(KindBind, record.Encode(&Binding{Topic: "t", Queue: name}))
		s.queues = append(s.queues, &modelQueue{
			QueueSpec: spec, name: name, now: &s.Now,
			messages: map[ID]*modelMessage{}, dead: map[ID]modelLetter{}, prepared: s.prepared, lateAcks: map[ID]uint64{},
		})
	}
	return s
}

// expect applies a command that succeeds, or is rejected with a code.
func expect[R any, P record.Pointer[R]](t *rapid.T, s *simulation, kind command.Kind, payload []byte, code errs.Code) (result R) {
	res, _ := s.Try(kind, payload)
	if code != "" {
		require.Equal(t, code, errs.CodeOf(res.Err))
		return result
	}

	require.NoError(t, res.Err)
	result, err := record.Decode[R, P](res.Data)
	require.NoError(t, err)
	return result
}

func (s *simulation) queue(t *rapid.T) *modelQueue {
	return s.queues[rapid.IntRange(0, 1).Draw(t, "queue")]
}

// nextRevision is that of the next command that changes something.
func (s *simulation) nextRevision() uint64 {
	view := s.View()
	defer view.Release()
	return view.Revision() + 1
}

func drawBatch(t *rapid.T) (batch []sample, encoded [][]byte) {
	for range rapid.IntRange(1, 3).Draw(t, "messages") {
		m := sample{name: oneOf(t, "id", "", "", "x", "y", "z"), priority: oneOf[uint8](t, "priority", 0, 0, 5), ttl: oneOf[uint64](t, "ttl", 0, 0, 3*tick)}
		m.bytes = EncodeMessage(&Message{UniqueID: m.name, Priority: m.priority, TTL: m.ttl, Data: make([]byte, oneOf(t, "size", 10, 10, 120, 120, maxInlineBytes))})
		batch, encoded = append(batch, m), append(encoded, m.bytes)
	}
	return batch, encoded
}

// deduplicate assigns IDs to the messages of the next command and separates the duplicates. known lists
// further messages that count as the original for their name. A message without bytes is an alias of its
// ID.
func (s *simulation) deduplicate(batch, known []sample) (fresh []sample, want Published) {
	want.Revision = s.nextRevision()
	for i, m := range batch {
		same := func(other sample) bool { return m.name != "" && other.name == m.name }
		seen := slices.IndexFunc(s.seen, func(n sighting) bool { return n.name == m.name && n.time+s.topic.DedupeWindow > s.Now })
		earlier := slices.Concat(known, fresh)

		switch first := slices.IndexFunc(earlier, same); {
		case m.bytes == nil:
			want.Duplicates = append(want.Duplicates, Duplicate{uint64(i), m.id})
		case seen >= 0:
			want.Duplicates = append(want.Duplicates, Duplicate{uint64(i), s.seen[seen].id})
		case first >= 0:
			want.Duplicates = append(want.Duplicates, Duplicate{uint64(i), earlier[first].id})
		default:
			m.id = ID{want.Revision, uint32(i)}
			fresh = append(fresh, m)
		}
	}
	return fresh, want
}

// send publishes or prepares a batch, and returns its new messages and its result if it is accepted.
func (s *simulation) send(t *rapid.T, kind command.Kind, delay uint64, known []sample) (fresh []sample, result Published) {
	batch, encoded := drawBatch(t)
	fresh, want := s.deduplicate(batch, known)
	payload := (&Publish{Topic: "t", After: delay, Messages: encoded}).Encode()
	if slices.ContainsFunc(s.queues, func(q *modelQueue) bool { return !q.accepts(kind == KindPrepare, fresh...) }) {
		return nil, expect[Published](t, s, kind, payload, errs.QuotaExceeded)
	}

	require.Equal(t, want, expect[Published](t, s, kind, payload, ""))
	return fresh, want
}

func (s *simulation) store(fresh []sample, delay uint64) {
	for _, m := range fresh {
		if m.name != "" {
			s.seen = append(s.seen, sighting{m.name, m.id, s.Now, s.Now + 2*s.topic.DedupeWindow})
		}
		s.returned = append(s.returned, m.id)

		var due uint64
		if delay > 0 {
			due = s.Now + delay
			s.delayed[m.id] = &modelMessage{sample: m, due: due}
		} else {
			s.kept[m.id] = m
		}
		for _, q := range s.queues {
			q.add(m, due)
			q.totals.Published++
		}
	}

	for _, q := range s.queues {
		q.evict()
	}
	maps.DeleteFunc(s.delayed, func(id ID, _ *modelMessage) bool {
		return !s.topic.Keeps() && s.queues[0].messages[id] == nil && s.queues[1].messages[id] == nil
	})
}

func (s *simulation) publish(t *rapid.T) {
	delay := oneOf[uint64](t, "delay", 0, 0, 2*tick, 15*tick)
	fresh, _ := s.send(t, KindPublish, delay, nil)
	s.store(fresh, delay)
}

func (s *simulation) cancel(t *rapid.T) {
	id := recent(t, "message", s.returned)
	moved := expect[BatchResult](t, s, KindCancel, record.Encode(&Cancel{Topic: "t", IDs: []ID{id}}), "")
	require.Equal(t, s.delayed[id] != nil, moved.Count == 1)
	if moved.Count == 0 {
		return
	}

	delete(s.delayed, id)
	delete(s.aliases, id)
	s.seen = slices.DeleteFunc(s.seen, func(n sighting) bool { return n.id == id })
	for _, q := range s.queues {
		if m := q.messages[id]; m != nil {
			q.drop(m)
		}
	}
}

func (s *simulation) prepare(t *rapid.T) {
	fresh, result := s.send(t, KindPrepare, 0, slices.Collect(maps.Values(s.prepared)))
	for _, m := range fresh {
		s.prepared[m.id], s.offered = m, append(s.offered, m.id)
	}
	for _, repeat := range result.Duplicates {
		s.aliases[repeat.Original], s.offered = repeat.Original, append(s.offered, repeat.Original)
	}
}

func (s *simulation) finish(t *rapid.T) {
	ids, _ := Distinct([]ID{recent(t, "prepared message", s.offered), recent(t, "prepared message", s.offered)})
	commit := oneOf(t, "commit", true, true, false)
	payload := record.Encode(&Finish{Topic: "t", Commit: commit, IDs: ids})

	var batch []sample
	for _, id := range ids {
		m, prepared := s.prepared[id]
		if as, aliased := s.aliases[id]; !prepared && aliased {
			m = sample{id: as}
		} else if !prepared {
			expect[Published](t, s, KindFinish, payload, errs.NotFound)
			return
		}
		batch = append(batch, m)
	}

	// A commit has reserved its capacity, so it is never rejected.
	fresh, want := s.deduplicate(batch, nil)
	got := expect[Published](t, s, KindFinish, payload, "")
	for i, id := range ids {
		_, aliased := s.aliases[id]
		if _, prepared := s.prepared[id]; prepared && aliased {
			s.aliases[id] = ID{want.Revision, uint32(i)}
			if at := slices.IndexFunc(want.Duplicates, func(r Duplicate) bool { return r.Index == uint64(i) }); at >= 0 {
				s.aliases[id] = want.Duplicates[at].Original
			}
			if !commit {
				delete(s.aliases, id)
			}
		}
		delete(s.prepared, id)
	}
	if commit {
		require.Equal(t, want, got)
		s.store(fresh, 0)
	}
}

func (s *simulation) take(t *rapid.T) {
	q, limit := s.queue(t), rapid.IntRange(1, 4).Draw(t, "limit")
	taken := expect[Taken](t, s, KindTake, record.Encode(&Take{Queue: q.name, Workers: []Worker{{MaxMessages: uint64(limit), MaxBytes: 1 << 20}}}), "")
	require.Equal(t, q.take(limit, taken.Token), taken.Slots)
	for _, slot := range taken.Slots {
		s.receipts[q.name] = append(s.receipts[q.name], Receipt{Group: taken.Group, Priority: slot.Priority, ID: slot.ID, Token: taken.Token})
	}
}

func (s *simulation) settle(t *rapid.T) {
	q := s.queue(t)
	receipt := recent(t, "receipt", s.receipts[q.name])
	action, delay := oneOf(t, "action", Ack, Retry, Retry, Reject, Extend, Return), oneOf[uint64](t, "delay", 0, 4*tick)
	if action == Extend {
		delay = tick
	}

	settled := expect[Settled](t, s, KindSettle, record.Encode(&Settle{Action: action, Delay: delay, Receipts: []Receipt{receipt}}), "")
	require.Equal(t, q.settle(receipt, action, delay), len(settled.Rejected) == 0)
}

func (s *simulation) purge(t *rapid.T) {
	q := s.queue(t)
	purged := q.where(func(m *modelMessage) bool { return m.due == 0 && !q.inFlight(m) })
	for _, m := range purged {
		q.drop(m)
	}
	require.Equal(t, BatchResult{Count: uint64(len(purged))}, expect[BatchResult](t, s, KindPurge, record.Encode(&Purge{Queue: q.name}), ""))
}

func (s *simulation) seek(t *rapid.T) {
	if !s.topic.Keeps() {
		t.Skip("the topic keeps nothing")
	}
	q := s.queue(t)
	moved, full := q.replay(s.kept)
	got := expect[SeekResult](t, s, KindSeek, record.Encode(&Seek{Queue: q.name, Topic: "t"}), rejection(moved, full))
	require.Equal(t, BatchResult{moved, full && moved > 0}, BatchResult{got.Count, got.More})
}

func (s *simulation) redrive(t *rapid.T) {
	q, drop := s.queue(t), oneOf(t, "delete", false, false, true)
	moved, full := q.redrive(drop)
	got := expect[BatchResult](t, s, KindRedrive, record.Encode(&Redrive{Queue: q.name, Limit: maxRowsPerCommand, Drop: drop}), rejection(moved, full))
	require.Equal(t, BatchResult{moved, full && moved > 0}, got)
}

// rejection is the code of a command that meets a full queue. After some progress the next one has it.
func rejection(moved uint64, full bool) errs.Code {
	if full && moved == 0 {
		return errs.QuotaExceeded
	}
	return ""
}

func (s *simulation) changeWindow(t *rapid.T) {
	window := oneOf[uint64](t, "window", 3*tick, 10*tick, 25*tick)
	undecided := func(n sighting) bool { return n.time+s.topic.DedupeWindow <= s.Now && n.gone > s.Now }
	if window > s.topic.DedupeWindow && slices.ContainsFunc(s.seen, undecided) {
		t.Skip("a longer window may or may not know the ids that the shorter one has just let go")
	}

	s.seen = slices.DeleteFunc(s.seen, func(n sighting) bool { return n.gone <= s.Now })
	for i := range s.seen {
		s.seen[i].gone = max(s.seen[i].gone, s.Now+window)
	}
	s.topic.DedupeWindow = window
	s.Apply(KindSetTopic, record.Encode(&SetTopic{Name: "t", Spec: s.topic, Change: true}))
}

func (s *simulation) wait(t *rapid.T) {
	for range rapid.IntRange(1, 6).Draw(t, "ticks") {
		s.Now += tick
		s.Apply(leasetable.KindStep, leasetable.EncodeStep(s.step, tick))
		s.step++
		s.check(t)
	}
}

// lead does the duties of the leader's loop.
func (s *simulation) lead(t *rapid.T) {
	for range 100 {
		view := s.View()
		due, anyDue := NextDue(view)
		group, left, anyFinal := NextFinal(view, s.Now)
		leaving := HasPendingCleanup(view)
		view.Release()

		switch {
		case anyDue && due <= s.Now:
			s.Apply(KindCome, record.Encode(&FireTimers{Now: s.Now}))
		case leaving:
			s.Apply(KindTrim, record.Encode(&Named{}))
		case anyFinal && left == 0:
			s.Apply(KindSweep, record.Encode(&Sweep{Group: group}))
		default:
			return
		}
	}
	t.Fatal("the leader's duties do not end")
}

func (s *simulation) check(t *rapid.T) {
	s.lead(t)
	for id, m := range s.delayed {
		if m.due <= s.Now {
			s.kept[id] = m.sample
			delete(s.delayed, id)
		}
	}
	checkFigures(t, s.Machine.Machine)

	view := s.View()
	defer view.Release()
	for _, q := range s.queues {
		q.catchUp()
		group, _ := ReadTopology(view).GetGroup(q.name, DefaultGroup)
		require.Equal(t, q.states(), storedStates(t, view, group.Number), "queue %s", q.name)

		got := ReadCount(view, group.Number)
		got.DeadDue = 0
		require.Equal(t, q.count(), got, "queue %s", q.name)
		require.Equal(t, got.Published, got.Messages+got.Delayed+got.Dead+got.Acked+got.Dropped, "each message is in exactly one state")
		require.True(t, q.within(got.Messages+got.Delayed, got.Bytes) && q.within(got.Prepared, got.PreparedBytes), "the limits hold")
		require.True(t, q.DropOldest || q.within(got.Used()), "the limits hold for all states together")
	}
}

// states returns the IDs in each state.
func (q *modelQueue) states() map[string][]ID {
	states := map[string][]ID{"dead": sortedIDs(q.dead), "prepared": sortedIDs(q.prepared)}
	for _, id := range sortedIDs(q.messages) {
		name := "resting"
		switch m := q.messages[id]; {
		case m.due != 0:
			name = "delayed"
		case q.ready(m):
			name = "ready"
		case q.inFlight(m):
			name = "in flight"
		}
		states[name] = append(states[name], id)
	}
	return states
}

func storedStates(t *rapid.T, view *state.View, group uint64) map[string][]ID {
	states := map[string][]ID{"dead": nil, "prepared": nil}
	add := func(name string, id ID) bool {
		states[name] = append(states[name], id)
		slices.SortFunc(states[name], compareIDs)
		return true
	}

	require.NoError(t, ScanMessages(view, group, nil, func(_ []byte, w QueuedMessage) bool {
		switch {
		case !w.Held:
			return add("ready", w.ID)
		case w.Hold.Requeued:
			return add("resting", w.ID)
		}
		return add("in flight", w.ID)
	}))
	require.NoError(t, ScanDead(view, group, ID{}, func(id ID, _ DeadLetter) bool { return add("dead", id) }))
	require.NoError(t, ScanPrepared(view, ID{}, func(id ID, _ PreparedMessage) bool { return add("prepared", id) }))
	require.NoError(t, ScanDelayed(view, ID{}, func(id ID, _ DelayedMessage) bool {
		_, waits := view.Get(DelayedFor, id.append(groupPrefix(group)))
		return !waits || add("delayed", id)
	}))
	return states
}

// deleteAll checks that no row outlives its topic, its queues and its time.
func (s *simulation) deleteAll(t *rapid.T) {
	s.Apply(KindDeleteTopic, record.Encode(&Named{Name: "t"}))
	for _, q := range s.queues {
		s.Apply(KindDeleteQueue, record.Encode(&Named{Name: q.name}))
	}
	s.lead(t)
	s.Now += PreparedFor
	s.lead(t)

	for _, table := range []state.TableID{Messages, Held, Bodies, Refs, Counts, Due, Delayed, DelayedFor, Prepared, PreparedIDs, Aliases, Dead, DeadOrder, Seen, Logs} {
		require.Zero(t, s.Rows(table), "rows of table %#x", table)
	}
}
