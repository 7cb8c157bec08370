package amqp_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/amqp/internal/replyto"
	"nekoq/mq/internal/content"
	"nekoq/services/testkit/virtual"
)

// requester returns a consumer of direct replies, and its address.
func (b *broker) requester() (r *rawClient, address string) {
	r = b.raw()
	request := &frame.BasicPublish{RoutingKey: "missing", Mandatory: true}
	request.Properties = (&content.Properties{content.ReplyTo: []byte(replyto.Queue)}).Append(nil)
	r.send(1, &frame.BasicConsume{Queue: replyto.Queue, ConsumerTag: "replies", NoAck: true, NoWait: true}, request)

	properties, err := content.ParseProperties(expect[*frame.BasicReturn](r).Properties)
	require.NoError(b.t, err)
	return r, string(properties[content.ReplyTo])
}

func TestDirectRepliesArriveFromEveryNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		r, address := brokerOn(t, c.Nodes[0]).requester()
		reply := rawPublish(address, "pong")
		reply.Mandatory, reply.Properties = true, (&content.Properties{content.CorrelationID: []byte("7")}).Append(nil)
		declare := &frame.QueueDeclare{Queue: address, Passive: true}

		for i, n := range c.Nodes {
			responder := brokerOn(t, n).rawConfirming()
			responder.send(1, declare, reply)
			require.Equal(t, &frame.QueueDeclareOk{Queue: address, ConsumerCount: 1}, responder.receive())
			responder.expectAcks(1, 1)
			want := &frame.BasicDeliver{ConsumerTag: "replies", DeliveryTag: uint64(i + 1), RoutingKey: address, Content: reply.Content}
			require.Equal(t, want, r.receive())
		}

		r.send(1, &frame.BasicCancel{ConsumerTag: "replies"})
		expect[*frame.BasicCancelOk](r)
		for _, n := range c.Nodes {
			responder := brokerOn(t, n).raw()
			responder.send(1, reply, declare)
			expect[*frame.BasicReturn](responder)
			require.Equal(t, frame.NotFound, expect[*frame.ChannelClose](responder).ReplyCode)
		}
	})
}

func TestADirectReplyNeedsOnlyTheAddress(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		tx := openChannel(t, b.dialAs("ann", b.addUser("ann", "allow read queue/requests")))
		r, address := b.requester()

		require.NoError(t, tx.Tx())
		publishBodies(t, tx, "", address, "rolled back")
		require.NoError(t, tx.TxRollback())
		publishBodies(t, tx, "", address[:len(address)-1], "wrong token")
		publishBodies(t, tx, "", address, "committed")
		require.NoError(t, tx.TxCommit())
		require.Equal(t, "committed", string(expect[*frame.BasicDeliver](r).Body))

		r.send(1, &frame.BasicConsume{Queue: replyto.Queue, NoAck: true})
		require.Contains(t, expect[*frame.ChannelClose](r).ReplyText, "reply consumer already set")
		_, err := tx.Consume(replyto.Queue, "", false, false, false, false, nil)
		requireException(t, err, 406, "reply consumer cannot acknowledge")
	})
}

func TestARequesterThatDoesNotReadIsClosed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		r, address := b.requester()

		responder, reply := b.rawConfirming(), rawPublish(address, strings.Repeat("x", 1e6))
		for range 24 {
			responder.send(1, reply)
		}
		responder.expectAcks(1, 24)

		for {
			if closed, ok := r.receive().(*frame.ConnectionClose); ok {
				require.Contains(t, closed.ReplyText, "unread direct replies")
				return
			}
		}
	})
}

func TestAnUnreachableRequesterDelaysItsResponderOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		lost, responder := c.Followers()[0], brokerOn(t, c.Leader()).rawConfirming()
		_, address := brokerOn(t, lost).requester()
		c.Isolate(lost)

		start := time.Now()
		for tag := range uint64(20) {
			responder.send(1, rawPublish(address, ""))
			require.Equal(t, &frame.BasicNack{DeliveryTag: tag + 1}, responder.receive())
		}
		require.Less(t, time.Since(start), 7*time.Second)
	})
}

func TestALostReplyWithoutConfirmsClosesItsChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		lost, responder := c.Followers()[0], brokerOn(t, c.Leader()).raw()
		_, address := brokerOn(t, lost).requester()
		c.Cut(lost)

		responder.send(1, rawPublish(address, ""))
		require.Contains(t, expect[*frame.ChannelClose](responder).ReplyText, "cannot be reached")
	})
}
