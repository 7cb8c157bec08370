package broker

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/clustertime"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/clock"
)

// yieldWhileClockIsWrong keeps this node from leading streams and consumers while the cluster overrules its
// clock. As a leader, nats-server would stamp messages with that clock, and deliver from a replica that expires early.
func (s *supervisor) yieldWhileClockIsWrong(clusterTime clock.Clock) {
	for sleep.UntilTick(s.ctx, s.deps.Clock, clusterPoll) {
		if srv := s.running.CurrentServer(); srv != nil && clustertime.IsCorrected(clusterTime) {
			yieldLeadership(srv)
		}
	}
}

// yieldLeadership hands over each stream and consumer that has another current replica. The next call repeats what fails.
func yieldLeadership(srv *server.Server) {
	const account = server.DEFAULT_GLOBAL_ACCOUNT

	canYield := func(c *server.ClusterInfo) bool {
		return c != nil && c.Leader == srv.Name() && slices.ContainsFunc(c.Replicas, func(p *server.PeerInfo) bool { return p.Current })
	}
	for _, stream := range replicas.LocalStreams(srv, server.JSzOptions{Consumer: true}) {
		if canYield(stream.Cluster) {
			_ = srv.JetStreamStepdownStream(account, stream.Name)
		}
		for _, consumer := range stream.Consumer {
			if canYield(consumer.Cluster) {
				_ = srv.JetStreamStepdownConsumer(account, stream.Name, consumer.Name)
			}
		}
	}
}
