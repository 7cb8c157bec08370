package amqp_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/amqp/internal/replyto"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/server"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func rawPublish(queue, body string) *frame.BasicPublish {
	return &frame.BasicPublish{RoutingKey: queue, Content: frame.Content{Body: []byte(body)}}
}

func (b *broker) rawConfirming() *rawClient {
	r := b.raw()
	r.send(1, &frame.ConfirmSelect{NoWait: true})
	return r
}

// expectAcks reads the acks for exactly the tags from first to last, and returns their number.
func (r *rawClient) expectAcks(first, last uint64) (acks int) {
	r.t.Helper()
	for ; first <= last; acks++ {
		ack := expect[*frame.BasicAck](r)
		require.True(r.t, first <= ack.DeliveryTag && ack.DeliveryTag <= last, "tag %d", ack.DeliveryTag)
		require.Equal(r.t, ack.DeliveryTag > first, ack.Multiple)
		first = ack.DeliveryTag + 1
	}
	return acks
}

// tryPublish publishes without confirms on a new channel, and returns the exception that follows, if any.
func tryPublish(t *testing.T, conn *amqp091.Connection, exchange, key string, m amqp091.Publishing) error {
	t.Helper()
	ch := openChannel(t, conn)
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	require.NoError(t, ch.PublishWithContext(t.Context(), exchange, key, false, false, m))
	select {
	case e := <-closed:
		return e
	case <-time.After(time.Second):
		return nil
	}
}

func TestPipelinedPublishesShareCommandsAndKeepTheirOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		b := brokerOn(t, c.Followers()[0])
		ch, r := b.channel(), b.rawConfirming()
		declareQueue(t, ch, "q", nil)
		c.Slow(b.Node, time.Millisecond)

		const count = 2*queuetable.MaxPublish + 1
		var burst []frame.Method
		for n := range count {
			burst = append(burst, rawPublish("q", strconv.Itoa(n)))
		}
		r.send(1, append(burst, &frame.QueueDeclare{Queue: "q", Passive: true})...)
		require.LessOrEqual(t, r.expectAcks(1, count), 5)
		require.EqualValues(t, count, expect[*frame.QueueDeclareOk](r).MessageCount)

		deliveries, err := ch.Consume("q", "", true, false, false, false, nil)
		require.NoError(t, err)
		for n := range count {
			require.Equal(t, strconv.Itoa(n), string(wait.Receive(t, "a delivery", deliveries).Body))
		}
	})
}

func TestConfirmsReportEachOutcomeInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, r := b.channel(), b.raw()
		declareQueue(t, ch, "small", amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
		unroutable := rawPublish("missing", "back")
		unroutable.Mandatory = true

		r.send(1, rawPublish("small", "has no tag"), &frame.ConfirmSelect{NoWait: true},
			rawPublish("small", "1"), rawPublish("small", "2"), rawPublish("small", "3"),
			unroutable, rawPublish(replyto.Queue+".gone", "5"), rawPublish("missing", "6"))
		r.expectAcks(1, 2)
		require.Equal(t, &frame.BasicNack{DeliveryTag: 3}, r.receive())
		returned := expect[*frame.BasicReturn](r)
		require.Equal(t, []any{frame.NoRoute, "missing", "back"}, []any{returned.ReplyCode, returned.RoutingKey, string(returned.Body)})
		r.expectAcks(4, 6)

		require.NoError(t, tryPublish(t, b.dial(), "", "small", amqp091.Publishing{}), "x-overflow asks for the drop")
		require.Equal(t, []string{"has no tag", "1", "2"}, drainQueue(t, ch, "small"))
	})
}

func TestAFullRESTQueueNeverDropsInSilence(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "q", QueueSpec: api.QueueSpec{MaxMessages: 1}})

		r := b.rawConfirming()
		r.send(1, rawPublish("q", "fits"), rawPublish("q", "overflows"))
		r.expectAcks(1, 1)
		require.Equal(t, &frame.BasicNack{DeliveryTag: 2}, r.receive())
		requireException(t, tryPublish(t, b.dial(), "", "q", amqp091.Publishing{}), 406, "queue 'q' in vhost '/' is full")
	})
}

func TestInvalidPublishesAreRejectedByName(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(c *configs.Config) { c.MQ.MaxMessageBytes = 1024 })
		conn, ch := b.dial(), b.channel()
		require.NoError(t, ch.ExchangeDeclare("inner", "fanout", true, false, true, false, nil))
		for name, spec := range map[string]api.TopicSpec{
			"tiny": {MaxMessageBytes: 100}, "volatile": {Level: "at_most_once"}, "closed": {Producers: []string{"billing"}},
		} {
			call(b, &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: spec})
		}

		for _, c := range []struct {
			exchange string
			message  amqp091.Publishing
			code     int
			text     string
		}{
			{"missing", amqp091.Publishing{}, 404, "no exchange 'missing' in vhost '/'"},
			{"inner", amqp091.Publishing{}, 403, "cannot publish to internal exchange 'inner'"},
			{"volatile", amqp091.Publishing{}, 406, "at_most_once"},
			{"closed", amqp091.Publishing{}, 403, "producer groups"},
			{"tiny", amqp091.Publishing{Body: make([]byte, 101)}, 406, "larger than configured max size 100"},
			{"", amqp091.Publishing{Headers: amqp091.Table{"h": make([]byte, 1024)}}, 406, "larger than configured max size 1024"},
			{"", amqp091.Publishing{UserId: "ann"}, 406, "user_id property set to 'ann' but authenticated user was 'guest'"},
			{"", amqp091.Publishing{Expiration: "-1"}, 406, "invalid expiration '-1'"},
			{"", amqp091.Publishing{Headers: amqp091.Table{"CC": "q"}}, 406, "unacceptable_type_in_header"},
			{"", amqp091.Publishing{ReplyTo: replyto.Queue}, 406, "fast reply consumer does not exist"},
		} {
			requireException(t, tryPublish(t, conn, c.exchange, "q", c.message), c.code, c.text)
		}

		declareQueue(t, ch, "q", nil)
		r := b.rawConfirming()
		r.send(1, rawPublish("q", "before"), &frame.BasicPublish{RoutingKey: "q", Immediate: true}, rawPublish("q", "after"))
		r.expectAcks(1, 1)
		r.expectClose(frame.NotImplemented, "immediate=true")
		require.Equal(t, []string{"before"}, drainQueue(t, ch, "q"))
	})
}

func TestAPublishNeedsWritePermissionOnEachDestination(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ann := b.dialAs("ann", b.addUser("ann", "allow publish queue/own", "allow write topic/amq.direct"))
		root := b.channel()
		declareQueue(t, root, "own", nil)
		declareQueue(t, root, "other", nil)

		require.NoError(t, tryPublish(t, ann, "", "own", amqp091.Publishing{UserId: "ann", Body: []byte("allowed")}))
		require.NoError(t, tryPublish(t, ann, "amq.direct", "other", amqp091.Publishing{}))
		requireException(t, tryPublish(t, ann, "missing", "own", amqp091.Publishing{}), 403, "access to exchange 'missing'")
		requireException(t, tryPublish(t, ann, "", "other", amqp091.Publishing{}), 403, "access to queue 'other'")
		for _, header := range []string{"CC", "BCC"} {
			copied := amqp091.Publishing{Headers: amqp091.Table{header: []any{"other"}}}
			requireException(t, tryPublish(t, ann, "", "own", copied), 403, "access to queue 'other'")
			requireException(t, tryPublish(t, ann, "", replyto.Queue+".x", copied), 403, "access to queue")
		}

		tx := openChannel(t, ann)
		require.NoError(t, tx.Tx())
		publishBodies(t, tx, "", "own", "revoked before the commit")
		time.Sleep(time.Second)
		b.setRules("ann", "allow write topic/amq.direct")
		requireException(t, tx.TxCommit(), 403, "access to queue 'own'")

		require.Equal(t, []string{"allowed"}, drainQueue(t, root, "own"))
		require.Empty(t, drainQueue(t, root, "other"))
	})
}

func TestALaggingNodePublishesToANewExchange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		lagging := c.Followers()[0]
		ch, r := brokerOn(t, c.Leader()).channel(), brokerOn(t, lagging).rawConfirming()
		c.Slow(lagging, 50*time.Millisecond)

		require.NoError(t, ch.ExchangeDeclare("new", "fanout", true, false, false, false, nil))
		require.False(t, server.Find[*mq.Service](lagging.App).IsTopic("new"))
		r.send(1, &frame.BasicPublish{Exchange: "new"})
		r.expectAcks(1, 1)
	})
}

func TestRateLimitsDelayPublishes(t *testing.T) {
	for name, limit := range map[string]func(*configs.Config){
		"messages": func(c *configs.Config) { c.MQ.PublishRate = 1 },
		"bytes":    func(c *configs.Config) { c.MQ.PublishBytes = 64 << 10 },
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t, limit)
				ch, r := b.channel(), b.rawConfirming()
				declareQueue(t, ch, "q", nil)
				for range 6 {
					r.send(1, rawPublish("q", strings.Repeat("x", 64<<10)))
				}

				time.Sleep(2500 * time.Millisecond)
				require.Len(t, drainQueue(t, ch, "q"), 3)
				r.expectAcks(1, 6)
			})
		})
	}
}

// shownEvents takes the place of the NATS listener.
type shownEvents struct {
	mq.Network
	events chan string
}

func (s shownEvents) ShowEvent(topic string, m *api.NewMessage) {
	s.events <- topic + "." + m.Key + " " + string(m.Bytes())
}

func TestCloudEventsAreForwardedToMQTT(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
		conn, shown := b.dial(), shownEvents{events: make(chan string, 3)}
		server.Find[*mq.Service](b.App).Attach(shown)

		event := amqp091.Publishing{
			Headers: amqp091.Table{"ce-specversion": "1.0", "ce-id": 1, "ce-source": "/shop", "ce-type": "paid"}, Body: []byte("event"),
		}
		require.NoError(t, tryPublish(t, conn, "orders", "paid", amqp091.Publishing{Body: []byte("not an event")}))
		require.NoError(t, tryPublish(t, conn, "orders", "not a subject", event))
		require.NoError(t, tryPublish(t, conn, "orders", "paid", event))
		require.Equal(t, "orders.paid event", wait.Receive(t, "the event", shown.events))
	})
}
