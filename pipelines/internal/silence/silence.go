// Package silence bounds every wait on the connections of connectors.
//
// TCP keep-alives miss a proxy that has stopped forwarding. A fixed timeout would notice it, but would also
// cut off a slow statement at every attempt. So a connection that has been silent for a while asks its server,
// over another connection, whether it is still at work. If the server cannot tell, the connection is closed
// after a limit, and its replacement gets twice as long.
//
// Only a runtime imports the package. A Guard and its connections are safe for concurrent use.
package silence

import (
	"context"
	"maps"
	"net"
	"sync"
	"time"
)

const (
	// checkInterval is how often a silent connection asks its server.
	checkInterval = 10 * time.Second
	// askTimeout limits Peer.Ask and Peer.End.
	askTimeout = 5 * time.Second
	// defaultLimit is how long a connection may be silent if nothing is known of its server.
	defaultLimit = 30 * time.Second
	// extensionTime is how long new connections to an address get a doubled limit.
	extensionTime = 10 * time.Minute
)

// Activity is what a server does with a session.
type Activity uint8

// The activities of a session.
const (
	Unknown Activity = iota // the server is unreachable, or cannot tell
	Working                 // it runs a statement, or waits for a lock
	Idle                    // it waits for the client
	Gone                    // it has ended the session
)

// Peer is what a connector knows of the other end of a connection. All fields are optional.
type Peer struct {
	// Limit replaces the default limit of a silence, for a protocol with longer timeouts of its own.
	Limit time.Duration
	// Ask finds the activity over another connection.
	Ask func(ctx context.Context) Activity
	// End ends an idle session whose connection was closed, so that it releases its locks.
	End func(ctx context.Context)
}

type peerKey struct{}

// WithPeer describes the connections that are dialled with the returned context.
func WithPeer(ctx context.Context, p Peer) context.Context {
	return context.WithValue(ctx, peerKey{}, p)
}

// DialFunc opens a connection.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Guard opens connections that end when they are silent.
type Guard struct {
	dial DialFunc

	mu         sync.Mutex
	extensions map[string]extension // by address
}

// extension is the limit for the replacements of a connection that may only have been slow.
type extension struct {
	limit time.Duration
	until time.Time
}

// NewGuard returns a guard for the connections that dial opens.
func NewGuard(dial DialFunc) *Guard {
	return &Guard{dial: dial, extensions: map[string]extension{}}
}

// Dialer returns a dial function. It passes the error of each connection that it closes to warn, because
// a connector may replace the connection without failing.
func (g *Guard) Dialer(warn func(error)) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := g.dial(ctx, network, address)
		if err != nil {
			return nil, err
		}

		c := &conn{Conn: raw, guard: g, address: address, warn: warn}
		c.peer, _ = ctx.Value(peerKey{}).(Peer)
		c.limit = max(defaultLimit, c.peer.Limit, g.extendedLimit(address))
		c.open, c.cancel = context.WithCancel(context.Background())
		return c, nil
	}
}

func (g *Guard) extendedLimit(address string) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(g.extensions, func(_ string, e extension) bool { return now.After(e.until) })
	return g.extensions[address].limit
}

func (g *Guard) extend(address string, limit time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.extensions[address] = extension{max(limit, g.extensions[address].limit), time.Now().Add(extensionTime)}
}
