package table

import (
	"flag"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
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
			"take": s.take, "take more": s.take, "settle": s.settle, "settle more": s.settle, "ack late": s.ackLate, "wait": s.wait,
			"purge": s.purge, "seek": s.seek, "redrive": s.redrive, "settle by ID": s.settleByID,
			"change the window": s.changeWindow, "": s.check,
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
	id         stored.ID
	time, gone uint64 // gone: its row is deleted by then
}

type simulation struct {
	*meter.Machine
	topic  topology.TopicSpec
	queues []*modelQueue
	step   uint64 // of the lease clock

	seen     []sighting
	kept     map[stored.ID]sample
	delayed  map[stored.ID]*modelMessage
	prepared map[stored.ID]sample
	aliases  map[stored.ID]stored.ID
	returned []stored.ID // by publishes
	offered  []stored.ID // by prepares
	receipts map[string][]queuetable.Receipt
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
		Machine: meter.Open(tb, register), topic: topology.TopicSpec{DedupeWindow: 10 * tick, KeepMessages: oneOf[uint64](t, "keep", 0, 10_000)},
		kept: map[stored.ID]sample{}, delayed: map[stored.ID]*modelMessage{}, prepared: map[stored.ID]sample{}, aliases: map[stored.ID]stored.ID{}, receipts: map[string][]queuetable.Receipt{},
	}
	s.Upgrade()
	s.Apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "t", Spec: s.topic}))

	for _, name := range []string{"a", "b"} {
		spec := topology.QueueSpec{
			MaxMessages: oneOf[uint64](t, "max messages", 8, 3, 0), MaxBytes: oneOf[uint64](t, "max bytes", 1<<20, 9000, 400), DropOldest: oneOf(t, "drop oldest", false, true),
			TTL: oneOf[uint64](t, "ttl", 0, 6*tick), HeldFor: oneOf[uint64](t, "ack wait", 2*tick, 6*tick), MaxDeliveries: oneOf[uint64](t, "deliveries", 2, 1, 5),
			DropDead: oneOf(t, "drop dead", false, false, false, true),
			QueueOptions: topology.QueueOptions{
				DeadMaxMessages: oneOf[uint64](t, "max dead", 0, 2), DeadMaxBytes: oneOf[uint64](t, "max dead bytes", 0, 300), DeadRetention: oneOf[uint64](t, "retention", 0, 8*tick, queuetable.Forever),
			},
		}
		s.Apply(topology.KindSetQueueV2, record.Encode(&topology.SetQueueV2{SetQueue: topology.SetQueue{Name: name, Spec: spec}}))
		s.Apply(topology.KindBind, record.Encode(&topology.Binding{Topic: "t", Queue: name}))
		s.queues = append(s.queues, &modelQueue{
			QueueSpec: spec, name: name, now: &s.Now,
			messages: map[stored.ID]*modelMessage{}, dead: map[stored.ID]modelLetter{}, prepared: s.prepared, lateAcks: map[stored.ID]uint64{},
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
		m.bytes = stored.EncodeMessage(&stored.Message{UniqueID: m.name, Priority: m.priority, TTL: m.ttl, Data: make([]byte, oneOf(t, "size", 10, 10, 120, 120, queuetable.MaxInlineBytes))})
		batch, encoded = append(batch, m), append(encoded, m.bytes)
	}
	return batch, encoded
}

// deduplicate assigns IDs to the messages of the next command and separates the duplicates. known lists
// further messages that count as the original for their name. A message without bytes is an alias of its
// ID.
func (s *simulation) deduplicate(batch, known []sample) (fresh []sample, want queuetable.Published) {
	want.Revision = s.nextRevision()
	for i, m := range batch {
		same := func(other sample) bool { return m.name != "" && other.name == m.name }
		seen := slices.IndexFunc(s.seen, func(n sighting) bool { return n.name == m.name && n.time+s.topic.DedupeWindow > s.Now })
		earlier := slices.Concat(known, fresh)

		switch first := slices.IndexFunc(earlier, same); {
		case m.bytes == nil:
			want.Duplicates = append(want.Duplicates, queuetable.Duplicate{Index: uint64(i), Original: m.id})
		case seen >= 0:
			want.Duplicates = append(want.Duplicates, queuetable.Duplicate{Index: uint64(i), Original: s.seen[seen].id})
		case first >= 0:
			want.Duplicates = append(want.Duplicates, queuetable.Duplicate{Index: uint64(i), Original: earlier[first].id})
		default:
			m.id = stored.ID{Revision: want.Revision, Place: uint32(i)}
			fresh = append(fresh, m)
		}
	}
	return fresh, want
}

// send publishes or prepares a batch, and returns its new messages and its result if it is accepted.
func (s *simulation) send(t *rapid.T, kind command.Kind, delay uint64, known []sample) (fresh []sample, result queuetable.Published) {
	batch, encoded := drawBatch(t)
	fresh, want := s.deduplicate(batch, known)
	payload := (&queuetable.Publish{Topic: "t", After: delay, Messages: encoded}).Encode()
	if slices.ContainsFunc(s.queues, func(q *modelQueue) bool { return !q.accepts(kind == queuetable.KindPrepare, fresh...) }) {
		return nil, expect[queuetable.Published](t, s, kind, payload, errs.QuotaExceeded)
	}

	require.Equal(t, want, expect[queuetable.Published](t, s, kind, payload, ""))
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
	maps.DeleteFunc(s.delayed, func(id stored.ID, _ *modelMessage) bool {
		return !s.topic.Keeps() && s.queues[0].messages[id] == nil && s.queues[1].messages[id] == nil
	})
}

func (s *simulation) publish(t *rapid.T) {
	delay := oneOf[uint64](t, "delay", 0, 0, 2*tick, 15*tick)
	fresh, _ := s.send(t, queuetable.KindPublish, delay, nil)
	s.store(fresh, delay)
}

func (s *simulation) cancel(t *rapid.T) {
	id := recent(t, "message", s.returned)
	moved := expect[queuetable.BatchResult](t, s, queuetable.KindCancel, record.Encode(&queuetable.Cancel{Topic: "t", IDs: []stored.ID{id}}), "")
	require.Equal(t, s.delayed[id] != nil, moved.Count == 1)
	if moved.Count == 0 {
		return
	}

	delete(s.delayed, id)
	delete(s.aliases, id)
	s.seen = slices.DeleteFunc(s.seen, func(n sighting) bool { return n.id == id })
	for _, q := range s.queues {
		if m := q.messages[id]; m != nil && m.due != 0 {
			q.drop(m)
		}
	}
}

func (s *simulation) prepare(t *rapid.T) {
	fresh, result := s.send(t, queuetable.KindPrepare, 0, slices.Collect(maps.Values(s.prepared)))
	for _, m := range fresh {
		s.prepared[m.id], s.offered = m, append(s.offered, m.id)
	}
	for _, repeat := range result.Duplicates {
		s.aliases[repeat.Original], s.offered = repeat.Original, append(s.offered, repeat.Original)
	}
}

func (s *simulation) finish(t *rapid.T) {
	ids, _ := queuetable.Distinct([]stored.ID{recent(t, "prepared message", s.offered), recent(t, "prepared message", s.offered)})
	commit := oneOf(t, "commit", true, true, false)
	payload := record.Encode(&queuetable.Finish{Topic: "t", Commit: commit, IDs: ids})

	var batch []sample
	for _, id := range ids {
		m, prepared := s.prepared[id]
		if as, aliased := s.aliases[id]; !prepared && aliased {
			m = sample{id: as}
		} else if !prepared {
			expect[queuetable.Published](t, s, queuetable.KindFinish, payload, errs.NotFound)
			return
		}
		batch = append(batch, m)
	}

	// A commit has reserved its capacity, so it is never rejected.
	fresh, want := s.deduplicate(batch, nil)
	got := expect[queuetable.Published](t, s, queuetable.KindFinish, payload, "")
	for i, id := range ids {
		_, aliased := s.aliases[id]
		if _, prepared := s.prepared[id]; prepared && aliased {
			s.aliases[id] = stored.ID{Revision: want.Revision, Place: uint32(i)}
			if at := slices.IndexFunc(want.Duplicates, func(r queuetable.Duplicate) bool { return r.Index == uint64(i) }); at >= 0 {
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
	taken := expect[queuetable.Taken](t, s, queuetable.KindTake, record.Encode(&queuetable.Take{Queue: q.name, Workers: []queuetable.Worker{{MaxMessages: uint64(limit), MaxBytes: 1 << 20}}}), "")
	require.Equal(t, q.take(limit, taken.Token), taken.Slots)
	for _, slot := range taken.Slots {
		s.receipts[q.name] = append(s.receipts[q.name], queuetable.Receipt{Group: taken.Group, Priority: slot.Priority, ID: slot.ID, Token: taken.Token})
	}
}

func (s *simulation) settle(t *rapid.T) {
	q := s.queue(t)
	receipt := recent(t, "receipt", s.receipts[q.name])
	action, delay := oneOf(t, "action", queuetable.Ack, queuetable.Retry, queuetable.Retry, queuetable.Reject, queuetable.Extend, queuetable.Return), oneOf[uint64](t, "delay", 0, 4*tick)
	if action == queuetable.Extend {
		delay = tick
	}

	settle := queuetable.Settle{Action: action, Delay: delay, Receipts: []queuetable.Receipt{receipt}}
	if action == queuetable.Retry || action == queuetable.Reject {
		settle.Stack = oneOf(t, "stack", "", "f (a.py:1)", "handle (billing/refunds.py:120)")
	}

	settled := expect[queuetable.Settled](t, s, queuetable.KindSettle, record.Encode(&settle), "")
	require.Equal(t, q.settle(receipt, action, delay, settle.Stack), len(settled.Rejected) == 0)
}

func (s *simulation) ackLate(t *rapid.T) {
	q := s.queue(t)
	receipt := recent(t, "receipt", s.receipts[q.name])
	settle := queuetable.Settle{Action: queuetable.Ack, Late: true, Receipts: []queuetable.Receipt{receipt}}

	settled := expect[queuetable.Settled](t, s, queuetable.KindSettle, record.Encode(&settle), "")
	require.Equal(t, q.ackLate(receipt), len(settled.Rejected) == 0)
}

func (s *simulation) purge(t *rapid.T) {
	q := s.queue(t)
	purged := q.where(func(m *modelMessage) bool { return m.due == 0 && !q.inFlight(m) })
	for _, m := range purged {
		q.drop(m)
	}
	require.Equal(t, queuetable.BatchResult{Count: uint64(len(purged))}, expect[queuetable.BatchResult](t, s, queuetable.KindPurge, record.Encode(&queuetable.Purge{Queue: q.name}), ""))
}

func (s *simulation) seek(t *rapid.T) {
	if !s.topic.Keeps() {
		t.Skip("the topic keeps nothing")
	}
	q := s.queue(t)
	moved, full := q.replay(s.kept)
	got := expect[queuetable.SeekResult](t, s, queuetable.KindSeek, record.Encode(&queuetable.Seek{Queue: q.name, Topic: "t"}), rejection(moved, full))
	require.Equal(t, queuetable.BatchResult{Count: moved, More: full && moved > 0}, queuetable.BatchResult{Count: got.Count, More: got.More})
}

func (s *simulation) redrive(t *rapid.T) {
	q, drop := s.queue(t), oneOf(t, "delete", false, false, true)
	moved, full := q.redrive(drop)
	got := expect[queuetable.BatchResult](t, s, queuetable.KindRedrive, record.Encode(&queuetable.Redrive{Queue: q.name, Limit: queuetable.MaxRowsPerCommand, Drop: drop}), rejection(moved, full))
	require.Equal(t, queuetable.BatchResult{Count: moved, More: full && moved > 0}, got)
}

func (s *simulation) settleByID(t *rapid.T) {
	q, id, reject := s.queue(t), recent(t, "message", s.returned), rapid.Bool().Draw(t, "reject")
	want := q.retryByID
	if reject {
		want = q.rejectByID
	}

	payload := record.Encode(&queuetable.SettleByID{Queue: q.name, Reject: reject, IDs: []stored.ID{id}})
	require.Equal(t, queuetable.IDOutcomes{want(id)}, expect[queuetable.IDOutcomes](t, s, queuetable.KindSettleByID, payload, ""))

	waits := func(q *modelQueue) bool { return q.messages[id] != nil && q.messages[id].due != 0 }
	if s.topic.KeepMessages == 0 && !slices.ContainsFunc(s.queues, waits) {
		delete(s.delayed, id)
	}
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
	s.Apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "t", Spec: s.topic, Change: true}))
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
		due, anyDue := queuetable.NextDue(view)
		group, left, anyFinal := queuetable.NextFinal(view, s.Now)
		leaving := queuetable.HasPendingCleanup(view)
		view.Release()

		switch {
		case anyDue && due <= s.Now:
			s.Apply(queuetable.KindCome, record.Encode(&queuetable.FireTimers{Now: s.Now}))
		case leaving:
			s.Apply(queuetable.KindTrim, record.Encode(&topology.Named{}))
		case anyFinal && left == 0:
			s.Apply(queuetable.KindSweep, record.Encode(&queuetable.Sweep{Group: group}))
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
		group, _ := topology.Read(view).GetGroup(q.name, topology.DefaultGroup)
		require.Equal(t, q.states(), storedStates(t, view, group.Number), "queue %s", q.name)

		got := queuetable.ReadCount(view, group.Number)
		var explained uint64
		for _, dropped := range got.Drops.ByReason {
			explained += dropped
		}
		require.Equal(t, got.Dropped, explained, "each drop has one reason")

		got.DeadDue = 0
		got.Drops = queuetable.Drops{}
		require.Equal(t, q.count(), got, "queue %s", q.name)
		require.Equal(t, got.Published, got.Messages+got.Delayed+got.Dead+got.Acked+got.Dropped, "each message is in exactly one state")
		require.True(t, q.within(got.Messages+got.Delayed, got.Bytes) && q.within(got.Prepared, got.PreparedBytes), "the limits hold")
		require.True(t, q.DropOldest || q.within(got.Used()), "the limits hold for all states together")
	}
}

// states returns the IDs in each state.
func (q *modelQueue) states() map[string][]stored.ID {
	states := map[string][]stored.ID{"dead": sortedIDs(q.dead), "prepared": sortedIDs(q.prepared)}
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

func storedStates(t *rapid.T, view *state.View, group uint64) map[string][]stored.ID {
	states := map[string][]stored.ID{"dead": nil, "prepared": nil}
	add := func(name string, id stored.ID) bool {
		states[name] = append(states[name], id)
		slices.SortFunc(states[name], compareIDs)
		return true
	}

	names := map[queuetable.MessageState]string{queuetable.Ready: "ready", queuetable.Retrying: "resting", queuetable.Running: "in flight"}
	statuses, err := queuetable.NewStatusReader(view, group)
	require.NoError(t, err)
	require.NoError(t, queuetable.ScanMessages(view, group, nil, func(_ []byte, w queuetable.QueuedMessage) bool {
		return add(names[statuses.StatusOf(&w).State], w.ID)
	}))
	require.NoError(t, queuetable.ScanDead(view, group, stored.ID{}, func(id stored.ID, _ queuetable.DeadLetter) bool { return add("dead", id) }))
	require.NoError(t, queuetable.ScanPrepared(view, stored.ID{}, func(id stored.ID, _ queuetable.PreparedMessage) bool { return add("prepared", id) }))
	require.NoError(t, queuetable.ScanDelayed(view, stored.ID{}, func(id stored.ID, _ queuetable.DelayedMessage) bool {
		_, waits := view.Get(queuetable.DelayedFor, id.Append(stored.GroupPrefix(group)))
		return !waits || add("delayed", id)
	}))
	return states
}

// deleteAll checks that no row outlives its topic, its queues and its time.
func (s *simulation) deleteAll(t *rapid.T) {
	s.Apply(topology.KindDeleteTopic, record.Encode(&topology.Named{Name: "t"}))
	for _, q := range s.queues {
		s.Apply(topology.KindDeleteQueue, record.Encode(&topology.Named{Name: q.name}))
	}
	s.lead(t)
	s.Now += queuetable.PreparedFor
	s.lead(t)

	for _, table := range []state.TableID{queuetable.Messages, queuetable.Held, queuetable.Bodies, queuetable.Refs, queuetable.Counts, queuetable.Due, queuetable.Delayed, queuetable.DelayedFor, queuetable.Prepared, queuetable.PreparedIDs, queuetable.Aliases, queuetable.Dead, queuetable.DeadExpendable, queuetable.DeadOrder, queuetable.Seen, queuetable.Logs} {
		require.Zero(t, s.Rows(table), "rows of table %#x", table)
	}
}
