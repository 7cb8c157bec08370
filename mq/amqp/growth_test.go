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

func TestDispatchCostsTheSameAmongManyConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, r := b.queueOfNumbers(0, nil), b.raw()
		consume := func(i int) {
			r.send(1, &frame.BasicConsume{Queue: "q", ConsumerTag: strconv.Itoa(i)})
			expect[*frame.BasicConsumeOk](r)
		}

		growth.CheckConstant(t, 300, consume, func() {
			consume(-1)
			publishBodies(t, ch, "", "q", "m")
			r.send(1, &frame.BasicAck{DeliveryTag: expect[*frame.BasicDeliver](r).DeliveryTag}, &frame.BasicCancel{ConsumerTag: "-1"})
			expect[*frame.BasicCancelOk](r)
		})
	})
}

func TestIdleChannelsCountAgainstTheBudget(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(c *configs.Config) { c.Doors.MemoryBytes = 32 << 20 })
		open := func(channels uint16) *rawClient {
			r := b.raw()
			for number := uint16(2); number <= channels; number++ {
				r.send(number, &frame.ChannelOpen{})
				expect[*frame.ChannelOpenOk](r)
			}
			return r
		}
		const free, share = 16, 1024 // 8 shares are a quarter of the budget
		for range 7 {
			open(free + share)
		}

		for range 2 { // the closed connection returns its share
			last := open(free + share)
			require.Equal(t, []string{"1"}, drainQueue(t, b.queueOfNumbers(1, nil), "q"), "modest clients still work")
			last.send(2000, &frame.ChannelOpen{})
			last.expectClose(frame.ResourceError, "(at most 8192); close some, or raise doors.memory_bytes")
		}
	})
}

func TestAutoDeleteExchangeIsRedeclaredAfterALargeDeletion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ch := startBroker(t).queueOfNumbers(0, nil)
		declare := func() { require.NoError(t, ch.ExchangeDeclare("x", "direct", false, true, false, false, nil)) }
		declare()
		require.NoError(t, ch.QueueBind("q", "old", "x", false, nil))
		for i := range 1000 { // these are deleted first
			require.NoError(t, ch.QueueBind("q", strconv.Itoa(i), "amq.direct", false, nil))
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
