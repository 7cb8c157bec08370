package grpcserver

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip" // clients may compress their requests so
	"google.golang.org/grpc/status"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
)

var errPendingLimit = status.Newf(codes.ResourceExhausted, "pending requests on this connection exceed %d bytes, or %s",
	maxPendingBytes, link.ErrMemoryLimit.Message)

// handleHeaders starts a header block, which either opens a stream or holds its trailers.
func (c *conn) handleHeaders(f *http2.HeadersFrame, now int64) error {
	id := f.StreamID
	if c.headerStreamID != 0 {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	c.mu.Lock()
	s, unopened := c.streams[id], c.isUnopenedLocked(id)
	c.mu.Unlock()
	if id%2 == 0 || (s == nil && !unopened) {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	custom := c.header.custom[:0]
	c.header = requestHeader{custom: custom, contentLength: -1}
	c.trailersOf, c.headerStreamID, c.headerEndsStream, c.headerBytes = s, id, f.StreamEnded(), 0
	return c.handleHeaderFragment(f.HeaderBlockFragment(), f.HeadersEnded(), now)
}

// handleHeaderFragment buffers a fragment of a header block, and decodes the block after the last one.
// The framer guarantees that the fragments of a block are consecutive.
func (c *conn) handleHeaderFragment(block []byte, isLast bool, now int64) error {
	if c.headerBytes += len(block); c.headerBytes > maxSkippedBlock {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	if !isLast {
		c.block = append(c.block, block...)
		c.blockMemory.BeginWait()
		if !c.blockMemory.Set(int64(cap(c.block))) {
			return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
		}
		return nil
	}
	c.blockMemory.EndWait()
	if len(c.block) > 0 {
		block = append(c.block, block...)
		c.block = nil
		defer c.blockMemory.Set(0)
	}

	// Decode an oversized block only to keep the HPACK table in sync.
	c.header.tooLarge = c.headerBytes > maxHeaderBlock
	c.dec.SetEmitEnabled(!c.header.tooLarge)
	if _, err := c.dec.Write(block); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if err := c.dec.Close(); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}

	id, s := c.headerStreamID, c.trailersOf
	c.headerStreamID, c.trailersOf = 0, nil
	if s != nil {
		c.handleTrailers(s)
		return nil
	}
	c.openStream(id, now)
	return nil
}

// continuationCost is added to the size of a header block for each CONTINUATION frame, so that a flood of
// empty frames also reaches the limit.
const continuationCost = 1 << 10

// handleTrailers ends the client's side of s. gRPC requests have no trailers, so their fields are ignored.
func (c *conn) handleTrailers(s *stream) {
	switch {
	case s.clientEnded:
		c.resetStream(s.id, http2.ErrCodeStreamClosed)
	case !c.headerEndsStream || c.header.pseudo != 0 || c.header.malformed:
		c.resetStream(s.id, http2.ErrCodeProtocol)
	default:
		s.clientEnded = true
		if !s.checkContentLength(0) {
			c.resetStream(s.id, http2.ErrCodeProtocol)
		} else if s.m.stream != nil {
			s.deliver(nil, 0)
		} else {
			c.startHandler(s)
		}
	}
}

// checkContentLength counts n more bytes of the body, and reports whether the body is still consistent
// with content-length.
func (s *stream) checkContentLength(n int) bool {
	if s.contentLeft < 0 {
		return true
	}
	s.contentLeft -= int64(n)
	return s.contentLeft == 0 || (s.contentLeft > 0 && !s.clientEnded)
}

// openStream creates a stream for the header block that was just decoded, or rejects the request. A
// streaming handler starts immediately, and a unary one when its message has arrived.
func (c *conn) openStream(id uint32, now int64) {
	h := &c.header
	hasPseudoHeaders := h.pseudo == pseudoMethod|pseudoPath|pseudoScheme || h.pseudo == pseudoAll // RFC 9113, section 8.3.1
	lacksContent := c.headerEndsStream && h.contentLength > 0                                     // RFC 9113, section 8.1.1
	isMalformed := h.malformed || !hasPseudoHeaders || lacksContent
	if isMalformed && !h.tooLarge {
		c.mu.Lock()
		c.lastStreamID = id
		c.mu.Unlock()
		c.resetStream(id, http2.ErrCodeProtocol)
		return
	}

	s := &stream{
		c:           c,
		id:          id,
		started:     now,
		clientEnded: c.headerEndsStream,
		inEnd:       c.headerEndsStream,
		encoding:    h.encoding,
		contentLeft: h.contentLength,
	}
	s.recvWindow.Store(streamWindow)
	if len(h.custom) > 0 {
		s.fields = append(s.fieldsBuf[:0], h.custom...)
	}

	s.m = c.srv.methods[h.path]
	switch {
	case h.timeout > 0:
		s.DeadlineAt = now + int64(h.timeout)
	case s.m != nil && s.m.defaultTimeout > 0:
		s.DeadlineAt, s.serverDeadline = now+int64(s.m.defaultTimeout), true
	}

	st, httpStatus := h.validate(c.srv, s.m)
	switch {
	case c.rejectStatus != nil && httpStatus == 0:
		st = c.rejectStatus
	case c.rejectStatus == nil && httpStatus != 0 && c.srv.opts.HTTP != nil:
		s.m, s.web, httpStatus = webMethod, newWebRequest(h, c.headerEndsStream), 0
		s.DeadlineAt, s.serverDeadline = 0, false
	}
	if st != nil || httpStatus != 0 {
		if s.m == nil {
			s.m = &method{} // report no path, because a client can invent any number of them
		}
		if c.addStream(s) {
			if httpStatus != 0 {
				c.rejectHTTP(s, httpStatus)
			} else {
				c.reject(s, st)
			}
		}
		return
	}

	rejection := c.throttle()
	if s.m.stream != nil {
		s.dataReady = make(chan struct{}, 1)
	}
	if !c.addStream(s) {
		return
	}

	switch {
	case rejection != nil:
		c.reject(s, rejection)
	case s.m.stream != nil:
		c.startHandler(s)
	case s.clientEnded:
		c.reject(s, errNoMessage)
	}
}

var (
	errNoMessage     = status.New(codes.Internal, "the request has no message")
	errNotOneMessage = status.New(codes.Internal, "the request is not exactly one complete message")
)

// throttle applies the caller's rate limit to the request whose headers were just read. It pauses the
// read loop while the caller is over its rate, and returns nil if the request may proceed.
func (c *conn) throttle() *status.Status {
	if c.srv.opts.Caller == nil || strings.HasPrefix(c.header.path, healthService) {
		return nil
	}
	token, ok := fieldValue(c.header.custom, "token")
	if !ok {
		token, _ = fieldValue(c.header.custom, "authorization")
	}
	if !c.callerResolved || token != c.callerToken {
		c.caller, c.callerToken, c.callerResolved = c.srv.opts.Caller(c.principal, token), token, true
		if c.caller != nil {
			if err := c.setClient(new(c.caller.Principal())); err != nil {
				c.callerResolved = false // the next request asks again
				return status.New(codes.ResourceExhausted, errs.From(err).Message)
			}
		}
	}

	pause, allowed := c.caller.Take()
	if pause > 0 {
		limits.Pause(context.Background(), pause)
		c.markRead() // keepalive must not blame the client for this pause
	}
	if !allowed {
		return rateLimited(c.caller)
	}
	return nil
}

const healthService = "/grpc.health.v1."

func rateLimited(caller *limits.Caller) *status.Status {
	return status.New(codes.ResourceExhausted, caller.Rejection().Message)
}

// validate returns a gRPC status if the request must be rejected, or an HTTP status code if it is not a gRPC request.
func (h *requestHeader) validate(srv *Server, m *method) (*status.Status, int) {
	switch {
	case h.tooLarge:
		return status.Newf(codes.ResourceExhausted, "the request headers exceed the limit of %d bytes", maxHeaderBlock), 0
	case h.grpcError != "":
		return status.New(codes.Internal, h.grpcError), 0
	case h.method != "POST":
		return nil, 405
	case h.contentType != contentType && !strings.HasPrefix(h.contentType, contentType+"+") &&
		!strings.HasPrefix(h.contentType, contentType+";"):
		return nil, 415
	case m == nil:
		return status.New(codes.Unimplemented, srv.unknownMethodMessage(h.path)), 0
	case h.encoding != "" && h.encoding != encoding.Identity && encoding.GetCompressor(h.encoding) == nil:
		return status.Newf(codes.Unimplemented, "grpc: Decompressor is not installed for grpc-encoding %q", h.encoding), 0
	}
	return nil, 0
}

// addStream registers s and reports whether it was accepted. It sends REFUSED_STREAM after the final
// GOAWAY, or if a limit is reached.
func (c *conn) addStream(s *stream) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}

	c.lastStreamID = s.id
	if c.sentFinalGoAway.Load() || len(c.streams) >= int(c.srv.opts.MaxStreams) ||
		c.orphans >= maxOrphans || c.pendingBytes+c.headerBytes > maxPendingBytes ||
		c.w.OverBudget() || !c.memory.Set(int64(c.pendingBytes+c.headerBytes)) {
		// REFUSED_STREAM lets the client retry on another server. Unlock first: the writer may close the
		// connection, which locks c.mu.
		c.mu.Unlock()
		c.writeControl(func(b []byte) []byte { return appendReset(b, s.id, http2.ErrCodeRefusedStream) })
		c.mu.Lock()
		return false
	}

	s.sendWindow = c.initialSendWindow
	s.pendingBytes = c.headerBytes
	c.pendingBytes += s.pendingBytes
	c.streams[s.id] = s
	if s.DeadlineAt != 0 {
		c.deadlines.Schedule(s.DeadlineAt)
	}
	return true
}

// maxOrphans limits the handlers that still run after their stream was reset. Options.MaxStreams counts
// only open streams, so a client could otherwise start any number of handlers by resetting each stream
// immediately (the "rapid reset" attack).
const maxOrphans = 4096

// finishStream unregisters s before its final frames are sent. removed is true if s was already
// unregistered; the caller must then send nothing. idle is true if no streams remain.
func (c *conn) finishStream(s *stream) (removed, idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if removed = s.removed; removed {
		if s.handlerStarted {
			c.orphans--
		}
		return removed, len(c.streams) == 0
	}
	c.removeLocked(s)
	return removed, len(c.streams) == 0
}

// abortStream unregisters and cancels s without a response. Its results are those of finishStream.
func (c *conn) abortStream(s *stream) (removed, idle bool) {
	c.mu.Lock()
	if removed = s.removed; !removed {
		if s.handlerStarted {
			c.orphans++
		}
		c.removeLocked(s)
		c.wakeSendersLocked()
	}
	idle = len(c.streams) == 0
	c.mu.Unlock()
	if !removed {
		s.Cancel(context.Canceled, nil)
		if !s.handlerStarted {
			c.reportResult(s, statusOf(s.Err()).Code())
		}
	}
	return removed, idle
}

func (c *conn) removeLocked(s *stream) {
	s.removed = true
	delete(c.streams, s.id)
	c.endMessageLocked(s)
	c.pendingBytes -= s.pendingBytes
	c.memory.Set(int64(c.pendingBytes))
	s.pendingBytes = 0
}

func (c *conn) startHandler(s *stream) {
	c.mu.Lock()
	if s.removed || c.closed {
		c.mu.Unlock()
		return
	}
	s.handlerStarted = true
	c.endMessageLocked(s)
	w := c.pool.Take()
	c.mu.Unlock()
	c.pool.Start(w, s)
}

// handleReset handles the client's RST_STREAM.
func (c *conn) handleReset(id uint32) error {
	c.mu.Lock()
	if c.isUnopenedLocked(id) {
		c.mu.Unlock()
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	s := c.streams[id]
	c.mu.Unlock()
	if s != nil {
		_, idle := c.abortStream(s)
		c.closeIfDrained(idle)
	}
	return nil
}

// expireIncomplete ends a request whose deadline passed before it had fully arrived. It does nothing once
// the handler has started, because the handler then ends the stream. It runs concurrently with the read
// loop.
func (c *conn) expireIncomplete(s *stream) {
	c.mu.Lock()
	if s.handlerStarted || s.removed {
		c.mu.Unlock()
		return
	}
	c.removeLocked(s)
	idle := len(c.streams) == 0
	c.mu.Unlock()

	c.writeControl(func(b []byte) []byte {
		if !s.serverDeadline {
			return appendReset(b, s.id, http2.ErrCodeCancel)
		}
		// The client set no deadline, so it expects a status.
		return appendReset(c.appendErrorTrailers(b, s, errRequestTimeout), s.id, http2.ErrCodeNo)
	})
	c.reportResult(s, codes.DeadlineExceeded)
	c.closeIfDrained(idle)
}

var errRequestTimeout = status.New(codes.DeadlineExceeded, "the request did not arrive in time")

// resetStream aborts a stream and sends RST_STREAM.
func (c *conn) resetStream(id uint32, code http2.ErrCode) {
	c.mu.Lock()
	s := c.streams[id]
	c.mu.Unlock()
	if s != nil {
		removed, idle := c.abortStream(s)
		defer c.closeIfDrained(idle)
		if removed {
			return // the response is already being sent
		}
	}
	c.writeControl(func(b []byte) []byte { return appendReset(b, id, code) })
}

// reject responds with st without running a handler.
func (c *conn) reject(s *stream, st *status.Status) {
	removed, idle := c.finishStream(s)
	if !removed {
		c.writeControl(func(b []byte) []byte { return c.appendErrorAndReset(b, s, st) })
	}
	c.reportResult(s, st.Code())
	c.closeIfDrained(idle)
}

func (c *conn) rejectHTTP(s *stream, code int) {
	removed, idle := c.finishStream(s)
	if !removed {
		c.writeControl(func(b []byte) []byte {
			block := appendField(c.enc.beginBlock(nil), ":status", fmt.Sprint(code))
			b = appendHeaders(b, s.id, true /* endStream */, block)
			return s.appendResetIfOpen(b)
		})
	}
	c.closeIfDrained(idle)
}

// reportResult calls Options.After for a request that has ended.
func (c *conn) reportResult(s *stream, code codes.Code) {
	if f := c.srv.opts.After; f != nil {
		f(Result{Method: s.m.path, Stream: s.m.stream != nil, Code: code, Duration: durationSince(s.started)})
	}
}

// checkPrefix validates the compression flag and the length of a message, before the rest has arrived.
func (s *Server) checkPrefix(b []byte) *status.Status {
	if b[0] > 1 {
		return status.Newf(codes.Internal, "grpc: received unexpected payload format %d", b[0])
	}
	if n := binary.BigEndian.Uint32(b[1:]); uint64(n) > uint64(s.opts.MaxRequestBytes) {
		return status.Newf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", n, s.opts.MaxRequestBytes)
	}
	return nil
}

// unaryMessage returns the single message in s.req, decompressed.
func (s *stream) unaryMessage() ([]byte, error) {
	b := s.req
	if len(b) < prefixSize || uint64(len(b)-prefixSize) != uint64(binary.BigEndian.Uint32(b[1:])) {
		return nil, status.Error(codes.Internal, "the request is not exactly one complete message")
	}
	return s.decompress(b[0], b[prefixSize:])
}

func durationSince(start int64) time.Duration { return time.Duration(link.Nano() - start) }
