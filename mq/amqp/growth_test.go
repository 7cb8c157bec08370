package amqp_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/virtual"
)

const parallelChannels = 100

// rawWithChannels returns a client that has opened the channels 1 to n.
func (b *broker) rawWithChannels(n uint16) *rawClient {
	r := b.raw()
	for number := uint16(2); number <= n; number++ {
		r.send(number, &frame.ChannelOpen{})
		expect[*frame.ChannelOpenOk](r)
	}
	return r
}

// onEachChannel sends methods that share their log entries, and waits for the replies.
func onEachChannel[Reply frame.Method](r *rawClient, method func() frame.Method) {
	var encoded []byte
	for i := range uint16(parallelChannels) {
		encoded = append(encoded, encodeMethods(i+1, method())...)
	}
	r.write(encoded)
	for range parallelChannels {
		expect[Reply](r)
	}
}

func TestDispatchCostsTheSameAmongManyConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, r := b.queueOfNumbers(0, nil), b.rawWithChannels(parallelChannels)
		growth.CheckConstant(t, 3, func(int) {
			onEachChannel[*frame.BasicConsumeOk](r, func() frame.Method { return &frame.BasicConsume{Queue: "q"} })
		}, func() {
			r.send(1, &frame.BasicConsume{Queue: "q", ConsumerTag: "brief"})
			expect[*frame.BasicConsumeOk](r)
			publishBodies(t, ch, "", "q", "m")
			expect[*frame.BasicDeliver](r)
			r.send(1, &frame.BasicCancel{ConsumerTag: "brief"})
			expect[*frame.BasicCancelOk](r)
		})
	})
}

func TestIdleChannelsCountAgainstTheBudget(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(c *configs.Config) { c.Doors.MemoryBytes = 32 << 20 })
		const free, share = 16, 1024 // 8 shares are a quarter of the budget
		for range 7 {
			b.rawWithChannels(free + share)
		}

		for range 2 { // the closed connection returns its share
			last := b.rawWithChannels(free + share)
			require.Equal(t, []string{"1"}, drainQueue(t, b.queueOfNumbers(1, nil), "q"), "modest clients still work")
			modest := b.rawWithChannels(100)
			modest.send(0, &frame.ConnectionClose{})
			expect[*frame.ConnectionCloseOk](modest)

			last.send(2000, &frame.ChannelOpen{})
			last.expectClose(frame.ResourceError, "(at most 8192); close some, or raise doors.memory_bytes: user guest has 8,192")
		}
	})
}

func TestAutoDeleteExchangeIsRedeclaredAfterALargeDeletion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, r, key := b.queueOfNumbers(0, nil), b.rawWithChannels(parallelChannels), 0
		declare := func() { require.NoError(t, ch.ExchangeDeclare("x", "direct", false, true, false, false, nil)) }
		declare()
		require.NoError(t, ch.QueueBind("q", "old", "x", false, nil))
		for key < 1000 { // these are deleted first
			onEachChannel[*frame.QueueBindOk](r, func() frame.Method {
				key++
				return &frame.QueueBind{Queue: "q", Exchange: "amq.direct", RoutingKey: strconv.Itoa(key)}
			})
		}

		_, err := ch.QueueDelete("q", false, false, false)
		require.NoError(t, err)
		declare()
		time.Sleep(5 * time.Second)
		declareQueue(t, ch, "q", nil)
		require.NoError(t, ch.QueueBind("q", "new", "x", false, nil))
		publishBodies(t, ch, "x", "old", "old")
		publishBodies(t, ch, "x", "new", "new")
		require.Equal(t, []string{"new"}, drainQueue(t, ch, "q"))
	})
}
