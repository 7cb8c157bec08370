package mq

import (
	"context"
	"maps"
	"slices"
	"sync"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// methodCountConnections is a call between nodes. It returns the node's connections by virtual host.
const methodCountConnections wire.Method = 0x0f9b

// hostUsage reports what the virtual hosts use of their limits. Appliers enforce those on bytes and queues. It
// enforces the limit on connections, which each node counts for itself.
type hostUsage struct {
	node
	peers Peers

	mu          sync.Mutex
	connections map[string]*hostConnections // by virtual host, unless it has none
}

// hostConnections counts the connections of one virtual host.
type hostConnections struct {
	total  int64
	byUser map[string]int64
}

// AdmitConnection counts a listener's connection in a virtual host until release is called, once. A connection that
// replaces another one on this node adds nothing, and is admitted at the limit too.
func (s *Service) AdmitConnection(host, user string, replaces bool) (release func(), err error) {
	row, _ := s.topology().GetVirtualHost(host)
	limit := row.Limits.MaxConnections
	if replaces {
		limit = nil
	}

	if !s.hosts.addConnection(host, user, limit) {
		return nil, errs.New(errs.QuotaExceeded, "connection limit (%d) is reached in vhost '%s'; close connections, or raise its max_connections", *limit, host).
			With(errs.Detail{Field: "max_connections", Value: host, Limit: itoa(*limit)})
	}
	return func() { s.hosts.removeConnection(host, user) }, nil
}

func (u *hostUsage) addConnection(host, user string, limit *int64) (admitted bool) {
	u.mu.Lock()
	defer u.mu.Unlock()

	open := u.connections[host]
	if open == nil {
		open = &hostConnections{byUser: map[string]int64{}}
	}
	if limit != nil && open.total >= *limit {
		return false
	}

	open.total++
	open.byUser[user]++
	u.connections[host] = open
	return true
}

func (u *hostUsage) removeConnection(host, user string) {
	u.mu.Lock()
	defer u.mu.Unlock()

	open := u.connections[host]
	open.total--
	open.byUser[user]--
	if open.byUser[user] == 0 {
		delete(open.byUser, user)
	}
	if open.total == 0 {
		delete(u.connections, host)
	}
}

// connectionsByHost returns the connections on this node.
func (u *hostUsage) connectionsByHost() map[string]int64 {
	u.mu.Lock()
	defer u.mu.Unlock()

	counts := make(map[string]int64, len(u.connections))
	for host, open := range u.connections {
		counts[host] = open.total
	}
	return counts
}

// connectionsByUser returns the connections of a virtual host on this node.
func (u *hostUsage) connectionsByUser(host string) map[string]int64 {
	u.mu.Lock()
	defer u.mu.Unlock()

	if open := u.connections[host]; open != nil {
		return maps.Clone(open.byUser)
	}
	return nil
}

func (u *hostUsage) servePeers(mux *wire.Mux) {
	mux.Unary(methodCountConnections, "mq.count_connections", func(_ context.Context, _, dst []byte) ([]byte, error) {
		return operation.Encode(dst, u.connectionsByHost())
	})
}

// addTo sets the Usage of virtual hosts. It waits for other nodes, so the caller should hold no view.
func (u *hostUsage) addTo(ctx context.Context, hosts []api.VirtualHost) error {
	remote, unreachable := askPeers(ctx, u.peers, func(ctx context.Context, node string) (counts map[string]int64, err error) {
		resp, err := u.peers.Call(ctx, node, methodCountConnections, nil)
		if err == nil {
			err = operation.Decode(resp, &counts)
		}
		return counts, err
	})
	nodes := slices.Concat(remote, []map[string]int64{u.connectionsByHost()})

	view, err := u.view(ctx, true /* stale: at least as new as the caller's read */)
	if err != nil {
		return err
	}
	defer view.Release()

	topo := topology.Read(view)
	for i := range hosts {
		name := hosts[i].Name
		usage := &api.VirtualHostUsage{
			Bytes:      int64(queuetable.ReadHostBytes(view, topo, name)),
			Queues:     topo.CountQueues(name),
			Incomplete: len(unreachable) > 0,
		}
		for _, counts := range nodes {
			usage.Connections = max(usage.Connections, counts[name])
		}
		hosts[i].Usage = usage
	}
	return nil
}
