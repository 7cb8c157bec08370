package handshake

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"nekoq/services/errs"
	"nekoq/services/record"
)

// RejectedError is the error of a handshake that either side rejected.
type RejectedError struct {
	// Peer and Own are the hellos of the other side and of this node.
	Peer, Own Hello
	// ByPeer is true if the other side rejected this node, and false if this node rejected the other side.
	ByPeer  bool
	Verdict Verdict
}

func (r *RejectedError) Error() string {
	prefix := "this node rejected " + r.Peer.NodeID
	if r.ByPeer {
		prefix = "node " + r.Peer.NodeID + " rejected this node"
	}
	return prefix + ": " + r.Verdict.Message
}

// Unwrap returns the rejection as an *errs.Error with a message for users.
func (r *RejectedError) Unwrap() error {
	code := cmp.Or(r.Verdict.Code, errs.IdentityRefused)
	return errs.New(code, "%s", r.Error())
}

// CheckFunc decides whether to accept the other side.
type CheckFunc func(Kind, Hello) Verdict

// Message types, the third byte of the header: the dialler's hello, the acceptor's response and the
// dialler's verdict.
const (
	msgHello    = 'P'
	msgResponse = 'A'
	msgVerdict  = 'V'
)

// Dial runs the dialler's side of the handshake and returns the peer's hello. It fails with *RejectedError if
// either side rejects the other. It gives up after timeout or when ctx ends.
func Dial(ctx context.Context, c net.Conn, kind Kind, self Hello, check CheckFunc, timeout time.Duration) (Hello, error) {
	release := setDeadline(ctx, c, timeout)
	peer, err := dial(c, kind, self, check)
	return peer, release(err)
}

func dial(c net.Conn, kind Kind, self Hello, check CheckFunc) (Hello, error) {
	if err := send(c, msgHello, byte(kind), self.append(nil)); err != nil {
		return Hello{}, err
	}

	status, body, err := receive(c, msgResponse)
	if err != nil {
		return Hello{}, err
	}

	d := decoder{record.NewReader(body)}
	peer := d.hello()
	theirs := d.verdict()
	if d.Failed() || (status == 0) != theirs.OK() {
		return Hello{}, errs.New(errs.ProtocolViolation,
			"the peer's handshake response cannot be decoded; if it runs a version with data format 3, upgrade it (see 0.2.0 in CHANGELOG.md)")
	}
	if !theirs.OK() {
		return peer, &RejectedError{Peer: peer, Own: self, ByPeer: true, Verdict: theirs}
	}

	ours := check(kind, peer)
	if err := send(c, msgVerdict, statusOf(ours), ours.append(nil)); err != nil {
		return peer, err
	}
	if !ours.OK() {
		return peer, &RejectedError{Peer: peer, Own: self, Verdict: ours}
	}
	return peer, nil
}

// Accept is the acceptor's counterpart of Dial.
func Accept(ctx context.Context, c net.Conn, self func() Hello, check CheckFunc, timeout time.Duration) (Kind, Hello, error) {
	release := setDeadline(ctx, c, timeout)
	kind, peer, err := accept(c, self, check)
	return kind, peer, release(err)
}

func accept(c net.Conn, self func() Hello, check CheckFunc) (Kind, Hello, error) {
	k, body, err := receive(c, msgHello)
	if err != nil {
		return 0, Hello{}, err
	}
	kind := Kind(k)

	peer, err := decodeHello(body)
	if err != nil {
		return kind, Hello{}, err
	}
	if kind < Raft || kind > Bulk {
		return kind, peer, errs.New(errs.ProtocolViolation, "node %s opened a connection of unknown kind %d", peer.NodeID, k)
	}

	ours, own := check(kind, peer), self()
	if err := send(c, msgResponse, statusOf(ours), ours.append(own.append(nil))); err != nil {
		return kind, peer, err
	}
	if !ours.OK() {
		return kind, peer, &RejectedError{Peer: peer, Own: own, Verdict: ours}
	}

	status, body, err := receive(c, msgVerdict)
	if err != nil {
		return kind, peer, err
	}
	d := decoder{record.NewReader(body)}
	theirs := d.verdict()
	if d.Failed() || (status == 0) != theirs.OK() {
		return kind, peer, errs.New(errs.ProtocolViolation, "the handshake result from node %s cannot be decoded", peer.NodeID)
	}
	if !theirs.OK() {
		return kind, peer, &RejectedError{Peer: peer, Own: own, ByPeer: true, Verdict: theirs}
	}
	return kind, peer, nil
}

// setDeadline makes I/O on c fail after timeout or when ctx ends. The returned function takes the
// handshake's result. On success it clears the deadline, or returns ctx's error if ctx has already ended.
func setDeadline(ctx context.Context, c net.Conn, timeout time.Duration) func(error) error {
	c.SetDeadline(time.Now().Add(timeout))
	stop := context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })
	return func(err error) error {
		if !stop() && err == nil {
			return ctx.Err() // the expired deadline stays, so the connection is unusable
		}
		if err == nil {
			c.SetDeadline(time.Time{})
		}
		return err
	}
}

func statusOf(v Verdict) byte {
	if v.OK() {
		return 0
	}
	return 1
}

const headerSize = 6

func send(c net.Conn, typ, status byte, body []byte) error {
	if len(body) > maxBody {
		return errs.New(errs.Internal, "a handshake message of %d bytes exceeds the limit of %d", len(body), maxBody)
	}
	b := make([]byte, 0, headerSize+len(body))
	b = append(b, 'N', 'Q', typ, status)
	b = binary.BigEndian.AppendUint16(b, uint16(len(body)))
	_, err := c.Write(append(b, body...))
	return err
}

func receive(c net.Conn, typ byte) (status byte, body []byte, err error) {
	var head [headerSize]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return 0, nil, fmt.Errorf("handshake: %w", err)
	}
	if head[0] != 'N' || head[1] != 'Q' || head[2] != typ {
		return 0, nil, errs.New(errs.ProtocolViolation, "the remote end does not speak the node-to-node protocol (it sent %q)", head[:4])
	}
	n := binary.BigEndian.Uint16(head[4:])
	if n > maxBody {
		return 0, nil, errs.New(errs.ProtocolViolation, "a handshake message of %d bytes exceeds the limit of %d", n, maxBody)
	}
	body = make([]byte, n)
	if _, err := io.ReadFull(c, body); err != nil {
		return 0, nil, fmt.Errorf("handshake: %w", err)
	}
	return head[3], body, nil
}
