package mq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/operation"
	"nekoq/services/state"
)

const (
	maxListedConsumers = 1000
	maxListedAddresses = 10
	maxScannedHolds    = 100_000
	// peerTimeout is how long other nodes have to report their consumers.
	peerTimeout = 2 * time.Second
)

// consumerSet merges consumers by group and name.
type consumerSet map[[2]string]api.Consumer

func (set consumerSet) add(c api.Consumer) {
	key := [2]string{c.Group, c.Name}
	old := set[key]
	c.Waiting += old.Waiting
	c.AMQP += old.AMQP
	c.Unacknowledged += old.Unacknowledged
	c.Nodes = union(old.Nodes, c.Nodes)
	c.Addresses = union(old.Addresses, c.Addresses)
	c.Addresses = c.Addresses[:min(len(c.Addresses), maxListedAddresses)]
	set[key] = c
}

// union returns the distinct non-empty strings of both lists, sorted.
func union(a, b []string) []string {
	all := slices.DeleteFunc(slices.Concat(a, b), func(s string) bool { return s == "" })
	slices.Sort(all)
	return slices.Compact(all)
}

// ListConsumers lists the consumers of a queue. It collects waiting consumers from every node, because
// only their own node knows them, and reads AMQP consumers and unacknowledged messages from the
// replicated state.
func (s *Service) ListConsumers(ctx context.Context, req *api.ListConsumersRequest) (*api.ConsumerList, error) {
	if _, ok := s.topology().GetQueue(req.Queue); !ok {
		return nil, notFound("queue", req.Queue)
	}

	list, set := &api.ConsumerList{}, consumerSet{}
	s.addLocalConsumers(req.Queue, set)
	if req.Node == "" {
		s.addRemoteConsumers(ctx, req.Queue, set, list)
		if err := s.addReplicated(ctx, req.Queue, set, list); err != nil {
			return nil, err
		}
	}

	list.Consumers = slices.AppendSeq([]api.Consumer{}, maps.Values(set))
	slices.SortFunc(list.Consumers, func(a, b api.Consumer) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name)) })
	if len(list.Consumers) > maxListedConsumers {
		list.Consumers, list.Truncated = list.Consumers[:maxListedConsumers], true
	}
	return list, nil
}

func (s *Service) addLocalConsumers(queue string, set consumerSet) {
	groups, now := s.topology().GroupsOf(queue), s.clock.Now()
	s.members.mu.Lock()
	defer s.members.mu.Unlock()

	for _, g := range groups {
		for _, m := range s.members.groups[groupKey{queue, g.Name}] {
			// Each Take without a name is a separate member, so it is listed only while it waits.
			if m.isActive(now) {
				set.add(api.Consumer{
					Group:     g.Name,
					Name:      m.name,
					Waiting:   m.waiting,
					Nodes:     []string{s.replica.NodeID()},
					Addresses: []string{m.address},
				})
			}
		}
	}
}

func (s *Service) addRemoteConsumers(ctx context.Context, queue string, set consumerSet, list *api.ConsumerList) {
	if s.peers == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range s.peers.Others() {
		wg.Go(func() {
			remote, err := operation.CallNode(ctx, s.peers, id, &api.ListConsumers, &api.ListConsumersRequest{Queue: queue, Node: id})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				list.Unreachable = append(list.Unreachable, id)
				return
			}

			list.Truncated = list.Truncated || remote.Truncated
			for _, c := range remote.Consumers {
				set.add(c)
			}
		})
	}

	wg.Wait()
	slices.Sort(list.Unreachable)
}

func (s *Service) addReplicated(ctx context.Context, queue string, set consumerSet, list *api.ConsumerList) error {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	defer view.Release()

	scanned := 0
	for _, g := range table.ReadTopology(view).GroupsOf(queue) {
		counts := map[string]int{}
		err := table.ScanHolds(view, g.Number, func(consumer string, unacknowledged bool) bool {
			if scanned++; scanned > maxScannedHolds {
				list.Truncated = true
				return false
			}
			if unacknowledged {
				counts[consumer]++
			}
			return true
		})
		if err := cmp.Or(err, addAMQPConsumers(view, &g, set, list)); err != nil {
			return err
		}

		for name, n := range counts {
			set.add(api.Consumer{Group: g.Name, Name: name, Unacknowledged: n})
		}
	}
	return nil
}

func addAMQPConsumers(view *state.View, g *table.NamedGroup, set consumerSet, list *api.ConsumerList) error {
	nodes, scanned := table.ListenerNodes(view), 0
	return table.ScanConsumers(view, g.Number, func(c table.AMQPConsumer) bool {
		if scanned++; scanned > maxListedConsumers {
			list.Truncated = true
			return false
		}
		set.add(api.Consumer{Group: g.Name, Name: c.Tag, AMQP: 1, Nodes: []string{nodes[c.Lease]}})
		return true
	})
}

// Peers reaches the other nodes of a cluster.
type Peers interface {
	operation.Nodes
	// Others returns the IDs of all nodes except this one.
	Others() []string
}
