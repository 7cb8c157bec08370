package grpcserver

import (
	"encoding/binary"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/status"
)

// LargeRequest is the message size in bytes above which Options.Admit is called.
const LargeRequest = 64 << 10

// needsAdmission reports whether the message with this length prefix must pass Options.Admit.
func (s *Server) needsAdmission(prefix []byte) bool {
	return s.opts.Admit != nil && binary.BigEndian.Uint32(prefix[1:]) > LargeRequest
}

// admitEarly calls Options.Admit while a large message is still arriving, and rejects the request if that
// fails. It runs in its own goroutine, because the read loop must not block. stream.callUnary repeats the
// check, in case the message is complete first.
func (c *conn) admitEarly(s *stream) {
	err := c.srv.runRecovering(s.m.path, func() error { return c.srv.opts.Admit(s) })
	if err == nil {
		return
	}

	c.mu.Lock()
	if s.handlerStarted || s.removed || c.closed {
		c.mu.Unlock()
		return
	}
	c.removeLocked(s)
	idle := len(c.streams) == 0
	c.mu.Unlock()

	st := status.Convert(err)
	c.writeControl(func(b []byte) []byte { return appendReset(c.appendErrorTrailers(b, s, st), s.id, http2.ErrCodeNo) })
	c.reportResult(s, st.Code())
	c.closeIfDrained(idle)
}
