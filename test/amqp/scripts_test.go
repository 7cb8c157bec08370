package amqp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// scripts cover what random steps cannot: timers, competing consumers, and methods that use an earlier reply.
// Each returns the methods that must be the same on both brokers.
var scripts = map[string]func(ch *channel) []method{
	"retries through a queue with a TTL": func(ch *channel) (got []method) {
		ch.declare("work", deadLettersTo("delay"))
		ch.declare("delay", deadLettersTo("work").with("x-message-ttl", 10))
		ch.consume("work", nil)
		ch.publish("work", "a")
		for range 3 {
			m := ch.event()
			got = append(got, m, ch.call("basic.reject", table{"tag": m.number("tag")}))
		}
		return got
	},
	"expiration": func(ch *channel) []method {
		ch.declare("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-message-ttl", hour))
		ch.consume("dead", nil)
		ch.must("basic.publish", table{"key": "q", "expiration": "0"}, table{"key": "q", "expiration": "10"})
		return ch.nextEvents(2)
	},
	"order of evictions": func(ch *channel) []method {
		ch.declare("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-max-length", 1))
		ch.consume("dead", nil)
		ch.publish("q", "a", "b", "c", "d")
		return ch.nextEvents(3)
	},
	"cycle of dead letters": func(ch *channel) []method {
		ch.declare("dead", nil)
		ch.declare("q", table{"x-dead-letter-exchange": "amq.fanout", "x-max-length": 1})
		for _, queue := range []string{"q", "dead"} {
			ch.must("queue.bind", table{"queue": queue, "exchange": "amq.fanout"})
		}
		ch.consume("dead", nil)
		ch.publish("q", "a", "b")
		return []method{ch.event(), ch.get("q"), ch.get("q")}
	},
	"unused queue expires": func(ch *channel) []method {
		ch.declare("q", table{"x-expires": 100})
		wait.For(ch.t, "a message is returned", func() bool {
			ch.must("basic.publish", table{"key": "q", "mandatory": true})
			return len(ch.events) > 0
		})
		return []method{ch.event(), ch.get("q")}
	},
	"waiting consumer beats a length of 0": func(ch *channel) (got []method) {
		ch.must("basic.qos", table{"count": 3})
		for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
			ch.declare(limit, table{limit: 0})
			ch.consume(limit, nil)
			ch.publish(limit, "a", "b", "c")
			got = append(got, ch.nextEvents(3)...)
		}
		return got
	},
	"round robin": func(ch *channel) (got []method) {
		ch.declare("q", nil)
		for range 3 {
			ch.consume("q", nil)
		}
		for i := range 7 {
			ch.publish("q", fmt.Sprint(i))
			got = append(got, ch.event())
		}
		return got
	},
	"direct reply-to": func(ch *channel) []method {
		responder := ch.connect().channel(1)
		responder.declare("q", nil)
		responder.consume("q", nil)
		ch.consume(replyQueue, table{"no-ack": true})
		ch.must("basic.publish", table{"key": "q", "reply-to": replyQueue})

		request := responder.event()
		address := request.text("reply-to")
		responder.must("confirm.select", nil)
		responder.publish(address, "reply")
		return []method{
			request, ch.event(), responder.event(), responder.declare(address, nil),
			ch.call("basic.consume", table{"queue": replyQueue, "no-ack": true}),
		}
	},
	"return precedes the confirm": func(ch *channel) []method {
		ch.must("confirm.select", nil)
		ch.must("basic.publish", table{"key": "missing", "mandatory": true})
		return ch.nextEvents(2)
	},
	"empty name means the last queue": func(ch *channel) []method {
		ch.declare("q", nil)
		ch.must("queue.bind", table{"exchange": "amq.direct"})
		ch.must("basic.publish", table{"exchange": "amq.direct", "key": "q"})
		return []method{ch.get(""), ch.call("queue.purge", nil), ch.call("queue.delete", nil), ch.channel(2).get("")}
	},
	"consumer tag in use": func(ch *channel) []method {
		ch.declare("q", nil)
		ch.consume("q", table{"consumer": "c"})
		return []method{ch.call("basic.consume", table{"queue": "q", "consumer": "c"})}
	},
	"lost connection": func(ch *channel) []method {
		ch.declare("q", nil)
		lost := ch.connect().channel(1)
		lost.consume("q", nil)
		ch.publish("q", "a", "b")
		got := lost.nextEvents(2)

		ch.consume("q", nil)
		require.NoError(ch.t, lost.socket.Close())
		return append(got, ch.nextEvents(2)...)
	},
	"delivery limit of a quorum queue": func(ch *channel) (got []method) {
		ch.declare("dead", nil)
		ch.declare("q", deadLettersTo("dead").with("x-queue-type", "quorum").with("x-delivery-limit", 2))
		ch.consume("dead", nil)
		ch.consume("q", nil)
		ch.publish("q", "a")
		for range 3 {
			m := ch.event()
			got = append(got, m, ch.call("basic.reject", table{"tag": m.number("tag"), "requeue": true}))
		}
		return append(got, ch.event())
	},
}

func (b servers) testScripts(t *testing.T) {
	for _, name := range sortedKeys(scripts) {
		t.Run(name, func(t *testing.T) {
			transcript := func(addr string) string {
				var lines []string
				for _, m := range scripts[name](newBroker(t, addr).connect().channel(1)) {
					lines = append(lines, canonical(m))
				}
				return strings.Join(lines, "\n")
			}
			require.Equal(t, transcript(b.rabbitMQ), transcript(b.nekoQ))
		})
	}
}

func deadLettersTo(queue string) table {
	return table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

func (ch *channel) declare(queue string, arguments table) method {
	return ch.must("queue.declare", table{"queue": queue, "durable": true, "arguments": arguments})
}

func (ch *channel) consume(queue string, fields table) {
	ch.must("basic.consume", fields.with("queue", queue))
}

func (ch *channel) get(queue string) method { return ch.call("basic.get", table{"queue": queue}) }

func (ch *channel) publish(queue string, bodies ...string) {
	var batch []table
	for _, body := range bodies {
		batch = append(batch, table{"key": queue, "body": body})
	}
	ch.must("basic.publish", batch...)
}

func (ch *channel) nextEvents(count int) (events []method) {
	for range count {
		events = append(events, ch.event())
	}
	return events
}
