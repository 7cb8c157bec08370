package clientauth

import (
	"context"
	"net"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/embedded"
)

// A change of access does not wait for a node that has stood still for stallTime. Such a node holds its
// clients' messages for up to embedded.StallRecovery.
const stallTime = time.Second

// recoverFromStall fetches the changes that this node may have missed. Each poll shows that the process is running.
func (a *Control) recoverFromStall() {
	isCurrent := func(limit time.Duration) bool {
		return time.Since(a.created)-time.Duration(a.lastRunning.Load()) < limit
	}
	if isCurrent(policyPollInterval / 4) {
		return
	}

	a.catchingUp.Lock()
	defer a.catchingUp.Unlock()
	if !isCurrent(stallTime) && a.IsEnforced() {
		a.SyncPolicy(embedded.StallRecovery)
	}
	a.lastRunning.Store(int64(time.Since(a.created)))
}

// SyncPolicy waits until this node has all earlier changes. Without a quorum, the rules that it knows stay in force.
func (a *Control) SyncPolicy(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	_ = a.deps.SyncState(ctx)
}

// Dialer returns a source of in-process connections to srv that get nothing while the node recovers from a stall.
func (a *Control) Dialer(srv *server.Server) nats.InProcessConnProvider {
	return heldDialer{server: srv, access: a}
}

// heldDialer opens in-process connections whose messages go on to the clients of other listeners.
type heldDialer struct {
	server *server.Server
	access *Control
}

// InProcessConn implements nats.InProcessConnProvider.
func (d heldDialer) InProcessConn() (net.Conn, error) {
	conn, err := d.server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &heldConn{conn, d.access}, nil
}

// heldConn holds what the server sends while the node recovers from a stall.
type heldConn struct {
	net.Conn
	access *Control
}

func (c *heldConn) Read(p []byte) (int, error) {
	defer c.access.recoverFromStall()
	return c.Conn.Read(p)
}
