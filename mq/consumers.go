package mq

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net"
	"slices"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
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
	c.Clients = append(old.Clients, c.Clients...)
	set[key] = c
}

// union returns the distinct non-empty strings of both lists, sorted.
func union(a, b []string) []string {
	all := slices.DeleteFunc(slices.Concat(a, b), func(s string) bool { return s == "" })
	slices.Sort(all)
	return slices.Compact(all)
}

// consumerDirectory lists and counts the consumers of queues, over all protocols and on all nodes.
type consumerDirectory struct {
	node
	peers Peers // nil for a single node

	// These know the consumers of this node.
	sessions      *sessionRegistry
	members       *memberRegistry
	nats          *natsLink
	amqpConsumers func(func(queue, tag string, client api.ConsumerClient)) // may be nil
	nativeClients func(func(auth.Principal, time.Time))                    // may be nil
}

// ListConsumers lists the consumers of a queue. It collects their clients from every node, because
// only their own node knows them, and reads AMQP consumers and unacknowledged messages from the
// replicated state.
func (s *Service) ListConsumers(ctx context.Context, req *api.ListConsumersRequest) (*api.ConsumerList, error) {
	_, known := s.topology().GetQueue(req.Queue)
	if err := s.catchUpUnless(ctx, known); err != nil {
		return nil, err
	}
	return s.consumers.list(ctx, req)
}

// list returns the consumers of a queue. If req names a node, those are only the ones that this node serves.
func (d *consumerDirectory) list(ctx context.Context, req *api.ListConsumersRequest) (*api.ConsumerList, error) {
	if _, ok := d.topology().GetQueue(req.Queue); !ok {
		return nil, topology.NotFound("queue", req.Queue)
	}

	limit := maxListedConsumers
	if req.All {
		limit = math.MaxInt
	}

	list := &api.ConsumerList{}
	set := consumerSet{}
	if err := d.addLocal(ctx, req.Queue, set, list); err != nil {
		return nil, err
	}
	if req.Node == "" {
		d.addRemote(ctx, req, set, list)
		if err := d.addReplicated(ctx, req.Queue, limit, set, list); err != nil {
			return nil, err
		}
	}

	set.fill(list, limit)
	return list, nil
}

// fill adds the consumers to list in order, up to limit clients.
func (set consumerSet) fill(list *api.ConsumerList, limit int) {
	list.Consumers = []api.Consumer{}
	room := limit
	for _, key := range slices.SortedFunc(maps.Keys(set), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		c := set[key]
		slices.SortFunc(c.Clients, func(a, b api.ConsumerClient) int {
			return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Unacknowledged, b.Unacknowledged))
		})

		rows := max(1, len(c.Clients))
		if room > 0 {
			c.Clients = c.Clients[:min(len(c.Clients), room)]
			list.Consumers = append(list.Consumers, c)
		}
		room -= rows
	}
	list.Truncated = list.Truncated || room < 0
}

func (d *consumerDirectory) addLocal(ctx context.Context, queue string, set consumerSet, list *api.ConsumerList) error {
	consumers, truncated, err := d.localConsumers(ctx, map[string]bool{queue: true})
	if err != nil {
		return err
	}
	list.Truncated = truncated

	topo := d.topology()
	for _, c := range consumers {
		if _, exists := topo.GetGroup(queue, c.group); exists {
			set.add(api.Consumer{
				Group: c.group, Name: c.name, Nodes: []string{c.Node}, Addresses: []string{c.Address}, Clients: []api.ConsumerClient{c.ConsumerClient},
			})
		}
	}

	d.members.mu.Lock()
	defer d.members.mu.Unlock()
	for _, g := range topo.GroupsOf(queue) {
		for _, m := range d.members.groups[groupKey{queue, g.Name}] {
			if _, listed := set[[2]string{g.Name, m.name}]; listed {
				set.add(api.Consumer{Group: g.Name, Name: m.name, Waiting: m.waiting})
			}
		}
	}
	return nil
}

func (d *consumerDirectory) addRemote(ctx context.Context, req *api.ListConsumersRequest, set consumerSet, list *api.ConsumerList) {
	var lists []*api.ConsumerList
	lists, list.Unreachable = askPeers(ctx, d.peers, func(ctx context.Context, node string) (*api.ConsumerList, error) {
		return operation.CallNode(ctx, d.peers, node, &api.ListConsumers, &api.ListConsumersRequest{Queue: req.Queue, Node: node, All: req.All})
	})

	for _, remote := range lists {
		list.Truncated = list.Truncated || remote.Truncated
		for _, c := range remote.Consumers {
			set.add(c)
		}
	}
}

func (d *consumerDirectory) addReplicated(ctx context.Context, queue string, limit int, set consumerSet, list *api.ConsumerList) error {
	view, err := d.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	defer view.Release()

	for _, g := range topology.Read(view).GroupsOf(queue) {
		counts := map[string]int{}
		truncated, err := queuetable.ScanUnacknowledged(view, g.Number, maxScannedHolds, func(_ stored.ID, hold *queuetable.Hold) { counts[hold.Member]++ })
		list.Truncated = list.Truncated || truncated
		if err != nil {
			return err
		}
		if err := addAMQPConsumers(view, &g, limit, set, list); err != nil {
			return err
		}

		for name, n := range counts {
			set.add(api.Consumer{Group: g.Name, Name: name, Unacknowledged: n})
		}
	}
	return nil
}

func addAMQPConsumers(view *state.View, g *topology.NamedGroup, limit int, set consumerSet, list *api.ConsumerList) error {
	nodes := amqptable.ListenerNodes(view)
	scanned := 0
	return amqptable.ScanConsumers(view, g.Number, func(c amqptable.AMQPConsumer) bool {
		if scanned++; scanned > limit {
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

// localConsumer is a consumer that this node serves.
type localConsumer struct {
	groupKey
	name string
	api.ConsumerClient
}

// localConsumers returns the consumers of the wanted queues that this node serves, over any protocol.
func (d *consumerDirectory) localConsumers(ctx context.Context, wanted map[string]bool) (all []localConsumer, truncated bool, err error) {
	if all, truncated, err = d.listedSessions(ctx, wanted); err != nil {
		return nil, false, err
	}
	all = d.mergeNATSPulls(all)

	if d.amqpConsumers != nil {
		d.amqpConsumers(func(queue, tag string, client api.ConsumerClient) {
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

func (d *consumerDirectory) listedSessions(ctx context.Context, wanted map[string]bool) (all []localConsumer, truncated bool, err error) {
	groups := d.sessions.snapshot() // first, so that the view has their takes
	view, err := d.view(ctx, true /* stale */)
	if err != nil {
		return nil, false, err
	}
	defer view.Release()

	now := d.clock.Now()
	isConnected := d.connectionCheck()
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
			lingers := held > 0 || now.Before(c.listedUntil)
			if c.open || (lingers && isConnected(c.key.origin)) {
				client := api.ConsumerClient{Protocol: c.key.protocol, Address: c.address, Node: d.replica.NodeID(), Unacknowledged: held}
				all = append(all, localConsumer{key, c.key.name, client})
			}
		}
	}
	return all, truncated, nil
}

// connectionCheck returns a function that reports false for the clients that are known to have disconnected.
func (d *consumerDirectory) connectionCheck() func(origin) bool {
	if d.nativeClients == nil {
		return func(origin) bool { return true }
	}

	connected := map[string]bool{}
	d.nativeClients(func(p auth.Principal, _ time.Time) { connected[p.Addr] = true })
	return func(o origin) bool { return o.protocol != protocolNative || connected[o.address] }
}

// mergeNATSPulls replaces the pulls among the consumers with one consumer for each group and open connection.
func (d *consumerDirectory) mergeNATSPulls(all []localConsumer) (merged []localConsumer) {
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

	network, _ := d.nats.get() // a stopped listener has no clients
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
