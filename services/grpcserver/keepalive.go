package grpcserver

import (
	"context"
	"time"

	"golang.org/x/net/http2"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// handlePing acknowledges a ping. It returns errTooManyPings if the client pings too often while the
// server sends nothing.
func (c *conn) handlePing(f *http2.PingFrame, now int64) error {
	if f.IsAck() {
		if f.Data == drainPing {
			c.sendFinalGoAway()
		}
		return nil
	}

	if !c.silentSincePing.Swap(true) {
		c.ackWithNextWrite(f.Data)
		c.pingStrikes, c.lastPing = 0, now
		return nil
	}
	c.writeControl(func(b []byte) []byte { return appendPing(b, true /* ack */, f.Data) })

	c.mu.Lock()
	minInterval := c.srv.opts.PingMinTime
	if len(c.streams) == 0 {
		minInterval = minIdlePingInterval
	}
	c.mu.Unlock()

	if c.lastPing != 0 && now-c.lastPing < int64(minInterval) {
		c.pingStrikes++
	}
	c.lastPing = now
	if c.pingStrikes > maxPingStrikes {
		return errTooManyPings
	}
	return nil
}

// maxAckDelay is how long the acknowledgement of a ping waits for a response to share a write with.
const maxAckDelay = 10 * time.Millisecond

// ackWithNextWrite acknowledges a ping that follows a response. gRPC clients send one whenever data
// arrives, to estimate the bandwidth-delay product, so a write for each would nearly double the
// server's writes and the client's reads. While data flows, the next write follows at once.
func (c *conn) ackWithNextWrite(data [8]byte) {
	if c.w.Begin(nil, nil, true /* urgent */) != nil {
		return
	}
	c.w.Buf = appendPing(c.w.Buf, true /* ack */, data)
	c.w.EndBuffered()

	if c.ackTimer == nil {
		c.ackTimer = time.AfterFunc(maxAckDelay, func() { c.w.Flush(false /* lone */) })
		return
	}
	c.ackTimer.Reset(maxAckDelay)
}

var errTooManyPings = errs.New(errs.TooManyRequests, "too_many_pings")

// startTicks schedules the first tick.
func (c *conn) startTicks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.tickTimer = time.AfterFunc(c.tickInterval(), c.tick)
	}
}

func (c *conn) tickInterval() time.Duration {
	o := &c.srv.opts
	return max(min(o.PingInterval, o.PingTimeout, 20*time.Second)/2, time.Millisecond)
}

// tick does the connection's periodic maintenance. It pings a silent client, disconnects a client that
// does not respond or has stopped reading, and frees idle buffers and workers.
func (c *conn) tick() {
	o := &c.srv.opts
	c.w.Trim()
	if c.w.Stalled(o.PingTimeout) {
		c.fail(errs.New(errs.Unavailable, "the peer has read nothing for %s", o.PingTimeout))
		return
	}

	if c.readSinceTick.Swap(false) {
		c.sinceLastRead, c.sincePingSent, c.pingSent = 0, 0, false
	} else {
		c.sinceLastRead += c.tickInterval()
		if c.pingSent {
			c.sincePingSent += c.tickInterval()
		}
	}

	if c.pingSent && c.sincePingSent >= o.PingTimeout {
		c.fail(errs.New(errs.Unavailable, "the peer did not respond to a ping within %s", o.PingTimeout))
		return
	}
	if c.sinceLastRead >= o.PingInterval && !c.pingSent {
		c.pingSent, c.sincePingSent = true, 0
		c.writeControl(func(b []byte) []byte { return appendPing(b, false /* ack */, [8]byte{'a', 'l', 'i', 'v', 'e', '?'}) })
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.pool.Trim()
		c.tickTimer.Reset(c.tickInterval())
	}
}

// expireStreams ends the requests whose deadline has passed.
func (c *conn) expireStreams() {
	var expired []*stream
	c.mu.Lock()
	if !c.closed {
		link.Expire(&c.deadlines, c.streams, func(s *stream) int64 { return s.DeadlineAt },
			func(_ uint32, s *stream) { expired = append(expired, s) })
	}
	c.mu.Unlock()
	for _, s := range expired {
		s.Cancel(context.DeadlineExceeded, nil)
		c.expireIncomplete(s)
	}
}
