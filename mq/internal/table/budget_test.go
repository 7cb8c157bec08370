package table

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

const (
	large = 1 << 20
	// overshoot is what a command may write beyond its budget: the last message, and its small rows.
	overshoot = large + 64<<10
)

// broker has a topic "t" that is bound to a queue "q" with the groups "0", "1", …
type broker struct {
	*meter.Machine
	t *testing.T
}

func newBroker(t *testing.T, topic topology.TopicSpec, queue topology.QueueSpec, groups int) *broker {
	b := &broker{meter.Open(t, register, queuetable.Messages, queuetable.Held, queuetable.Bodies, queuetable.Refs, queuetable.Counts, queuetable.Due, queuetable.Delayed, queuetable.Prepared, queuetable.Dead), t}
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "t", Spec: topic})
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Spec: queue})
	b.do(topology.KindBind, &topology.Binding{Topic: "t", Queue: "q"})
	for i := range groups {
		b.do(topology.KindSetGroup, &topology.SetGroup{Queue: "q", Name: fmt.Sprint(i)})
	}
	b.drain()
	return b
}

func (b *broker) do(kind command.Kind, payload record.Fields) ([]byte, int) {
	b.t.Helper()
	return b.Apply(kind, record.Encode(payload))
}

func body(size int) []byte {
	return stored.EncodeMessage(&stored.Message{Data: bytes.Repeat([]byte("x"), size)})
}

// send publishes or prepares messages, and returns their IDs.
func (b *broker) send(kind command.Kind, messages, size int, after uint64) (ids []stored.ID) {
	b.t.Helper()
	p := queuetable.Publish{Topic: "t", After: after}
	for range min(messages, 8*large/size) {
		p.Messages = append(p.Messages, body(size))
	}

	for len(ids) < messages {
		data, _ := b.Apply(kind, p.Encode())
		published, err := record.Decode[queuetable.Published](data)
		require.NoError(b.t, err)
		for i := range p.Messages {
			ids = append(ids, stored.ID{Revision: published.Revision, Place: uint32(i)})
		}
	}
	return ids
}

// drain does the leader's work, and returns the most bytes that one command wrote.
func (b *broker) drain() (largest int) {
	b.t.Helper()
	for range 1000 {
		kind, payload := b.duty()
		if payload == nil {
			return largest
		}
		_, written := b.do(kind, payload)
		largest = max(largest, written)
	}
	b.t.Fatal("the leader's work does not end")
	return 0
}

func (b *broker) duty() (command.Kind, record.Fields) {
	view := b.View()
	defer view.Release()
	if due, ok := queuetable.NextDue(view); ok && due <= b.Now {
		return queuetable.KindCome, &queuetable.FireTimers{Now: b.Now}
	}
	if queuetable.HasPendingCleanup(view) {
		return queuetable.KindTrim, &topology.Named{}
	}
	return 0, nil
}

// repeat applies a command until it has done all.
func (b *broker) repeat(kind command.Kind, payload record.Fields) (count uint64, commands, largest int) {
	b.t.Helper()
	for more := true; more; commands++ {
		data, written := b.do(kind, payload)
		moved, err := record.Decode[queuetable.BatchResult](data)
		require.NoError(b.t, err)
		count, more, largest = count+moved.Count, moved.More, max(largest, written)
	}
	return count, commands, largest
}

func (b *broker) take(group string) (receipts []queuetable.Receipt) {
	b.t.Helper()
	data, _ := b.do(queuetable.KindTake, &queuetable.Take{Queue: "q", Group: group, Workers: []queuetable.Worker{{MaxMessages: queuetable.MaxTake, MaxBytes: 1 << 30}}})
	taken, err := record.Decode[queuetable.Taken](data)
	require.NoError(b.t, err)
	for _, s := range taken.Slots {
		receipts = append(receipts, queuetable.Receipt{Group: taken.Group, ID: s.ID, Token: taken.Token})
	}
	return receipts
}

func (b *broker) deadLetters(group string) (messages [][]byte) {
	view := b.View()
	defer view.Release()
	g, _ := topology.Read(view).GetGroup("q", group)
	require.NoError(b.t, queuetable.ScanDead(view, g.Number, stored.ID{}, func(_ stored.ID, d queuetable.DeadLetter) bool {
		messages = append(messages, bytes.Clone(d.Message))
		return true
	}))
	return messages
}

// deleteAll checks that no body outlives its last reference.
func (b *broker) deleteAll() {
	b.t.Helper()
	checkFigures(b.t, b.Machine.Machine)
	b.do(topology.KindDeleteQueue, &topology.Named{Name: "q"})
	b.do(topology.KindDeleteTopic, &topology.Named{Name: "t"})
	b.drain()
	for _, table := range []state.TableID{queuetable.Messages, queuetable.Dead, queuetable.Bodies, queuetable.Refs} {
		require.Zero(b.t, b.Rows(table), "table %#x", table)
	}
}

func TestDeadLettersShareBodies(t *testing.T) {
	const groups = 50
	settle := func(action queuetable.Action) func(*broker, string) int {
		return func(b *broker, group string) int {
			_, written := b.do(queuetable.KindSettle, &queuetable.Settle{Action: action, Receipts: b.take(group)})
			return written
		}
	}

	for name, end := range map[string]func(b *broker, group string) (written int){
		"rejected":      settle(queuetable.Reject),
		"last delivery": settle(queuetable.Retry),
		"expired": func(b *broker, _ string) int {
			b.Now += 10_000
			return b.drain()
		},
		"skipped by a take": func(b *broker, group string) int {
			b.Now += 10_000
			_, written := b.do(queuetable.KindTake, &queuetable.Take{Queue: "q", Group: group, Workers: []queuetable.Worker{{MaxMessages: 1}}})
			return written
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{TTL: 3000, MaxDeliveries: 1}, groups)
			b.Upgrade()
			b.send(queuetable.KindPublish, 2, large, 0)

			for i := range groups {
				require.Less(t, end(b, fmt.Sprint(i)), large)
			}
			require.Equal(t, 2*groups, b.Rows(queuetable.Dead))
			require.Equal(t, [][]byte{body(large), body(large)}, b.deadLetters("7"))

			count, _, written := b.repeat(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Group: "7", Limit: queuetable.MaxRowsPerCommand})
			require.EqualValues(t, 2, count)
			require.Less(t, written, large)
			require.Equal(t, 2, b.Rows(queuetable.Bodies))
			b.deleteAll()
		})
	}
}

func TestRedriveWithAnotherMessageLeavesOtherGroupsAlone(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{KeepMessages: 10}, topology.QueueSpec{}, 2)
	b.Upgrade()
	ids := b.send(queuetable.KindPublish, 1, 5000, 0)
	reject := func(group string) {
		b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.take(group)})
	}
	reject("0")
	reject("1")

	for _, size := range []int{6000, 7000} {
		b.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Group: "0", IDs: ids, Message: body(size)})
		reject("0")
		require.Equal(t, [][]byte{body(size)}, b.deadLetters("0"))
	}
	require.Equal(t, [][]byte{body(5000)}, b.deadLetters("1"))

	// A replay brings the original, whose dead letter replaces the changed one.
	b.do(queuetable.KindSeek, &queuetable.Seek{Queue: "q", Group: "0", Topic: "t"})
	reject("0")
	require.Equal(t, [][]byte{body(5000)}, b.deadLetters("0"))
	require.Equal(t, 1, b.Rows(queuetable.Bodies))
	b.deleteAll()
}

func TestLargeMessagesContinueInTheNextCommand(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 1)
	b.Upgrade()
	b.send(queuetable.KindPublish, 24, large, 1000)
	prepared := b.send(queuetable.KindPrepare, 40, large, 0)

	b.Now += queuetable.AskAfter
	require.Less(t, b.drain(), state.CommandBudget+overshoot)
	require.Equal(t, 24, b.Rows(queuetable.Messages))

	commit := queuetable.Finish{Topic: "t", Commit: true, IDs: prepared}
	result, written := b.Try(queuetable.KindFinish, record.Encode(&commit))
	require.Equal(t, errs.TooLarge, errs.CodeOf(result.Err))
	require.Zero(t, written)

	view := b.View()
	parts := queuetable.SplitCommit(view, &commit)
	view.Release()
	for _, commit.IDs = range parts {
		_, written := b.do(queuetable.KindFinish, &commit)
		require.Less(t, written, state.CommandBudget+overshoot)
	}

	count, commands, _ := b.repeat(queuetable.KindPurge, &queuetable.Purge{Queue: "q", Group: "0"})
	require.EqualValues(t, 64, count)
	require.GreaterOrEqual(t, commands, 8)
	b.deleteAll()
}

// Cluster version 1 stores large messages in the rows of a group.
func TestRowsOfVersion1StayWithinBudgets(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{TTL: 60_000}, 1)
	for range 9 {
		b.send(queuetable.KindPublish, 8, large, 1000)
		b.Now += 1000
		b.drain()
	}
	receipts := b.take("0")
	b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: receipts[:4]})
	b.Upgrade()

	result, _ := b.Try(queuetable.KindSettle, record.Encode(&queuetable.Settle{Action: queuetable.Reject, Receipts: receipts[4:]}))
	require.Equal(t, errs.TooLarge, errs.CodeOf(result.Err))
	b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Return, Receipts: receipts[4:]})

	b.Now += 120_000
	require.Less(t, b.drain(), state.CommandBudget+overshoot)
	require.Equal(t, 72, b.Rows(queuetable.Dead))

	count, _, written := b.repeat(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Group: "0", Limit: queuetable.MaxRowsPerCommand})
	require.EqualValues(t, 72, count)
	require.Less(t, written, state.CommandBudget+overshoot)
	b.deleteAll()
}

func TestEvictionContinuesInTheLeadersLoop(t *testing.T) {
	const groups = 20
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, groups)
	b.Upgrade()
	for range 3 {
		b.send(queuetable.KindPublish, queuetable.MaxTargets/groups, 1, 0)
	}
	before := b.Rows(queuetable.Messages)

	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Change: true, Spec: topology.QueueSpec{MaxMessages: 1, DropOldest: true}})
	b.send(queuetable.KindPublish, 1, 1, 0)
	require.Equal(t, before+groups-queuetable.MaxEvicted, b.Rows(queuetable.Messages))

	b.drain()
	require.Equal(t, groups, b.Rows(queuetable.Messages))
	b.deleteAll()
}
