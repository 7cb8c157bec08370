// Package link decides which node an agent is connected to.
//
// The agent's stream, heartbeats and reports must go to the same node, or healthy heartbeats would
// hide a stream on a node that is cut off. So the client gets a single endpoint, and a Link dials the
// nodes behind it in turn. That also lets addresses and CAs change while the client lives.
//
// A Link is safe for concurrent use. Only the agent imports the package.
package link

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"nekoq/client"
	"nekoq/hosts/enrol"
	"nekoq/internal/endpoints"
)

// Link dials the nodes of a cluster.
type Link struct {
	unverified func(node string, err error)
	warned     atomic.Bool // since the last successful handshake
	lookUp     func(ctx context.Context, host string) ([]netip.Addr, error)

	mu        sync.Mutex
	addresses []string
	resolved  map[string][]netip.Addr // the IP addresses of each name, in the order of their turns
	tls       *tls.Config
	turn      int
	node      string
	conn      net.Conn
}

// Take creates a link from the endpoints and TLS settings of cfg, and makes cfg dial through it.
// It calls unverified for a certificate that fails verification, and not again until a handshake has succeeded.
func Take(cfg *client.Config, unverified func(node string, err error)) *Link {
	l := &Link{
		unverified: unverified, lookUp: endpoints.LookUp,
		resolved: map[string][]netip.Addr{}, turn: rand.IntN(len(cfg.Endpoints)),
	}
	l.Update(*cfg)
	cfg.Endpoints, cfg.TLS, cfg.Dialer = []string{"cluster"}, nil, l.dial
	return l
}

// Update takes the endpoints and TLS settings for later connections.
func (l *Link) Update(cfg client.Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addresses, l.tls = cfg.Endpoints, cfg.TLS
}

// Node returns the address that was dialled last.
func (l *Link) Node() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.node
}

// Move closes the connection, so that the client dials the next node. It does nothing if there is no other.
func (l *Link) Move() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.hasOtherNode() {
		_ = l.conn.Close()
		l.conn = nil
	}
}

func (l *Link) dial(ctx context.Context, _ string) (net.Conn, error) {
	l.mu.Lock()
	l.turn = (l.turn + 1) % len(l.addresses)
	l.node = l.addresses[l.turn]
	node, config := l.node, l.tls
	l.mu.Unlock()

	conn, err := l.dialNode(ctx, node)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.conn = conn
	l.mu.Unlock()
	if config == nil {
		return conn, nil
	}

	secured, err := enrol.Handshake(ctx, conn, node, config)
	if err != nil {
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
			return nil, err
		}
		if !l.warned.Swap(true) {
			l.unverified(node, err)
		}
		return nil, errors.New(err.Error()) // for the original, the client would advise flags that the agent lacks
	}
	l.warned.Store(false)
	return secured, nil
}
