package peer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"

	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/wire"
)

// Call sends a unary request to another node. Errors are those of wire.Conn.Call: Unavailable means that
// the request was certainly not sent. That includes an unreachable node and a rejected handshake, which
// the message explains.
func (s *Service) Call(ctx context.Context, nodeID string, m wire.Method, req []byte) ([]byte, error) {
	return s.links.call(ctx, nodeID, m, req)
}

// Stream opens a stream from another node. ctx applies only to opening it; the stream lasts until Close.
// Errors of the remote handler are returned by Recv.
func (s *Service) Stream(ctx context.Context, nodeID string, m wire.Method, req []byte) (*wire.Stream, error) {
	return s.links.stream(ctx, s.links.calls.get(nodeID), m, req)
}

// StreamBulk is Stream for large transfers. It uses a separate connection, so that it does not delay calls.
func (s *Service) StreamBulk(ctx context.Context, nodeID string, m wire.Method, req []byte) (*wire.Stream, error) {
	return s.links.stream(ctx, s.links.bulk.get(nodeID), m, req)
}

// DialRaft opens a Raft stream to a node. addr is a node ID, as in the Raft configuration, or a network address.
func (s *Service) DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.DialTimeout+s.cfg.HandshakeTimeout)
	defer cancel()
	var c net.Conn
	var h handshake.Hello
	var err error
	if len(s.roster.addresses(addr)) > 0 || checkAddress("address", addr, false /* listen */) != nil {
		c, h, err = s.dialNode(ctx, addr, handshake.Raft)
	} else {
		c, h, err = s.dialAddress(ctx, addr, "", handshake.Raft)
	}
	if err != nil {
		return nil, err
	}
	if !s.conns.add(c, connInfo{Hello: h, kind: handshake.Raft}) {
		c.Close()
		return nil, errs.New(errs.ShuttingDown, "this node is stopping")
	}
	return &raftConn{Conn: c, set: &s.conns}, nil
}

// dialNode tries the node's addresses in turn.
func (s *Service) dialNode(ctx context.Context, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error) {
	addrs := s.roster.addresses(id)
	if len(addrs) == 0 {
		return nil, handshake.Hello{}, errs.New(errs.Unavailable, "node %s cannot be reached: its address is unknown", id)
	}
	var firstErr error
	for _, a := range addrs {
		c, h, err := s.dialAddress(ctx, a, id, kind)
		if err == nil {
			return c, h, nil
		}
		firstErr = cmp.Or(firstErr, err)
		if r, ok := errors.AsType[*handshake.RejectedError](err); ok && r.Verdict.Reason != handshake.WrongNode {
			return nil, h, err // the right node was reached, so other addresses will not help
		}
	}
	return nil, handshake.Hello{}, firstErr
}

// dialAddress connects to addr, sets up TLS if the cluster uses it, and runs the handshake. id is the
// expected node, or "" for any.
func (s *Service) dialAddress(ctx context.Context, addr, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error) {
	fail := func(err error) (net.Conn, handshake.Hello, error) {
		s.stopIfRotationMissed(id, err)
		detail := ""
		if e, ok := errors.AsType[*errs.Error](err); ok {
			detail = ": " + e.Message
		}
		return nil, handshake.Hello{}, errs.New(errs.Unavailable, "node %s cannot be reached at %s%s", cmp.Or(id, addr), addr, detail).Wrap(err)
	}

	dctx, cancel := context.WithTimeout(ctx, s.cfg.DialTimeout)
	defer cancel()
	c, err := s.dialTCP(dctx, addr)
	if err != nil {
		return fail(err)
	}

	secured, certPeer, err := s.trust.Client(dctx, c, id)
	if err != nil {
		c.Close()
		return fail(err)
	}
	c = secured

	h, err := handshake.Dial(ctx, c, kind, s.hello(id), s.handshakeCheck(certPeer), s.cfg.HandshakeTimeout)
	h = withCertIdentity(h, certPeer)
	if err != nil && certPeer != nil {
		err = s.trust.Explain(err)
	}
	if errors.Is(err, io.EOF) && certPeer == nil && kind == handshake.Guest {
		err = errs.New(errs.Unavailable,
			"it closed the connection without a response, as a secure cluster does for nodes without a certificate; join with `nekoq cluster join TOKEN`").Wrap(err)
	}
	if err == nil && id != "" && h.NodeID != id {
		err = errs.New(errs.IdentityRefused, "the node at %s is %s, not %s", addr, h.NodeID, id)
	}
	if err == nil {
		err = s.recordPeer(kind, h)
	}
	if err == nil {
		return c, h, nil
	}

	c.Close()
	if r, ok := errors.AsType[*handshake.RejectedError](err); ok {
		s.handleRejection(r)
		return nil, h, err
	}
	return fail(err)
}

func (s *Service) dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	if s.deps.Dial != nil {
		return s.deps.Dial(ctx, addr)
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}
