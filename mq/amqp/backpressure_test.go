package amqp_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/services/doors"
	"nekoq/services/testkit/virtual"
)

func TestRateLimitDelaysMethodsWithoutATimeout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.Limits.Rules = []string{"1/s via amqp"} })
		r := b.rawSocket().logIn(b.login()).open(frame.ConnectionTuneOk{Heartbeat: 1})

		start := time.Now()
		r.write(slices.Repeat(encodeMethods(1, publishOfSize("nowhere", 2000)), 40))
		r.ping()
		require.InDelta(t, 40, time.Since(start).Seconds(), 2)
	})
}

func TestClientThatFloodsWithoutReadingIsPausedAndClosed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		r, bystander := b.raw(), b.raw()
		returned := publishOfSize("nowhere", 256<<10)
		returned.Mandatory = true

		require.NoError(t, r.socket.SetWriteDeadline(time.Now().Add(5*time.Second)))
		written, err := r.socket.Write(slices.Repeat(encodeMethods(1, returned), 64))
		require.Error(t, err, "the server read all %d bytes", written)
		bystander.send(1, returned)
		expect[*frame.BasicReturn](bystander)

		time.Sleep(40 * time.Second)
		require.Len(t, b.clients(), 1)
	})
}

// hoard returns a connection that holds memory with unfinished messages.
func (b *broker) hoard(megabytes uint16) *rawClient {
	r := b.raw()
	for i := range megabytes {
		r.send(i+2, &frame.ChannelOpen{})
		expect[*frame.ChannelOpenOk](r)
		r.write(announce(i+2, 1<<20))
	}
	return r
}

func TestStalledConnectionsYieldTheirMemory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.hoard(64).expectClose(frame.ResourceError, "publish on fewer channels")

		// A listener can get a little over 99 of the budget's 128 MiB.
		largest, other, r := b.hoard(50), b.hoard(49), b.raw()
		time.Sleep(2 * doors.StallTime)
		start := time.Now()
		r.send(1, publishOfSize("nowhere", 1000))
		r.ping()
		require.Less(t, time.Since(start), time.Second, "a small message needs no budget")

		r.send(1, publishOfSize("nowhere", 1_000_000))
		r.ping()
		require.Less(t, time.Since(start), time.Second, "a large message takes the memory at once")
		largest.expectClose(frame.ResourceError, "doors.memory_bytes")
		other.ping()
	})
}

func TestLargeDeliveriesWaitForMemory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		declareQueue(t, b.channel(), "q", nil)
		consumer, getter := b.raw(), b.raw()
		getter.send(1, publishOfSize("q", 1_000_000), publishOfSize("q", 1_000_000))
		getter.ping()

		b.hoard(50)
		b.hoard(49)
		b.hoard(8) // small holders use the room beyond the limit
		b.hoard(8)
		time.Sleep(doors.StallTime / 10)
		start := time.Now()
		getter.send(1, &frame.BasicGet{Queue: "q"})
		time.Sleep(doors.StallTime / 10)
		consumer.send(1, &frame.BasicConsume{Queue: "q", NoWait: true})

		expect[*frame.BasicDeliver](consumer)
		require.Greater(t, time.Since(start), doors.StallTime/2, "the stalled connections had the memory")
		expect[*frame.ConnectionBlocked](getter)
		expect[*frame.BasicGetOk](getter)
	})
}

func TestABlockedPublishClosesItsChannelAtShutdown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		b := brokerOn(t, c.Followers()[0])
		declareQueue(t, b.channel(), "q", nil)
		b.Stop()
		b.Config.Cluster.Raft.DiskReserveBytes = 1 << 50
		b.Start()
		time.Sleep(5 * time.Second)

		r := b.raw()
		r.send(1, rawPublish("q", ""))
		expect[*frame.ConnectionBlocked](r)
		b.Stop()
		expect[*frame.ConnectionUnblocked](r)
		require.Contains(t, expect[*frame.ChannelClose](r).ReplyText, "disk")
		r.expectClose(frame.ConnectionForced, "shutdown")
	})
}
