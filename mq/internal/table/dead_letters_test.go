package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// deadBroker is a broker with the group "0", at the last cluster version without a budget for dead letters.
type deadBroker struct{ *broker }

// kindPut writes a row of a table. A million real dead letters would take too long.
const kindPut command.Kind = 0x50ff

func newDeadBroker(t *testing.T, queue topology.QueueSpec) deadBroker {
	b := &broker{meter.Open(t, func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindPut, "put", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
			r := record.NewReader(cmd.Payload)
			tx.Put(state.TableID(r.Uint()), r.Bytes(), r.Bytes())
			return nil, nil
		})
	}), t}
	b.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.KeptDeadLetters-1).Payload)
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "t"})
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Spec: queue})
	b.do(topology.KindBind, &topology.Binding{Topic: "t", Queue: "q"})
	b.do(topology.KindSetGroup, &topology.SetGroup{Queue: "q", Name: "0"})
	b.drain()
	return deadBroker{b}
}

func (b deadBroker) put(table state.TableID, key, row []byte) {
	b.Apply(kindPut, record.AppendBytes(record.AppendBytes(record.AppendUints(nil, uint64(table)), key), row))
}

func (b deadBroker) definitions() (topology.Queue, topology.Group) {
	view := b.View()
	defer view.Release()
	queue, _ := topology.Read(view).GetQueue("q")
	group, _ := topology.Read(view).GetGroup("q", "0")
	return queue, group
}

// pretendDead sets the counters of a group that has only dead letters.
func (b deadBroker) pretendDead(letters, bytes uint64) {
	_, group := b.definitions()
	row := record.AppendUints(nil, 0, 0, 0, 0, letters, letters, 0, 0, 0, 0)
	b.put(queuetable.Counts, stored.GroupPrefix(group.Number), record.AppendUints(row, 0, 0, 0, letters, bytes, 0, 0))
}

func (b deadBroker) fail(messages int, reason string) {
	for range messages {
		b.send(queuetable.KindPublish, 1, 10, 0)
		b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Reason: reason, Receipts: b.take("0")})
	}
}

// expire needs a TTL of 1 s.
func (b deadBroker) expire(messages int) {
	b.send(queuetable.KindPublish, messages, 10, 0)
	b.wait(2000)
}

func (b deadBroker) wait(ms uint64) {
	b.Now += ms
	b.drain()
}

func (b deadBroker) tryPublish() error {
	result, _ := b.Try(queuetable.KindPublish, (&queuetable.Publish{Topic: "t", Messages: [][]byte{body(10)}}).Encode())
	return result.Err
}

func (b deadBroker) update(spec topology.QueueSpec) {
	b.do(topology.KindSetQueueV2, &topology.SetQueueV2{SetQueue: topology.SetQueue{Name: "q", Change: true, Spec: spec}})
	b.drain()
}

func TestDefaultLimitsDropOnlyExpiredMessages(t *testing.T) {
	b := newDeadBroker(t, topology.QueueSpec{MaxMessages: 2, TTL: 1000})
	b.Upgrade()
	b.fail(4, "no address")
	b.fail(1, "expired") // a consumer's word, such as for a credit card
	for range 3 {
		b.expire(2)
	}
	require.Len(t, b.deadLetters("0"), 5+2)

	b.wait(2 * queuetable.DefaultDeadRetention)
	require.Len(t, b.deadLetters("0"), 5)

	b.update(topology.QueueSpec{QueueOptions: topology.QueueOptions{DeadMaxMessages: 3}})
	require.Len(t, b.deadLetters("0"), 3)
	b.deleteAll()
}

func TestDeadLettersOfAJetStreamConsumerAreTrimmed(t *testing.T) {
	b := newDeadBroker(t, topology.QueueSpec{MaxMessages: 2})
	b.Upgrade()
	_, group := b.definitions()
	group.Consumer = &topology.Consumer{Stream: "t", Name: "0"}
	b.put(topology.Groups, topology.GroupKey("q", "0"), record.Encode(&group))

	b.fail(3, "")
	require.Len(t, b.deadLetters("0"), 2)
	b.wait(queuetable.DefaultDeadRetention)
	require.Empty(t, b.deadLetters("0"))
}

func TestUpgradeKeepsFailedMessagesAndTrimsExpiredOnes(t *testing.T) {
	b := newDeadBroker(t, topology.QueueSpec{TTL: 1000})
	b.fail(1, "no address")
	b.fail(1, "expired")
	b.expire(queuetable.MaxRowsPerCommand)
	b.expire(5)

	b.Upgrade()
	b.drain()
	require.EqualValues(t, queuetable.MaxRowsPerCommand+5, b.count("0").Expendable)
	queue, _ := b.definitions()
	require.Zero(t, queue.QueueOptions, "a queue below half of its budget gets no limits")

	b.wait(queuetable.DefaultDeadRetention)
	require.Len(t, b.deadLetters("0"), 2)
	b.deleteAll()
}

func TestBudgetOfDeadLettersRejectsPublishes(t *testing.T) {
	size := uint64(len(body(10)))
	cases := map[string]struct {
		letters, bytes uint64
		limit          topology.QueueOptions
	}{
		"dead_max_messages": {queuetable.DefaultDeadMessages - 1, 0, topology.QueueOptions{DeadMaxMessages: 2 * queuetable.DefaultDeadMessages}},
		"dead_max_bytes":    {1, queuetable.DefaultDeadBytes - size, topology.QueueOptions{DeadMaxBytes: 2 * queuetable.DefaultDeadBytes}},
	}
	for field, c := range cases {
		t.Run(field, func(t *testing.T) {
			b := newDeadBroker(t, topology.QueueSpec{})
			b.Upgrade()
			b.pretendDead(c.letters, c.bytes)
			b.fail(1, "")
			err := b.tryPublish()
			require.Equal(t, errs.QuotaExceeded, errs.CodeOf(err))
			require.ErrorContains(t, err, "redrive or delete them, or set "+field)

			b.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Group: "0", Limit: 1})
			require.NoError(t, b.tryPublish(), "after a redrive")

			b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.take("0")})
			require.Len(t, b.deadLetters("0"), 2, "accepted messages may exceed the budget")
			require.Error(t, b.tryPublish())

			b.update(topology.QueueSpec{QueueOptions: c.limit})
			require.NoError(t, b.tryPublish(), "with a limit in place of the budget")
		})
	}
}

func TestDropOldestQueueHasNoBudgetOfDeadLetters(t *testing.T) {
	b := newDeadBroker(t, topology.QueueSpec{DropOldest: true})
	b.pretendDead(queuetable.DefaultDeadMessages, 0)
	b.Upgrade()

	require.NoError(t, b.tryPublish())
	queue, _ := b.definitions()
	require.Zero(t, queue.QueueOptions)
}

func TestUpgradePinsTheLimitsOfAQueuePastHalf(t *testing.T) {
	spec := topology.QueueSpec{MaxBytes: 1 << 30}
	b := newDeadBroker(t, spec)
	b.pretendDead(queuetable.DefaultDeadMessages, 0)
	b.Upgrade()
	require.NoError(t, b.tryPublish())

	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Spec: spec}) // a program starts, and creates its queue
	queue, _ := b.definitions()
	pinned := topology.QueueOptions{DeadMaxMessages: queuetable.DefaultDeadMessages, DeadMaxBytes: 1 << 30, DeadRetention: queuetable.DefaultDeadRetention}
	require.Equal(t, pinned, queue.QueueOptions)

	b.update(topology.QueueSpec{Description: "changed", QueueOptions: pinned})
	queue, _ = b.definitions()
	require.True(t, queue.PinnedDeadLimits, "after a change of another setting")

	b.update(spec)
	queue, _ = b.definitions()
	require.False(t, queue.PinnedDeadLimits, "after the limits were removed")
	require.Equal(t, errs.QuotaExceeded, errs.CodeOf(b.tryPublish()))
}
