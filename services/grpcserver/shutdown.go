package grpcserver

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"net"
	"slices"
	"time"

	"golang.org/x/net/http2"

	"nekoq/services/internal/link"
)

// drainPing is the payload of the ping that follows the first GOAWAY. Its acknowledgement proves that the
// client has seen that frame.
var drainPing = [8]byte{'p', 'a', 'r', 't', 'i', 'n', 'g'}

// drain starts a graceful shutdown of the connection (RFC 9113, 6.8). The first GOAWAY asks the client to
// open no more streams, but still admits those in flight. The final GOAWAY follows when the client
// acknowledges drainPing, or after goAwayGrace.
func (c *conn) drain() {
	c.mu.Lock()
	if c.draining || c.closed {
		c.mu.Unlock()
		return
	}
	if !c.handshakeDone { // no request can have been accepted yet
		c.mu.Unlock()
		c.fail(net.ErrClosed)
		return
	}
	c.draining = true
	close(c.goingAway)
	c.drainTimer = time.AfterFunc(goAwayGrace, c.sendFinalGoAway)
	c.mu.Unlock()
	c.writeControl(func(b []byte) []byte {
		return appendPing(appendGoAway(b, math.MaxInt32, http2.ErrCodeNo, "graceful_stop"), false /* ack */, drainPing)
	})
}

// sendFinalGoAway announces the last accepted stream. Later streams get REFUSED_STREAM.
func (c *conn) sendFinalGoAway() {
	c.mu.Lock()
	if !c.draining || c.sentFinalGoAway.Load() || c.closed {
		c.mu.Unlock()
		return
	}
	c.sentFinalGoAway.Store(true)
	c.drainTimer.Stop()
	last, idle := c.lastStreamID, len(c.streams) == 0
	c.mu.Unlock()
	c.writeControl(func(b []byte) []byte { return appendGoAway(b, last, http2.ErrCodeNo, "graceful_stop") })
	c.closeIfDrained(idle)
}

// lingerInterval is how often a drained connection without streams checks whether it can close. A worker
// may still be passing its response to the writer.
const lingerInterval = 20 * time.Millisecond

// closeIfDrained schedules the close of the connection if it has sent its final GOAWAY and is idle, which
// means that it has no streams.
func (c *conn) closeIfDrained(idle bool) {
	if !idle || !c.sentFinalGoAway.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.drainTimer.Stop()
		c.drainTimer = time.AfterFunc(lingerInterval, c.closeAfterWorkers)
	}
}

// closeAfterWorkers flushes and closes the connection once no worker is busy.
func (c *conn) closeAfterWorkers() {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	if c.pool.Busy() > 0 {
		c.drainTimer = time.AfterFunc(lingerInterval, c.closeAfterWorkers)
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	// If the client has stopped reading, tick closes the connection.
	c.w.FinishHalfClose(net.ErrClosed, link.FinalWrite)
}

// sendErrorGoAway sends a GOAWAY frame with the reason if err is a protocol violation by the client.
func (c *conn) sendErrorGoAway(err error) {
	code, debugData := http2.ErrCode(0), ""
	if ce, ok := errors.AsType[http2.ConnectionError](err); ok {
		code = http2.ErrCode(ce)
	} else if errors.Is(err, errTooManyPings) {
		code, debugData = http2.ErrCodeEnhanceYourCalm, errTooManyPings.Message
	} else if errors.Is(err, http2.ErrFrameTooLarge) {
		code = http2.ErrCodeFrameSize
	} else if errors.Is(err, io.ErrUnexpectedEOF) && !c.in.failed {
		code = http2.ErrCodeFrameSize // the frame arrived in full, but is too short for its fields
	} else {
		return
	}

	c.srv.log.Warn("connection closed", "peer", c.principal.Addr, "error", err)
	c.mu.Lock()
	last := c.lastStreamID
	c.mu.Unlock()

	if c.w.Begin(nil, nil, true /* urgent */) != nil {
		return
	}
	c.w.Buf = appendGoAway(c.w.Buf, last, code, debugData)
	c.w.End(false /* lone */)
	_ = c.nc.SetDeadline(time.Now().Add(link.FinalWrite))
	c.w.FinishHalfClose(err, link.FinalWrite)
	// Closing a socket with unread data sends a TCP reset, and the client could lose the GOAWAY.
	_, _ = io.Copy(io.Discard, c.nc)
}

// fail closes the connection and cancels the contexts of all its handlers.
func (c *conn) fail(err error) {
	err = cmp.Or(err, net.ErrClosed)

	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	c.memory.Close()
	c.pool.Close()
	c.deadlines.Stop()

	for _, t := range []*time.Timer{c.tickTimer, c.drainTimer} {
		if t != nil {
			t.Stop()
		}
	}
	c.wakeSendersLocked()
	open := slices.Collect(maps.Values(c.streams))
	c.mu.Unlock()

	c.w.Stop(err)
	_ = c.nc.Close()
	for _, s := range open {
		s.Cancel(context.Canceled, nil)
	}
}
