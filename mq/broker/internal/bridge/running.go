package bridge

import (
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/embedded"
)

// Running holds the embedded server and its bridge. The supervisor replaces both, so the other parts of the
// broker look them up for each use.
type Running struct {
	// started is the server from just before its start, when it may already get connections.
	started atomic.Pointer[server.Server]
	// current is nil until the server is ready, and while a node waits for its cluster.
	current atomic.Pointer[Bridge]

	slowMu               sync.Mutex // keeps the count from falling while a server stops
	earlierSlowConsumers int64      // of the servers that have stopped
}

// CurrentBridge returns nil until the server is ready, and while a node waits for its cluster.
func (r *Running) CurrentBridge() *Bridge { return r.current.Load() }

// CurrentInstance returns the server and the connections of the current bridge, or nil.
func (r *Running) CurrentInstance() *embedded.Instance {
	if b := r.CurrentBridge(); b != nil {
		return b.Instance
	}
	return nil
}

// CurrentServer returns the server of the current bridge, or nil.
func (r *Running) CurrentServer() *server.Server {
	if b := r.CurrentBridge(); b != nil {
		return b.Server
	}
	return nil
}

// StartedServer returns the server from just before its start until it is told to stop, and otherwise nil.
func (r *Running) StartedServer() *server.Server { return r.started.Load() }

// SetStarted records a server that is about to start, or nil for one that is about to stop.
func (r *Running) SetStarted(srv *server.Server) { r.started.Store(srv) }

// SetBridge makes a new server and its bridge the current ones.
func (r *Running) SetBridge(b *Bridge) { r.current.Store(b) }

// ReplaceBridge makes next the current bridge, unless old no longer is. Both belong to the same server.
func (r *Running) ReplaceBridge(old, next *Bridge) bool {
	next.Files = old.Files
	return r.current.CompareAndSwap(old, next)
}

// RemoveBridge returns the bridge of a server that is about to stop, or nil if none runs.
func (r *Running) RemoveBridge() *Bridge {
	r.slowMu.Lock()
	defer r.slowMu.Unlock()
	b := r.current.Swap(nil)
	if b != nil {
		r.earlierSlowConsumers += b.Server.NumSlowConsumers()
	}
	return b
}

// SlowConsumers returns the number of slow consumer events since the broker started.
func (r *Running) SlowConsumers() float64 {
	r.slowMu.Lock()
	defer r.slowMu.Unlock()
	if srv := r.CurrentServer(); srv != nil {
		return float64(r.earlierSlowConsumers + srv.NumSlowConsumers())
	}
	return float64(r.earlierSlowConsumers)
}
