package peer

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"

	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
)

// RouteTLS returns the TLS configuration for other connections between nodes, such as NATS routes, or nil
// while the cluster is not secure. It accepts the same nodes as the node-to-node port, and the
// connections that a node has opened are closed when it is removed.
func (s *Service) RouteTLS() *tls.Config { return s.trust.Routes(s.admitRoute) }

// admitRoute returns an error if the node that presented the certificate must be rejected. c is nil for
// an outgoing connection.
func (s *Service) admitRoute(c net.Conn, certPeer *trust.Peer) error {
	h := withCertIdentity(s.hello(""), certPeer) // the hello's other fields are checked on the node-to-node port
	if h.NodeID == s.nodeID && h.Incarnation == s.identity.Incarnation() {
		return nil // nats-server dials itself once, and detects that
	}
	h.Stamps = table.UnknownStamps
	if v := s.checkPeer(handshake.Calls, h); !v.OK() {
		return errors.New(v.Message)
	}
	if c == nil {
		return nil
	}

	s.routes.removeIf(isClosed)
	s.routes.add(c, connInfo{Hello: h})
	if _, removed := s.roster.refresh().Removed(h.NodeID, h.Incarnation); removed { // removed since the check above
		return errors.New("the node was removed")
	}
	return nil
}

// isClosed reports whether c has been closed locally.
func isClosed(c net.Conn) bool {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// WasRemoved reports whether a node was removed and has not rejoined, as far as this node knows.
func (s *Service) WasRemoved(id string) bool {
	if id == s.nodeID {
		return s.roster.isRemoved()
	}
	snap := s.roster.current()
	_, member := snap.Members[id]
	return !member && snap.RemovedID(id)
}
