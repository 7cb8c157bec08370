package management

import (
	"context"
	"runtime/metrics"
	"slices"
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/mq/amqp"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// methodReport is a call between nodes. It takes a selection, and returns a report.
const methodReport wire.Method = 0x0f93

const (
	reportTimeout        = 2 * time.Second
	maxListedConnections = 20_000   // of one node
	maxListedDetails     = 20_000   // channels or consumers of one node
	maxReportBytes       = 16 << 20 // below the limit of a call between nodes
)

// Node is the source of what only one node knows. A node without the listener also reports to the others.
type Node struct {
	Uptime  func() time.Duration
	Ports   func() map[string]string // the addresses of its listeners, by RabbitMQ's name of the protocol
	AMQP    func() *amqp.Listener    // returns nil if that listener is off
	Sockets func() share.Usage       // the file descriptors of all listeners
}

// selection says which connections a report covers, and what to do with them.
type selection struct {
	// An empty filter matches all connections.
	User        string
	VirtualHost string
	Name        string

	List        bool   // describe the connections, besides counting them
	CloseReason string // close them, unless this is ""
	Detail      detail // describe these parts of them, unless this is ""
	Resources   bool   // also measure the node's resources
}

// detail is a kind of the parts of a connection.
type detail string

const (
	channelDetail  detail = "channels"
	consumerDetail detail = "consumers"
)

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
	Resources   resources

	Connections int
	Channels    int
	Listed      []amqp.ConnectionInfo

	Detail   detail // as selected
	Detailed []detailedConnection
	TooMany  bool // Detailed is incomplete
	details  int  // the channels or consumers in Detailed
}

// detailedConnection is a connection with its channels, or with those that have consumers.
type detailedConnection struct {
	Connection amqp.ConnectionInfo
	Channels   []amqp.ChannelInfo
}

func (n *report) addDetails(c amqp.ConnectionInfo) {
	channels := c.ListChannels(n.Detail == consumerDetail)
	if n.Detail == consumerDetail {
		channels = slices.DeleteFunc(channels, func(ch amqp.ChannelInfo) bool { return ch.ConsumerCount == 0 })
		for _, ch := range channels {
			n.details += ch.ConsumerCount
		}
	} else {
		n.details += len(channels)
	}

	if n.details > maxListedDetails {
		n.dropDetails()
	} else if len(channels) > 0 {
		n.Detailed = append(n.Detailed, detailedConnection{c, channels})
	}
}

func (n *report) dropDetails() {
	n.Detailed = nil
	n.TooMany = true
}

// checkDetail fails if the node has responded without all the selected details.
func (n *report) checkDetail(wanted detail) error {
	if n.TooMany {
		return errs.New(errs.TooLarge, "node %s lists at most %d %s in %d bytes, and has more; ask for those of one virtual host",
			n.node, maxListedDetails, wanted, maxReportBytes)
	}
	return nil
}

// ServePeers registers the node's call between nodes.
func (n Node) ServePeers(mux *wire.Mux) {
	mux.Unary(methodReport, "amqp.report", func(_ context.Context, req, dst []byte) ([]byte, error) {
		var s selection
		if err := operation.Decode(req, &s); err != nil {
			return nil, err
		}

		out := n.report(s)
		encoded, err := operation.Encode(dst, &out)
		if len(encoded) <= maxReportBytes {
			return encoded, err
		}

		// A call that fails would look like a node that is down, and the list would be incomplete without an error.
		out.Listed = nil
		out.dropDetails()
		return operation.Encode(dst, &out)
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
		Detail:      s.Detail,
	}
	if s.Resources {
		out.Resources = n.resources()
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
		if s.Detail != "" && !out.TooMany {
			out.addDetails(c)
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
