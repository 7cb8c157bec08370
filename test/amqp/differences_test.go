package amqp_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// differences has one entry for each row of the manual's table. The random steps avoid these cases.
var differences = []struct {
	name            string
	rabbitMQ, nekoQ any
	observe         func(ch *channel) any
}{
	{"Server property `product`", "RabbitMQ", "NekoQ", func(ch *channel) any { return ch.product }},
	{"Message size", 0, 406, func(ch *channel) any {
		return ch.call("basic.publish", table{"key": "missing", "body": strings.Repeat("x", 1<<20)}).number("code")
	}},
	{"Full queue in a transaction", "basic.get-ok", "basic.get-empty", func(ch *channel) any {
		ch.declare("q", nil)
		ch.declare("full", table{"x-max-length": 0, "x-overflow": "reject-publish"})
		ch.must("tx.select", nil)
		ch.must("basic.publish", table{"key": "q"}, table{"key": "full"})
		require.Equal(ch.t, 406, ch.call("tx.commit", nil).number("code"))
		return ch.channel(2).get("q").name
	}},
	{"Routing in a transaction", "basic.get-empty", "basic.get-ok", func(ch *channel) any {
		ch.must("tx.select", nil)
		ch.must("basic.publish", table{"exchange": "amq.fanout"})
		ch.declare("q", nil)
		ch.must("queue.bind", table{"queue": "q", "exchange": "amq.fanout"})
		ch.must("tx.commit", nil)
		return ch.get("q").name
	}},
	{"Expired message behind others", 2, 1, func(ch *channel) any {
		ch.declare("q", nil)
		ch.must("confirm.select", nil)
		ch.must("basic.publish", table{"key": "q"}, table{"key": "q", "expiration": "0"})
		wait.For(ch.t, "the message expires", func() bool { return ch.isRabbitMQ() || ch.declare("q", nil).number("messages") < 2 })
		return ch.declare("q", nil).number("messages")
	}},
	{"TTL below 250 ms", "later", "short", func(ch *channel) any {
		held := ch.busyConsumer(nil)
		publisher := ch.channel(2)
		publisher.must("confirm.select", nil)
		// On a busy machine, even 250 ms may pass before the acknowledgement.
		wait.For(ch.t, "a message outlives its TTL", func() bool {
			publisher.must("basic.publish", table{"key": "q", "body": "short", "expiration": "0"}, table{"key": "q", "body": "later"})
			ch.must("basic.ack", table{"tag": held.number("tag")})
			held = ch.event()
			return ch.isRabbitMQ() || held.text("body") == "short"
		})
		return held.text("body")
	}},
	{"Requeue into a full queue", "b", "a", func(ch *channel) any {
		held := ch.busyConsumer(table{"x-max-length": 1})
		ch.channel(2).publishConfirmed("q", "b")
		ch.must("basic.reject", table{"tag": held.number("tag"), "requeue": true})
		return ch.event().text("body")
	}},
	{"Burst into a full priority queue", "low", "high", func(ch *channel) any {
		ch.declare("dead", nil)
		ch.consume("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-max-priority", 1).with("x-max-length", 0))
		ch.must("tx.select", nil)
		ch.must("basic.publish", table{"key": "q", "body": "low"}, table{"key": "q", "body": "high", "priority": 1})
		ch.must("tx.commit", nil)
		return ch.event().text("body")
	}},
	{"Requeue into a quorum queue", "b", "a", func(ch *channel) any {
		ch.declare("q", table{"x-queue-type": "quorum"})
		ch.publishConfirmed("q", "a", "b")
		ch.must("basic.reject", table{"tag": ch.get("q").number("tag"), "requeue": true})
		wait.For(ch.t, "the message is back", func() bool {
			return ch.must("queue.declare", table{"queue": "q", "passive": true}).number("messages") == 2
		})
		return ch.get("q").text("body")
	}},
	{"Delivery limit after a broken connection", "dead", "q", func(ch *channel) any {
		ch.declare("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-queue-type", "quorum").with("x-delivery-limit", 1))
		ch.publish("q", "a", "b")
		for range 2 {
			crashing := ch.connect().channel(1)
			crashing.consume("q", nil)
			crashing.nextEvents(2)
			require.NoError(ch.t, crashing.socket.Close())
		}

		ch.consume("dead", nil)
		ch.consume("q", nil)
		return ch.event().text("key")
	}},
	{"`multiple` across consumers", "b", "a", func(ch *channel) any {
		ch.declare("dead", nil)
		ch.consume("dead", nil)
		ch.busyConsumer(deadLettersTo("dead"))
		ch.publish("q", "b")
		ch.get("q")
		ch.must("basic.nack", table{"multiple": true})
		return ch.event().text("body")
	}},
	{"Multiple nack on a priority queue", "high", "low", func(ch *channel) any {
		ch.declare("dead", nil)
		ch.consume("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-max-priority", 1))
		ch.consume("q", nil)
		for priority, body := range []string{"low", "high"} {
			ch.must("basic.publish", table{"key": "q", "body": body, "priority": priority})
			ch.event()
		}
		ch.must("basic.nack", table{"multiple": true})
		return ch.event().text("body")
	}},
	{"Cancel of the single active consumer", "basic.get-ok", "basic.deliver", func(ch *channel) any {
		held := ch.busyConsumer(table{"x-single-active-consumer": yes})
		ch.consume("q", nil)
		ch.channel(2).publishConfirmed("q", "b")
		ch.must("basic.cancel", table{"consumer": held.text("consumer")})
		return ch.deliveryOrGet("q").name
	}},
	{"`no-ack` at a channel's prefetch limit", "basic.get-ok", "basic.deliver", func(ch *channel) any {
		ch.declare("q", nil)
		ch.channel(2).publishConfirmed("q", "a", "b")
		ch.must("basic.qos", table{"count": 1, "global": true})
		ch.consume("q", nil)
		ch.event()
		ch.consume("q", table{"no-ack": true})
		return ch.deliveryOrGet("q").name
	}},
	{"Dead letter that cannot be forwarded", 0, 406, func(ch *channel) any {
		ch.declare("dead", nil)
		ch.consume("dead", nil)
		ch.declare("q", table{"x-dead-letter-exchange": "missing", "x-max-length": 0})
		ch.declare("marker", deadLettersTo("dead").with("x-max-length", 0))
		ch.publish("q", "a")
		ch.publish("marker", "b")
		ch.event() // NekoQ forwards the dead letters of all queues in order
		return ch.call("queue.delete", table{"queue": "q", "if-empty": true}).number("code")
	}},
	{"Argument of the other queue type", 406, 0, replyCode("queue.declare", table{"queue": "q", "arguments": table{"x-delivery-limit": 1}})},
	{"`x-consumer-timeout`", 0, 406, replyCode("queue.declare", table{"queue": "q", "arguments": table{"x-consumer-timeout": 0}})},
	{"`x-last-death-*` headers", false, true, func(ch *channel) any {
		ch.declare("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-max-length", 0))
		ch.consume("dead", nil)
		ch.publish("q", "a")
		return ch.event().nested("headers").has("x-last-death-reason")
	}},
	{"Republished `x-death`", "marker", "retry", func(ch *channel) any {
		ch.declare("dead", nil)
		ch.consume("dead", nil)
		ch.declare("second", deadLettersTo("dead").with("x-max-length", 0))
		ch.declare("first", deadLettersTo("second").with("x-max-length", 0))
		ch.publish("first", "a")
		ch.must("basic.publish", table{"key": "first", "body": "retry", "headers": ch.event().nested("headers")})
		ch.publish("first", "marker")
		return ch.event().text("body")
	}},
	{"Direct reply with `mandatory`", "basic.return", "basic.ack", func(ch *channel) any {
		ch.declare("q", nil)
		ch.consume(replyQueue, table{"no-ack": true})
		ch.must("basic.publish", table{"key": "q", "reply-to": replyQueue})
		responder := ch.channel(2)
		responder.must("confirm.select", nil)
		responder.must("basic.publish", table{"key": ch.get("q").text("reply-to"), "mandatory": true})
		require.Equal(ch.t, "basic.deliver", ch.event().name)
		return responder.event().name
	}},
	{"Integer width in a binding", "basic.get-ok", "basic.get-empty", func(ch *channel) any {
		ch.declare("q", nil)
		binding := table{"queue": "q", "exchange": "amq.match"}
		ch.must("queue.bind", binding.with("arguments", table{"size": scalar{'I', 1}}))
		ch.must("queue.unbind", binding.with("arguments", table{"size": scalar{'l', 1}}))
		ch.must("basic.publish", table{"exchange": "amq.match", "headers": table{"size": 1}})
		return ch.get("q").name
	}},
	{"Empty `alternate-exchange`", 406, 0, func(ch *channel) any {
		exchange := table{"exchange": "e", "type": "direct"}
		ch.must("exchange.declare", exchange)
		return ch.call("exchange.declare", exchange.with("arguments", table{"alternate-exchange": ""})).number("code")
	}},
	{"Exchanges `_INBOX` and `_INBOX_`", 0, 406, replyCode("exchange.declare", table{"exchange": "_INBOX", "type": "direct"})},
}

func replyCode(name string, fields table) func(*channel) any {
	return func(ch *channel) any { return ch.call(name, fields).number("code") }
}

// isRabbitMQ lets an entry skip the wait for an event that only NekoQ causes.
func (c *connection) isRabbitMQ() bool { return c.product == "RabbitMQ" }

// deliveryOrGet waits for a delivery from NekoQ. On RabbitMQ, it shows that the message is still in the queue.
func (ch *channel) deliveryOrGet(queue string) method {
	if ch.isRabbitMQ() {
		return ch.get(queue)
	}
	return ch.event()
}

func (ch *channel) publishConfirmed(queue string, bodies ...string) {
	ch.must("confirm.select", nil)
	ch.publish(queue, bodies...)
}

// busyConsumer declares the queue q, and returns the delivery that uses up its consumer's prefetch limit.
func (ch *channel) busyConsumer(arguments table) method {
	ch.declare("q", arguments)
	ch.must("basic.qos", table{"count": 1})
	ch.consume("q", nil)
	ch.publish("q", "a")
	return ch.event()
}

func (b servers) testDifferences(t *testing.T) {
	if *control {
		t.Skip("both brokers are RabbitMQ")
	}
	for _, d := range differences {
		t.Run(d.name, func(t *testing.T) {
			require.Equal(t, d.rabbitMQ, d.observe(newBroker(t, b.rabbitMQ).connect().channel(1)), "RabbitMQ")
			require.Equal(t, d.nekoQ, d.observe(newBroker(t, b.nekoQ).connect().channel(1)), "NekoQ")
		})
	}
}

func TestManualListsTheDifferences(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/amqp.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Differences from RabbitMQ\n")
	_, rows, _ := strings.Cut(section, "---|\n")
	rows, _, _ = strings.Cut(rows, "\n\n")

	var documented, tested []string
	for row := range strings.Lines(rows) {
		documented = append(documented, strings.TrimSpace(strings.Split(row, "|")[1]))
	}
	for _, d := range differences {
		tested = append(tested, d.name)
	}
	require.Equal(t, tested, documented)
}
