package mq

import (
	"context"
	"net"
	"time"

	"nekoq/mq/api"
	"nekoq/services/auth"
)

// localConsumer is a consumer that this node serves.
type localConsumer struct {
	groupKey
	name string
	api.ConsumerClient
}

// localConsumers returns the consumers of the wanted queues that this node serves, over any protocol.
func (s *Service) localConsumers(ctx context.Context, wanted map[string]bool) (all []localConsumer, truncated bool, err error) {
	if all, truncated, err = s.listedSessions(ctx, wanted); err != nil {
		return nil, false, err
	}
	all = s.mergeNATSPulls(all)

	if s.amqpConsumers != nil {
		s.amqpConsumers(func(queue, tag string, client api.ConsumerClient) {
			if wanted[queue] {
				all = append(all, localConsumer{groupKey{queue: queue}, tag, client})
			}
		})
	}

	for i := range all {
		if _, _, err := net.SplitHostPort(all[i].Address); err != nil && all[i].Protocol == protocolNative {
			all[i].Address = "" // an in-process pipe
		}
	}
	return all, truncated, nil
}

func (s *Service) listedSessions(ctx context.Context, wanted map[string]bool) (all []localConsumer, truncated bool, err error) {
	groups := s.sessions.snapshot() // first, so that the view has their takes
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, false, err
	}
	defer view.Release()

	now, isConnected := s.clock.Now(), s.connectionCheck()
	for key, sessions := range groups {
		if !wanted[key.queue] {
			continue
		}
		holds, cut, err := readHolds(view, key, sessions)
		if err != nil {
			return nil, false, err
		}
		truncated = truncated || cut

		for _, c := range sessions {
			held := holds.count(c.batches...)
			if c.open || (held > 0 || now.Before(c.listedUntil)) && isConnected(c.key.origin) {
				client := api.ConsumerClient{Protocol: c.key.protocol, Address: c.address, Node: s.replica.NodeID(), Unacknowledged: held}
				all = append(all, localConsumer{key, c.key.name, client})
			}
		}
	}
	return all, truncated, nil
}

// connectionCheck returns a function that reports false for the clients that are known to have disconnected.
func (s *Service) connectionCheck() func(origin) bool {
	if s.nativeClients == nil {
		return func(origin) bool { return true }
	}

	connected := map[string]bool{}
	s.nativeClients(func(p auth.Principal, _ time.Time) { connected[p.Addr] = true })
	return func(o origin) bool { return o.protocol != protocolNative || connected[o.address] }
}

// mergeNATSPulls replaces the pulls among the consumers with one consumer for each group and open connection.
func (s *Service) mergeNATSPulls(all []localConsumer) (merged []localConsumer) {
	held := map[localConsumer]int{}
	for _, c := range all {
		if c.Protocol != protocolNATS {
			merged = append(merged, c)
			continue
		}
		n := c.Unacknowledged
		c.Unacknowledged = 0
		held[c] += n
	}

	network, _ := s.nats.get() // a stopped listener has no clients
	listener, ok := network.(interface{ ClientAddresses() map[string]bool })
	if !ok || len(held) == 0 {
		return merged
	}

	connected := listener.ClientAddresses()
	for c, n := range held {
		c.Unacknowledged = n
		if c.Address == "" || connected[c.Address] {
			merged = append(merged, c)
		}
	}
	return merged
}
