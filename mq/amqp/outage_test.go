package amqp_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// queueLifetime is the x-expires of these tests. It is well above the time that an election takes.
const queueLifetime = 20 * time.Second

// storeInExpiringQueue leaves a message in a queue that has been unused for half of its lifetime.
func (b *broker) storeInExpiringQueue() {
	ch := b.channel()
	declareQueue(b.t, ch, "orders", amqp091.Table{"x-expires": queueLifetime.Milliseconds()})
	publishBodies(b.t, ch, "", "orders", "order")
	time.Sleep(queueLifetime / 2)
}

// requireWholeLifetime checks that the queue lasts for its lifetime from now, and no longer.
func (b *broker) requireWholeLifetime() {
	b.t.Helper()
	time.Sleep(queueLifetime * 3 / 4)
	require.True(b.t, b.hasQueue("orders"), "the outage has counted")

	time.Sleep(queueLifetime / 2)
	require.False(b.t, b.hasQueue("orders"), "the queue no longer expires")
}

func (b *broker) setSiteMode(from, to state.SiteMode) {
	cmd := state.SetSite(from, to)
	_, err := replica.Submit(replica.AsNode(b.t.Context(), "test"), b.App.Replica(), cmd.Kind, cmd.Payload)
	require.NoError(b.t, err)
}

func TestQueueExpiryBeginsAgainAfterAnOutage(t *testing.T) {
	for name, outage := range map[string]func(*broker){
		"a short stop": func(b *broker) {
			b.Stop()
			b.Start().WaitReady()
		},
		"a long stop": func(b *broker) {
			b.Stop()
			time.Sleep(2 * queueLifetime)
			b.Start().WaitReady()
		},
		"a crash": func(b *broker) {
			b.Kill()
			time.Sleep(2 * queueLifetime)
			b.Start().WaitReady()
		},
		"a suspension": func(b *broker) { b.SetClock(2 * queueLifetime) },
		"a hold": func(b *broker) {
			b.setSiteMode(state.SiteActive, state.SiteHeld)
			time.Sleep(3 * queueLifetime)
			b.setSiteMode(state.SiteHeld, state.SiteActive)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t)
				b.Stop()
				b.UseWallClock()
				b.Start().WaitReady()

				b.storeInExpiringQueue()
				outage(b)
				b.requireWholeLifetime()
			})
		})
	}
}

func TestQueueExpiryBeginsAgainAfterALostQuorum(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
			configure(t, nil)(&n.Config)
		}})
		b := brokerOn(t, c.Leader())
		b.storeInExpiringQueue()

		for _, n := range c.Followers() {
			c.Cut(n)
		}
		time.Sleep(2 * queueLifetime)
		c.Heal()
		c.Leader()
		b.requireWholeLifetime()
	})
}
