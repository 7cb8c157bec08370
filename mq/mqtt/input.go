package mqtt

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/internal/buffers"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/doors"
)

const (
	readBufferBytes = 2 << 10
	// maxConnectBytes limits the packet of a client that has not logged in. It has room for the largest will.
	maxConnectBytes = 256 << 10

	// Once a packet has begun, each stepBytes of it must arrive within stepTimeout.
	stepBytes, stepTimeout = 16 << 10, 30 * time.Second

	// connectRetries is how often a large CONNECT lets the connected clients go first, if memory is scarce.
	connectRetries = int(2 * doors.StallTime / buffers.RetryDelay)

	// maxReadAhead limits the requests that wait for the log, each of which counts requestOverhead beside its packet.
	maxReadAhead, requestOverhead = 1 << 20, 512
)

// input reads the packets of a connection. It reserves a packet's memory before it reads the body, and pauses
// while too many requests wait, so that TCP slows the client down.
type input struct {
	conn        *connection
	reader      *bufio.Reader
	maxSize     int
	keepAlive   time.Duration
	connectedAt time.Time // when CONNECT arrived
	hasTimedOut bool      // TCP has given up, so its client may have been gone for a while

	timeout time.Duration // of the current step, or 0 for none
	isTimed bool          // the socket has the deadline of that step
	packet  int           // the reservation of the current packet

	freed  chan struct{}
	mu     sync.Mutex
	memory buffers.Reservation
}

func (in *input) init(c *connection) {
	in.conn = c
	in.memory.Init(c.listener.deps.Door, memoryOwner{c})
	in.freed = make(chan struct{}, 1)
	in.reader = bufio.NewReaderSize(in, readBufferBytes)
	in.maxSize = int(c.listener.deps.MaxMessageBytes) + extraPacketBytes
}

// allow starts a step. Its deadline is set only if it has to wait for the socket.
func (in *input) allow(timeout time.Duration) {
	in.timeout = timeout
	in.isTimed = false
}

// Read implements io.Reader for in.reader.
func (in *input) Read(p []byte) (int, error) {
	c := in.conn
	if !in.isTimed {
		var deadline time.Time
		if in.timeout > 0 {
			deadline = time.Now().Add(in.timeout)
		}

		c.failMu.Lock()
		if c.ctx.Err() == nil {
			_ = c.socket.SetReadDeadline(deadline) // Read reports a closed socket
		}
		c.failMu.Unlock()
		in.isTimed = true
	}
	return c.socket.Read(p)
}

// first returns the body of the CONNECT with which a connection must begin [MQTT-3.1.0-1].
func (in *input) first() ([]byte, error) {
	in.allow(connectTimeout)
	h, err := packet.ReadHeader(in.reader)
	switch {
	case err != nil:
		return nil, in.explain(err, "CONNECT")
	case h.Type != packet.TypeConnect:
		return nil, packet.ProtocolError.Errorf("the first packet has the type %d; begin with CONNECT", h.Type)
	case h.Size() > maxConnectBytes:
		in.conn.peer.Version = in.peekVersion()
		return nil, packet.TooLarge.Errorf("CONNECT has %d bytes; shorten it to at most %d", h.Size(), maxConnectBytes)
	}

	body, err := in.body(h, connectTimeout)
	in.connectedAt = time.Now()
	return body, err
}

// peekVersion returns the version at the start of a CONNECT that is not read.
func (in *input) peekVersion() packet.Version {
	start, _ := in.reader.Peek(len("\x00\x04MQTT\x05"))
	p, _ := packet.DecodeConnect(start)
	return p.Version
}

// next returns the next packet, whose memory stays reserved until releasePacket.
func (in *input) next() (h packet.Header, body []byte, err error) {
	in.allow(in.keepAlive * 3 / 2) // [MQTT-3.1.2-22]
	if _, err := in.reader.Peek(1); err != nil {
		return h, nil, in.explain(err, "the next packet, which the keep-alive requires,")
	}

	timeout := stepTimeout
	if in.keepAlive > 0 {
		timeout = min(timeout, in.keepAlive*3/2)
	}
	in.allow(timeout)
	if h, err = packet.ReadHeader(in.reader); err != nil {
		return h, nil, in.explain(err, "the rest of a packet")
	}
	if err := in.check(h); err != nil {
		return h, nil, err
	}

	body, err = in.body(h, timeout)
	return h, body, err
}

func (in *input) check(h packet.Header) error {
	switch h.Type {
	case packet.TypePublish, packet.TypeSubscribe, packet.TypeUnsubscribe, packet.TypeDisconnect:
	case packet.TypePubAck, packet.TypePubRec, packet.TypePubRel, packet.TypePubComp:
	case packet.TypePingReq:
		if h.Length > 0 {
			return packet.Malformed.Errorf("PINGREQ has a body of %d bytes", h.Length)
		}
	default: // such as a second CONNECT [MQTT-3.1.0-2]
		return packet.ProtocolError.Errorf("a connected client cannot send a packet of type %d", h.Type)
	}

	if h.Size() > in.maxSize {
		return packet.TooLarge.Errorf("a packet has %d bytes, over the limit of %d; send less, or raise mq.max_message_bytes", h.Size(), in.maxSize)
	}
	return nil
}

func (in *input) body(h packet.Header, timeout time.Duration) ([]byte, error) {
	if _, err := in.reader.Peek(min(h.Length, readBufferBytes)); err != nil { // a bare header reserves nothing
		return nil, in.explain(err, "the rest of a packet")
	}

	// Small pings and acknowledgements pass waiting requests, which may depend on them.
	if h.Type == packet.TypePublish || h.Type == packet.TypePubRel || h.Length > requestOverhead {
		if err := in.reserve(h.Length + requestOverhead); err != nil {
			return nil, err
		}
	}

	if h.Length+requestOverhead >= buffers.UncountedBytes {
		in.memory.BeginWait()
		defer in.memory.EndWait()
	}

	body := make([]byte, h.Length)
	for rest := body; len(rest) > 0; {
		in.allow(timeout)
		n, err := io.ReadFull(in.reader, rest[:min(len(rest), stepBytes)])
		if err != nil {
			return nil, in.explain(err, "the rest of a packet")
		}
		in.memory.Advance(n)
		rest = rest[n:]
	}
	return body, nil
}

func (in *input) explain(err error, awaited string) error {
	if reason, ok := errors.AsType[*packet.Reason](err); ok {
		return reason
	}

	in.hasTimedOut = errors.Is(err, syscall.ETIMEDOUT)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return packet.KeepAliveTimeout.Errorf("%s did not arrive within %s", awaited, in.timeout)
	}
	return errLeft
}

// reserve waits until n more bytes of the current packet fit. Beyond a quarter of the budget, clients hold about
// one packet each, and a large CONNECT waits for a while. That leaves the rest to large messages and to the other listeners.
//
// A reader that waits cannot notice that its client is gone, so the wait ends with the keep-alive.
func (in *input) reserve(n int) error {
	limit := cmp.Or(in.keepAlive*3/2, in.timeout)
	var timeout <-chan time.Time
	for retries := 0; ; retries++ {
		in.mu.Lock()
		waiting := in.memory.Used - in.packet
		isAlone := waiting < buffers.UncountedBytes
		isLargeConnect := !in.conn.accepted && n >= buffers.UncountedBytes
		mustYield := isLargeConnect && retries < connectRetries
		hasRoom := (isAlone && !mustYield) || in.mayReadAhead(waiting)
		reserved := hasRoom && in.memory.Add(n)
		in.mu.Unlock()
		if reserved {
			in.packet += n
			return nil
		}

		var retry <-chan time.Time
		if hasRoom || isAlone {
			retry = time.After(buffers.RetryDelay)
		}
		if timeout == nil {
			timeout = time.After(limit)
		}
		select {
		case <-in.freed:
		case <-retry:
		case <-timeout:
			return packet.QuotaExceeded.Errorf("a packet has waited %s for a full queue, or for memory (doors.memory_bytes); connect again", limit)
		case <-in.conn.ctx.Done():
			return context.Cause(in.conn.ctx)
		}
	}
}

// mayReadAhead reports whether a packet may be read while requests with that many bytes wait.
func (in *input) mayReadAhead(waiting int) bool {
	deps := &in.conn.listener.deps
	return waiting < maxReadAhead && deps.Door.Memory.Used() < deps.MemoryBytes/4
}

// keepPacket passes the reservation of the current packet to the caller, who must release it.
func (in *input) keepPacket() (n int) {
	n = in.packet
	in.packet = 0
	return n
}

func (in *input) releasePacket() { in.release(in.keepPacket()) }

func (in *input) release(n int) {
	if n == 0 {
		return
	}

	in.mu.Lock()
	in.memory.Add(-n)
	in.mu.Unlock()
	wake.Notify(in.freed)
}
