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
	// An empty filter matches all connections.
	User        string
	VirtualHost string
	Name        string

	List        bool   // describe the connections, besides counting them
	CloseReason string // close them, unless this is ""
}

func (s selection) matches(c amqp.ConnectionInfo) bool {
	if s.User != "" && s.User != c.User {
		return false
	}
	if s.VirtualHost != "" && s.VirtualHost != c.VirtualHost {
		return false
	}
	return s.Name == "" || s.Name == connectionName(c)
}

// report is what one node says about itself and the selected connections.
type report struct {
	node string // set by the node that asked

	Running     bool // false if the node did not respond
	Uptime      time.Duration
	Ports       map[string]string
	MemoryUsed  int64
	MemoryLimit int64
	MemoryAlarm bool

	Connections int
	Channels    int
	Listed      []amqp.ConnectionInfo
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

// report describes this node, and closes the selected connections if s asks for that.
func (n Node) report(s selection) report {
	out := report{
		Running:     true,
		Uptime:      n.Uptime(),
		Ports:       n.Ports(),
		MemoryUsed:  memoryUsed(),
		MemoryLimit: memory.Detect().Usable(),
		MemoryAlarm: memory.CheckHeap() != nil,
	}

	listener := n.AMQP()
	if listener == nil {
		return out
	}

	listener.EachConnection(func(c amqp.ConnectionInfo, disconnect func(string)) {
		if !s.matches(c) {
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

// memoryUsed returns the bytes that the Go runtime has taken from the system and not given back.
func memoryUsed() int64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)

	total := samples[0].Value.Uint64()
	released := samples[1].Value.Uint64()
	return int64(total - released)
}

// reports asks all nodes at once. The result is sorted by node.
func (r *request) reports(s selection) []report {
	ctx, cancel := context.WithTimeout(r.ctx, reportTimeout)
	defer cancel()

	nodes := append(r.Peers.Others(), r.Peers.Self())
	slices.Sort(nodes)

	all := make([]report, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() {
			all[i] = r.reportOf(ctx, node, s)
			all[i].node = node
		})
	}
	asking.Wait()
	return all
}

// reportOf asks one node. If that fails, the report is empty, which shows the node as not running.
func (r *request) reportOf(ctx context.Context, node string, s selection) report {
	if node == r.Peers.Self() {
		return r.Node.report(s)
	}

	req, _ := operation.Encode(nil, &s) // strings always encode
	resp, err := r.Peers.Call(ctx, node, methodReport, req)
	if err != nil {
		return report{}
	}

	var remote report
	if err := operation.Decode(resp, &remote); err != nil {
		return report{}
	}
	return remote
}
