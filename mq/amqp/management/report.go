package management

import (
	"context"
	"runtime/metrics"
	"slices"
	"sync"
	"time"

	"nekoq/mq/amqp"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// methodReport is a call between nodes. It takes a selection, and returns a report.
const methodReport wire.Method = 0x0f93

const (
	reportTimeout        = 2 * time.Second
	maxListedConnections = 20_000 // of one node
)

// Node is the source of what only one node knows. A node without the listener also reports to the others.
type Node struct {
	Uptime func() time.Duration
	Ports  func() map[string]string // the addresses of its listeners, by RabbitMQ's name of the protocol
	AMQP   func() *amqp.Listener    // returns nil if that listener is off
}

// selection says which connections a report covers, and what to do with them.
type selection struct {
	User, VirtualHost, Name string // "" matches all
	List                    bool
	CloseReason             string
}

type report struct {
	node string

	Running                 bool // false if the node did not respond
	Uptime                  time.Duration
	Ports                   map[string]string
	MemoryUsed, MemoryLimit int64
	MemoryAlarm             bool
	Connections, Channels   int
	Listed                  []amqp.ConnectionInfo
}

// ServePeers registers the node's call between nodes.
func (n Node) ServePeers(mux *wire.Mux) {
	mux.Unary(methodReport, "amqp.report", func(_ context.Context, req, dst []byte) ([]byte, error) {
		var s selection
		if err := operation.Decode(req, &s); err != nil {
			return nil, err
		}
		return operation.Encode(dst, new(n.report(s)))
	})
}

func (n Node) report(s selection) report {
	used := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(used)
	out := report{
		Running: true, Uptime: n.Uptime(), Ports: n.Ports(),
		MemoryUsed: int64(used[0].Value.Uint64() - used[1].Value.Uint64()), MemoryLimit: memory.Detect().Usable(), MemoryAlarm: memory.CheckHeap() != nil,
	}
	listener := n.AMQP()
	if listener == nil {
		return out
	}

	listener.EachConnection(func(c amqp.ConnectionInfo, disconnect func(string)) {
		if (s.User != "" && s.User != c.User) || (s.VirtualHost != "" && s.VirtualHost != c.VirtualHost) || (s.Name != "" && s.Name != connectionName(c)) {
			return
		}
		out.Connections++
		out.Channels += c.Channels
		if s.List && len(out.Listed) < maxListedConnections {
			out.Listed = append(out.Listed, c)
		}
		if s.CloseReason != "" {
			disconnect(s.CloseReason)
		}
	})
	return out
}

// reports asks all nodes at once. The result is sorted by node.
func (r *request) reports(s selection) []report {
	ctx, cancel := context.WithTimeout(r.ctx, reportTimeout)
	defer cancel()
	req, _ := operation.Encode(nil, &s) // strings always encode

	nodes := append(r.Peers.Others(), r.Peers.Self())
	slices.Sort(nodes)
	all := make([]report, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() {
			if node == r.Peers.Self() {
				all[i] = r.Node.report(s)
			} else if resp, err := r.Peers.Call(ctx, node, methodReport, req); err != nil || operation.Decode(resp, &all[i]) != nil {
				all[i] = report{}
			}
			all[i].node = node
		})
	}
	asking.Wait()
	return all
}
