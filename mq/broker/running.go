package broker

import (
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// running holds the embedded server and its bridge. The supervisor replaces both, so the other parts of the
// broker look them up for each use.
type running struct {
	// started is the server from just before its start, when it may already get connections.
	started atomic.Pointer[server.Server]

	mu     sync.Mutex
	server *server.Server // nil until it is ready, and while a node waits for its cluster
	bridge *bridge

	earlierSlowConsumers int64 // of the servers that have stopped
}

func (r *running) currentServer() *server.Server {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.server
}

func (r *running) currentBridge() *bridge {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bridge
}

// setCurrent replaces the server and its bridge, and returns the previous ones.
func (r *running) setCurrent(srv *server.Server, b *bridge) (*server.Server, *bridge) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.server != nil {
		r.earlierSlowConsumers += r.server.NumSlowConsumers()
	}
	r.server, srv = srv, r.server
	r.bridge, b = b, r.bridge
	return srv, b
}

// replaceBridge reports whether old was still the current bridge.
func (r *running) replaceBridge(old, b *bridge) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bridge != old {
		return false
	}
	r.bridge = b
	return true
}

// slowConsumers returns the number of slow consumer events since the broker started.
func (r *running) slowConsumers() float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.server == nil {
		return float64(r.earlierSlowConsumers)
	}
	return float64(r.earlierSlowConsumers + r.server.NumSlowConsumers())
}
