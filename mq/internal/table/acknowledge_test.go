package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
)

// slowConsumer has a queue "q" with one message, which its topic retains.
type slowConsumer struct {
	*broker
	step uint64
}

func newSlowConsumer(t *testing.T, level topology.Level, maxDeliveries uint64) *slowConsumer {
	c := &slowConsumer{broker: newBroker(t, topology.TopicSpec{Level: level, KeepMessages: 10}, topology.QueueSpec{HeldFor: 100, MaxDeliveries: maxDeliveries}, 0)}
	c.Upgrade()
	c.send(queuetable.KindPublish, 1, 1, 0)
	return c
}

// next lets the current delivery time out, and returns the receipt of the next one, if there is any.
func (c *slowConsumer) next(member string) []queuetable.Receipt {
	c.Now += 2000
	c.Apply(leasetable.KindStep, leasetable.EncodeStep(c.step, 2000))
	c.step++
	return c.takeAs(member)
}

func (c *slowConsumer) takeAs(member string) []queuetable.Receipt {
	data, _ := c.do(queuetable.KindTake, &queuetable.Take{Queue: "q", Workers: []queuetable.Worker{{Name: member, MaxMessages: 1}}})
	return receiptsOf(stored.Intact(record.Decode[queuetable.Taken](data)))
}

func (c *slowConsumer) acknowledge(action queuetable.Action, receipts []queuetable.Receipt) {
	c.do(queuetable.KindAcknowledge, &queuetable.Acknowledge{Settles: []queuetable.Settle{{Action: action, Receipts: receipts}}})
	checkFigures(c.t, c.Machine.Machine)
}

func (c *slowConsumer) isRejected(action queuetable.Action, receipts []queuetable.Receipt) bool {
	data, _ := c.do(queuetable.KindSettle, &queuetable.Settle{Action: action, Receipts: receipts})
	return len(stored.Intact(record.Decode[queuetable.Settled](data)).Rejected) > 0
}

func TestOnlyJetStreamSettlesWithAnEarlierReceipt(t *testing.T) {
	c := newSlowConsumer(t, topology.ExactlyOnce, 5)
	first, second, third := c.next(queuetable.PullMember), c.next(queuetable.PullMember), c.next("sdk")
	require.True(t, c.isRejected(queuetable.Ack, first))

	c.acknowledge(queuetable.Retry, first)
	require.Empty(t, c.takeAs(queuetable.PullMember), "the consumer of our own API keeps its time")

	c.acknowledge(queuetable.Ack, second)
	require.Zero(t, c.Rows(queuetable.Messages))
	require.True(t, c.isRejected(queuetable.Ack, third), "a transaction with this receipt would process the message again")
}

func TestLateAckDeletesOnlyTheDeadLetterOfExhaustedDeliveries(t *testing.T) {
	c := newSlowConsumer(t, topology.AtLeastOnce, 2)
	beforeRedrive := c.next(queuetable.PullMember)
	c.acknowledge(queuetable.Reject, beforeRedrive)
	c.acknowledge(queuetable.Ack, beforeRedrive)
	require.Equal(t, 1, c.Rows(queuetable.Dead))

	c.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Limit: 1})
	first := c.next(queuetable.PullMember)
	c.acknowledge(queuetable.Ack, beforeRedrive)
	require.NotEmpty(t, c.next(queuetable.PullMember))
	require.Empty(t, c.next(queuetable.PullMember))
	c.acknowledge(queuetable.Ack, beforeRedrive)
	require.Equal(t, 1, c.Rows(queuetable.Dead))

	c.acknowledge(queuetable.Ack, first)
	require.Zero(t, c.Rows(queuetable.Dead)+c.Rows(queuetable.DeadOrder))
}

func TestLateAckDoesNotSettleAReplayedMessage(t *testing.T) {
	c := newSlowConsumer(t, topology.AtLeastOnce, 5)
	first, second := c.next(queuetable.PullMember), c.next(queuetable.PullMember)
	c.acknowledge(queuetable.Ack, first)

	c.do(queuetable.KindSeek, &queuetable.Seek{Queue: "q", Topic: "t"})
	for range 3 {
		c.acknowledge(queuetable.Ack, second)
		require.NotEmpty(t, c.next(queuetable.PullMember))
	}
}
