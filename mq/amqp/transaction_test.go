package amqp_test

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func (b *broker) txChannel() *amqp091.Channel {
	ch := b.channel()
	require.NoError(b.t, ch.Tx())
	return ch
}

func TestATransactionTakesEffectWhollyOrNotAtAll(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "in", nil)
		publishBodies(t, ch, "", "in", "job")
		declareQueue(t, ch, "out", amqp091.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
		process := func(results ...string) *amqp091.Channel {
			tx := b.txChannel()
			d, ok, err := tx.Get("in", false)
			require.NoError(t, err)
			require.True(t, ok, "the job is in its queue")
			require.NoError(t, d.Ack(false))
			publishBodies(t, tx, "", "out", results...)
			return tx
		}

		require.NoError(t, process("abandoned").Close())
		requireException(t, process("one", "too", "many").TxCommit(), 406, "the transaction was rolled back")
		tx := process("rolled back")
		require.NoError(t, tx.TxRollback())
		require.Empty(t, drainQueue(t, ch, "in"), "a rollback requeues nothing")

		returns := tx.NotifyReturn(make(chan amqp091.Return, 1))
		require.NoError(t, tx.Ack(1, false))
		publishBodies(t, tx, "", "out", "a", "b")
		require.NoError(t, tx.PublishWithContext(t.Context(), "", "missing", true, false, amqp091.Publishing{}))
		require.Empty(t, drainQueue(t, tx, "out"))
		require.NoError(t, tx.TxCommit())
		require.Len(t, returns, 1)

		require.NoError(t, tx.Close())
		require.Empty(t, drainQueue(t, ch, "in"))
		require.Equal(t, []string{"a", "b"}, drainQueue(t, ch, "out"))
	})
}

func TestAChannelHasOnePublishMode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		requireException(t, b.channel().TxCommit(), 406, "channel is not transactional")
		requireException(t, b.channel().TxRollback(), 406, "channel is not transactional")
		requireException(t, b.txChannel().Confirm(false), 406, "cannot switch from tx to confirm mode")

		ch := b.channel()
		require.NoError(t, ch.Confirm(false))
		requireException(t, ch.Tx(), 406, "cannot switch from confirm to tx mode")
	})
}

// rawTransaction leaves a transaction open with messages for the queue q.
func (b *broker) rawTransaction(messages, size int) *rawClient {
	r := b.raw()
	r.send(1, &frame.TxSelect{})
	expect[*frame.TxSelectOk](r)
	for range messages {
		r.send(1, rawPublish("q", strings.Repeat("x", size)))
	}
	return r
}

func TestTransactionsAreBounded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		declareQueue(t, b.channel(), "q", nil)
		require.Contains(t, expect[*frame.ChannelClose](b.rawTransaction(queuetable.MaxTransfer+1, 0)).ReplyText, "more than 10000 messages")
		require.Contains(t, expect[*frame.ChannelClose](b.rawTransaction(9, 1e6)).ReplyText, "mq.max_publish_bytes")

		largest := b.rawTransaction(queuetable.MaxTransfer, 830)
		largest.send(1, &frame.TxCommit{}, &frame.QueueDeclare{Queue: "q", Passive: true})
		expect[*frame.TxCommitOk](largest)
		require.EqualValues(t, queuetable.MaxTransfer, expect[*frame.QueueDeclareOk](largest).MessageCount)
	})
}

func TestAnIdleTransactionYieldsItsMemory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(c *configs.Config) { c.Doors.MemoryBytes = 32 << 20 })
		idle := b.rawTransaction(8, 1e6)
		time.Sleep(10 * time.Second)
		for range 3 {
			b.rawTransaction(8, 1e6)
			time.Sleep(10 * time.Second)
		}

		active := b.rawTransaction(8, 1e6)
		active.send(1, &frame.TxCommit{})
		idle.expectClose(frame.ResourceError, "doors.memory_bytes")
		wait.For(t, "the commit, which connection.blocked may precede", func() bool {
			_, committed := active.receive().(*frame.TxCommitOk)
			return committed
		})
	})
}
