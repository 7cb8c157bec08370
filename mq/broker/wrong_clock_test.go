package broker_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestNodeWithAWrongClockLeadsNoStreamOrConsumer(t *testing.T) {
	t.Parallel()
	byID := map[string]*nodes.Node{}
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		enableNATS(&n.Config)
		nodes.TolerateStalls(&n.Config)
		n.UseWallClock()
		byID[n.ID()] = n
	}})
	js, err := jetstream.New((&node{t, c.Nodes[0].App, c.Nodes[0].Client()}).connect(), patientAPI)
	require.NoError(t, err)

	streamLeader := func() *nodes.Node {
		stream, err := js.CreateStream(attempt(t), jetstream.StreamConfig{Name: "orders", Replicas: 3, MaxAge: time.Hour})
		if err != nil {
			return nil
		}
		return byID[stream.CachedInfo().Cluster.Leader]
	}
	consumerLeader := func() *nodes.Node {
		consumer, err := js.CreateConsumer(attempt(t), "orders", jetstream.ConsumerConfig{Durable: "billing"})
		if err != nil {
			return nil
		}
		return byID[consumer.CachedInfo().Cluster.Leader]
	}

	for _, leader := range []func() *nodes.Node{streamLeader, consumerLeader} {
		var first *nodes.Node
		wait.For(t, "a node leads", func() bool { first = leader(); return first != nil })
		first.SetClock(-time.Minute)
		wait.For(t, "another node leads", func() bool { next := leader(); return next != nil && next != first })
		first.SetClock(0)
	}
}
