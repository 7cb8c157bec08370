package mq

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// methodCountConsumers is a call between nodes. It takes a list of queues, and returns consumerCounts.
const methodCountConsumers wire.Method = 0x0f91

type consumerCounts struct {
	Groups     map[uint64]int `json:"groups"` // by group number
	Incomplete bool           `json:"incomplete"`
}

// ServePeers registers the service's calls between nodes.
func (s *Service) ServePeers(mux *wire.Mux) {
	s.hosts.servePeers(mux)
	if s.accounts != nil {
		s.accounts.ServePeers(mux)
	}
	mux.Unary(methodCountConsumers, "mq.count_consumers", func(ctx context.Context, req, dst []byte) ([]byte, error) {
		var queues []string
		if err := operation.Decode(req, &queues); err != nil {
			return nil, err
		}
		return operation.Encode(dst, s.consumers.countLocal(ctx, queues))
	})
}

// GetQueue returns a queue with its consumer groups.
func (s *Service) GetQueue(ctx context.Context, req *api.GetQueueRequest) (*api.Queue, error) {
	queue, err := s.readQueue(ctx, req)
	if err == nil && req.Activity {
		s.addActivity(ctx, *queue)
	}
	return queue, err
}

// ListQueues returns a page of queues.
func (s *Service) ListQueues(ctx context.Context, req *api.ListQueuesRequest) (*api.QueueList, error) {
	list, err := s.readQueues(ctx, req)
	if err == nil && req.Activity {
		s.addActivity(ctx, list.Queues...)
	}
	return list, err
}

// addActivity sets the Activity of each group of the queues. It waits for other nodes, so the caller should hold no view.
func (s *Service) addActivity(ctx context.Context, queues ...api.Queue) {
	names := make([]string, len(queues))
	for i := range queues {
		names[i] = queues[i].Name
	}

	counts := s.consumers.count(ctx, names)
	topo := s.topology()
	for i := range queues {
		for j := range queues[i].Groups {
			g := &queues[i].Groups[j]
			stored, _ := topo.GetGroup(queues[i].Name, g.Name) // a group that was just deleted is idle
			g.Activity = &api.Activity{
				Consumers:  counts.Groups[stored.Number],
				Incomplete: counts.Incomplete,
				Rates:      s.rates.current(stored.Number, s.clock.Now()),
			}
		}
	}
}

// count counts the consumers of the queues with one call to each node.
func (d *consumerDirectory) count(ctx context.Context, queues []string) consumerCounts {
	if len(queues) == 0 {
		return consumerCounts{}
	}

	req, _ := json.Marshal(queues) // strings always encode
	remote, unreachable := askPeers(ctx, d.peers, func(ctx context.Context, node string) (counts consumerCounts, err error) {
		resp, err := d.peers.Call(ctx, node, methodCountConsumers, req)
		if err == nil {
			err = operation.Decode(resp, &counts)
		}
		return counts, err
	})

	total := d.countLocal(ctx, queues)
	total.Incomplete = total.Incomplete || len(unreachable) > 0
	for _, counts := range remote {
		total.Incomplete = total.Incomplete || counts.Incomplete
		for group, n := range counts.Groups {
			total.Groups[group] += n
		}
	}
	return total
}

func (d *consumerDirectory) countLocal(ctx context.Context, queues []string) consumerCounts {
	wanted := make(map[string]bool, len(queues))
	for _, queue := range queues {
		wanted[queue] = true
	}
	consumers, truncated, err := d.localConsumers(ctx, wanted)

	counts := consumerCounts{Groups: map[uint64]int{}, Incomplete: truncated || err != nil}
	topo := d.topology()
	for _, c := range consumers {
		if g, exists := topo.GetGroup(c.queue, c.group); exists {
			counts.Groups[g.Number]++
		}
	}
	return counts
}

// askPeers calls ask for all other nodes at once, and waits for up to peerTimeout.
func askPeers[R any](ctx context.Context, peers Peers, ask func(context.Context, string) (R, error)) (responses []R, unreachable []string) {
	if peers == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range peers.Others() {
		wg.Go(func() {
			resp, err := ask(ctx, node)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unreachable = append(unreachable, node)
			} else {
				responses = append(responses, resp)
			}
		})
	}

	wg.Wait()
	slices.Sort(unreachable)
	return responses, unreachable
}
