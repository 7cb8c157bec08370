package broker

import (
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/embedded"
)

// running holds the embedded server and its bridge. The supervisor replaces both, so the other parts of the
// broker look them up for each use.
type running struct {
	// started is the server from just before its start, when it may already get connections.
	started atomic.Pointer[server.Server]
	// current is nil until the server is ready, and while a node waits for its cluster.
	current atomic.Pointer[bridge]

	slowMu               sync.Mutex // keeps the count from falling while a server stops
	earlierSlowConsumers int64      // of the servers that have stopped
}

func (r *running) currentBridge() *bridge { return r.current.Load() }

// CurrentInstance returns the server and the connections of the current bridge, or nil.
func (r *running) CurrentInstance() *embedded.Instance {
	if b := r.currentBridge(); b != nil {
		return b.Instance
	}
	return nil
}

func (r *running) CurrentServer() *server.Server {
	if b := r.currentBridge(); b != nil {
		return b.Server
	}
	return nil
}

// StartedServer returns the server from just before its start until it is told to stop, and otherwise nil.
func (r *running) StartedServer() *server.Server { return r.started.Load() }

// setStarted records a server that is about to start, or nil for one that is about to stop.
func (r *running) setStarted(srv *server.Server) { r.started.Store(srv) }

// setBridge makes a new server and its bridge the current ones.
func (r *running) setBridge(b *bridge) { r.current.Store(b) }

// replaceBridge makes next the current bridge, unless old no longer is.
func (r *running) replaceBridge(old, next *bridge) bool { return r.current.CompareAndSwap(old, next) }

// removeBridge returns the bridge of a server that is about to stop, or nil if none runs.
func (r *running) removeBridge() *bridge {
	r.slowMu.Lock()
	defer r.slowMu.Unlock()
	b := r.current.Swap(nil)
	if b != nil {
		r.earlierSlowConsumers += b.Server.NumSlowConsumers()
	}
	return b
}

// slowConsumers returns the number of slow consumer events since the broker started.
func (r *running) slowConsumers() float64 {
	r.slowMu.Lock()
	defer r.slowMu.Unlock()
	if srv := r.CurrentServer(); srv != nil {
		return float64(r.earlierSlowConsumers + srv.NumSlowConsumers())
	}
	return float64(r.earlierSlowConsumers)
}
