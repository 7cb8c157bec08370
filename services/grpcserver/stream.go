package grpcserver

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/internal/link"
	"nekoq/services/memory"
)

// stream is an HTTP/2 stream, which carries one request. It is also the handler's context.
type stream struct {
	link.Context
	c              *conn
	m              *method
	web            *webRequest // nil for gRPC
	id             uint32
	started        int64 // link.Nano()
	serverDeadline bool  // the deadline comes from Options.Limits
	encoding       string
	fields         []hpack.HeaderField // request metadata; stored in fieldsBuf if it fits
	fieldsBuf      [2]hpack.HeaderField
	account        memory.Account

	// Owned by the read loop. A unary handler takes these over when it starts.
	req           []byte // a unary request: length prefix and message
	prefixChecked bool
	clientEnded   bool  // END_STREAM was received
	reqCredit     int64 // bytes of req that no WINDOW_UPDATE has covered yet
	contentLeft   int64 // remainder of content-length; negative if absent

	recvWindow atomic.Int64 // bytes that the client may still send

	// Guarded by conn.mu.
	sendWindow     int64 // bytes that the server may still send
	pendingBytes   int   // this stream's part of conn.pendingBytes
	removed        bool  // finished or reset, and no longer in conn.streams
	handlerStarted bool
	inMessage      bool // see beginMessageLocked

	mu        sync.Mutex
	in        []byte // input of a streaming handler, unread from inOff on
	inOff     int
	inEnd     bool
	credit    int64         // received bytes that no WINDOW_UPDATE has covered yet
	dataReady chan struct{} // signals new input; capacity 1

	headersSent bool // owned by the handler
	headers     metadata.MD
	trailers    metadata.MD
}

// serverDeadlineKey is the context key for the result of Limited.
type serverDeadlineKey struct{}

// Limited reports whether a request's deadline comes from Options.Limits and not from the client.
func Limited(ctx context.Context) bool {
	serverDeadline, _ := ctx.Value(serverDeadlineKey{}).(bool)
	return serverDeadline
}

// streamKey is the context key for the *stream.
type streamKey struct{}

// These are grpc-go's private context keys for a request's metadata, stream and peer.
var (
	mdKey        = link.KeyOf(func(ctx context.Context) { metadata.FromIncomingContext(ctx) })
	transportKey = link.KeyOf(func(ctx context.Context) { grpc.ServerTransportStreamFromContext(ctx) })
	peerKey      = link.KeyOf(func(ctx context.Context) { peer.FromContext(ctx) })
)

// Value implements context.Context.
func (s *stream) Value(key any) any {
	switch key {
	case streamKey{}, batchStreamKey{}:
		return s
	case auth.ContextKey:
		return &s.c.principal
	case memory.ContextKey:
		return &s.account
	case mdKey:
		return toMetadata(s.fields)
	case transportKey:
		return transportStream{s}
	case serverDeadlineKey{}:
		return s.serverDeadline
	case peerKey:
		return &peer.Peer{Addr: s.c.nc.RemoteAddr(), LocalAddr: s.c.nc.LocalAddr()}
	}
	return nil
}

// Header returns the first value of a header of the request of ctx. It is cheaper than
// metadata.FromIncomingContext, and also works with grpc-go's server.
func Header(ctx context.Context, name string) (string, bool) {
	if s, ok := ctx.Value(streamKey{}).(*stream); ok {
		return fieldValue(s.fields, name)
	}
	if v := metadata.ValueFromIncomingContext(ctx, name); len(v) > 0 {
		return v[0], true
	}
	return "", false
}

// serve runs the handler in a worker.
func (s *stream) serve() {
	s.account.Budget = s.c.srv.opts.Requests
	defer s.account.Close()

	switch {
	case s.web != nil:
		s.serveWeb()
	case s.m.stream != nil:
		s.finish(s.c.srv.runRecovering(s.m.path, func() error { return s.m.stream.Handler(s.m.impl, serverStream{s}) }))
	default:
		s.serveUnary()
	}
}

var responseBuffers = sync.Pool{New: func() any { return &responseBuffer{b: make([]byte, 0, 512)} }}

type responseBuffer struct{ b []byte }

// maxPooledBufferBytes is the largest buffer that is returned to responseBuffers.
const maxPooledBufferBytes = 64 << 10

func (s *stream) serveUnary() {
	buf := responseBuffers.Get().(*responseBuffer)
	out := append(buf.b[:0], 0, 0, 0, 0, 0)
	err := s.c.srv.runRecovering(s.m.path, func() (err error) {
		out, err = s.callUnary(out)
		return err
	})
	if err == nil && len(out)-prefixSize > maxResponseBytes {
		err = status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)",
			len(out)-prefixSize, maxResponseBytes)
	}
	if err != nil {
		s.finish(err)
	} else {
		binary.BigEndian.PutUint32(out[1:], uint32(len(out)-prefixSize))
		s.reply(out)
	}

	if cap(out) <= maxPooledBufferBytes {
		buf.b = out
		responseBuffers.Put(buf)
	}
}

const maxResponseBytes = 1<<31 - 1

// callUnary admits and decodes the request, runs the handler, and appends the encoded response to out.
func (s *stream) callUnary(out []byte) ([]byte, error) {
	msg, err := s.unaryMessage()
	if err != nil {
		return out, err
	}
	if admit := s.c.srv.opts.Admit; admit != nil && len(msg) > LargeRequest {
		if err := admit(s); err != nil {
			return out, err
		}
	}
	if err := s.account.Reserve(s, int64(len(msg))); err != nil {
		return out, status.Error(codes.ResourceExhausted, err.Error())
	}

	reply, err := s.m.unary.Handler(s.m.impl, s, func(v any) error { return s.c.srv.decode(msg, v) }, nil)
	if err != nil {
		return out, err
	}
	return s.c.srv.encode(out, reply)
}

func (s *Server) decode(b []byte, v any) error {
	if s.opts.Check != nil {
		if err := s.opts.Check(b, v); err != nil {
			return err
		}
	}

	if s.opts.Decode != nil && s.opts.Decode(b, v) {
		return nil
	}
	m, ok := v.(proto.Message)
	if !ok {
		return status.Errorf(codes.Internal, "grpc: %T is not a protobuf message", v)
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	return nil
}

// Raw is an encoded message, for SendMsg.
type Raw []byte

func (s *Server) encode(out []byte, v any) ([]byte, error) {
	if s.opts.Encode != nil {
		if b, ok := s.opts.Encode(out, v); ok {
			return b, nil
		}
	}
	switch m := v.(type) {
	case Raw:
		return append(out, m...), nil
	case proto.Message:
		b, err := proto.MarshalOptions{}.MarshalAppend(out, m)
		if err != nil {
			return out, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
		}
		return b, nil
	}
	return out, status.Errorf(codes.Internal, "grpc: %T is not a protobuf message", v)
}

// decompress returns b, decompressed if the message's compression flag is set.
func (s *stream) decompress(compressed byte, b []byte) ([]byte, error) {
	if compressed == 0 {
		return b, nil
	}

	compressor := encoding.GetCompressor(s.encoding)
	if compressor == nil {
		return nil, status.Errorf(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}
	r, err := compressor.Decompress(bytes.NewReader(b))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the received message: %v", err)
	}

	maxBytes := s.c.srv.opts.MaxRequestBytes
	out, err := io.ReadAll(io.LimitReader(r, int64(maxBytes)+1))
	switch {
	case err != nil:
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the received message: %v", err)
	case len(out) > maxBytes:
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: message after decompression larger than max %d", maxBytes)
	}
	return out, nil
}

// runRecovering runs handler, and converts a panic into an Internal error for this request.
func (s *Server) runRecovering(method string, handler func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("a handler panicked", "method", method, "panic", p, "stack", string(debug.Stack()))
			err = status.Error(codes.Internal, "internal server error; see the server log for details")
		}
	}()
	return handler()
}

// reply sends a unary response; msg includes the length prefix. In the fast path, where msg fits into one
// frame and both send windows, headers, data and trailers are queued in one step.
func (s *stream) reply(msg []byte) {
	c := s.c
	c.mu.Lock()
	n := int64(len(msg))
	if s.removed || n > maxFrameSize || n > s.sendWindow || n > c.sendWindow || s.headers != nil || s.headersSent {
		c.mu.Unlock()
		s.replySlowPath(msg)
		return
	}

	s.sendWindow -= n
	c.sendWindow -= n
	s.removed = true
	delete(c.streams, s.id)
	c.pendingBytes -= s.pendingBytes
	c.memory.Set(int64(c.pendingBytes))
	idle := len(c.streams) == 0
	c.mu.Unlock()

	s.Cancel(context.Canceled, nil)
	if c.w.BeginResponse(nil, len(msg)) == nil { // a single frame is never too large for the writer
		b := s.appendResponseHeaders(c.w.Buf)
		b = append(appendFrameHeader(b, len(msg), http2.FrameData, 0, s.id), msg...)
		c.w.Buf = s.appendOKTrailers(b)
		c.markSent()
		c.w.End(idle)
	}

	c.reportResult(s, codes.OK)
	c.closeIfDrained(idle)
}

func (s *stream) replySlowPath(msg []byte) {
	if err := s.send(msg, false /* buffered */); err != nil {
		s.finish(err)
		return
	}
	s.finish(nil)
}

// markSent records that headers or data were sent, so that handlePing does not count the client's next
// ping as a strike.
func (c *conn) markSent() {
	if c.silentSincePing.Load() {
		c.silentSincePing.Store(false)
	}
}

// appendResponseHeaders appends the frames that precede the first message.
func (s *stream) appendResponseHeaders(b []byte) []byte {
	start := len(b)
	b = appendFrameHeader(b, 0, http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.id)
	b = s.c.enc.appendResponseFields(b)
	if len(s.headers) > 0 {
		block := appendMetadata(slices.Clone(b[start+frameHeaderSize:]), s.headers)
		return appendHeaders(b[:start], s.id, false /* endStream */, block)
	}
	b[start+2] = byte(len(b) - start - frameHeaderSize) // patch the frame length, which fits into its last byte
	return b
}

// appendOKTrailers appends the trailers of a successful response.
func (s *stream) appendOKTrailers(b []byte) []byte {
	start := len(b)
	b = appendFrameHeader(b, 0, http2.FrameHeaders, http2.FlagHeadersEndHeaders|http2.FlagHeadersEndStream, s.id)
	b = s.c.enc.appendStatusOK(b)
	if len(s.trailers) > 0 {
		block := appendMetadata(slices.Clone(b[start+frameHeaderSize:]), s.trailers)
		return appendHeaders(b[:start], s.id, true /* endStream */, block)
	}
	b[start+2] = byte(len(b) - start - frameHeaderSize)
	return b
}

// appendErrorAndReset appends the trailers for st, and RST_STREAM if the client is still sending.
func (c *conn) appendErrorAndReset(b []byte, s *stream, st *status.Status) []byte {
	return s.appendResetIfOpen(c.appendErrorTrailers(b, s, st))
}

func (c *conn) appendErrorTrailers(b []byte, s *stream, st *status.Status) []byte {
	var block []byte
	switch {
	case s.headersSent:
		block = c.enc.beginBlock(nil)
	case len(s.headers) > 0: // the handler's headers must not end up in the trailers
		b = s.appendResponseHeaders(b)
		block = c.enc.beginBlock(nil)
	default: // a Trailers-Only response
		block = c.enc.appendResponseFields(nil)
	}

	block = appendField(block, "grpc-status", strconv.Itoa(int(st.Code())))
	block = appendField(block, "grpc-message", percentEncode(st.Message()))
	if p := st.Proto(); p != nil && len(p.Details) > 0 {
		if details, err := proto.Marshal(p); err == nil {
			block = appendField(block, "grpc-status-details-bin", base64.RawStdEncoding.EncodeToString(details))
		}
	}
	block = appendMetadata(block, s.trailers)
	return appendHeaders(b, s.id, true /* endStream */, block)
}

// appendResetIfOpen appends RST_STREAM if the client is still sending although the response is complete.
func (s *stream) appendResetIfOpen(b []byte) []byte {
	if s.halfClosed() {
		return b
	}
	return appendReset(b, s.id, http2.ErrCodeNo)
}

// halfClosed reports whether the client has ended its side of the stream.
func (s *stream) halfClosed() bool {
	if s.dataReady == nil {
		return s.clientEnded
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inEnd
}

func appendMetadata(b []byte, md metadata.MD) []byte {
	for name, values := range md {
		if isReservedHeader(name) {
			continue
		}
		for _, v := range values {
			if len(name) > 4 && name[len(name)-4:] == "-bin" {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			if isValidMetadata(name, v) { // a client may close the connection on an invalid value
				b = appendField(b, strings.ToLower(name), v)
			}
		}
	}
	return b
}

// isValidMetadata reports whether gRPC allows the value under that name.
func isValidMetadata(name, v string) bool {
	if strings.HasSuffix(name, "-bin") {
		return true // sent as base64
	}
	return !strings.ContainsFunc(v, func(r rune) bool { return r < ' ' || r > '~' })
}

func isReservedHeader(name string) bool {
	switch name {
	case "", "content-type", "grpc-status", "grpc-message", "grpc-status-details-bin", "grpc-encoding", "te":
		return true
	}
	return name[0] == ':'
}

// statusOf converts a handler's error to a status, as grpc-go does.
func statusOf(err error) *status.Status {
	if st, ok := status.FromError(err); ok {
		return st
	}
	return status.FromContextError(err)
}

// finish ends the stream with the status of err.
func (s *stream) finish(err error) {
	st := statusOf(err)
	c := s.c
	removed, idle := c.finishStream(s)
	s.Cancel(context.Canceled, nil)

	if !removed && c.w.Begin(nil, nil, false /* urgent */) == nil {
		if st.Code() == codes.OK {
			b := c.w.Buf
			if !s.headersSent {
				b = s.appendResponseHeaders(b)
			}
			c.w.Buf = s.appendResetIfOpen(s.appendOKTrailers(b))
		} else {
			c.w.Buf = c.appendErrorAndReset(c.w.Buf, s, st)
		}
		c.markSent()
		c.w.End(idle)
	}

	c.reportResult(s, st.Code())
	c.closeIfDrained(idle)
}

// errSendBufferFull uses Unavailable, after which clients resume a watch or retry a read, but do not retry a write.
var errSendBufferFull = status.New(codes.Unavailable,
	"the client is not reading, and the response cannot be buffered: "+link.ErrMemoryLimit.Message)

// send writes msg as DATA frames, subject to flow control. A gRPC message must include its length prefix.
// If buffered is true, the last frame waits for the next write or flush.
func (s *stream) send(msg []byte, buffered bool) error {
	c := s.c
	reservation := sendReservation{conn: c, size: int64(len(msg))}
	defer reservation.release()
	if len(msg) > maxFrameSize && !reservation.acquire() {
		return errSendBufferFull.Err()
	}

	for len(msg) > 0 {
		n, err := c.acquireWindow(s, min(len(msg), maxFrameSize), &reservation)
		if err != nil {
			return statusOf(err).Err()
		}
		if err := c.w.BeginResponse(s.Done(), n); err != nil {
			c.releaseWindow(n)
			return status.FromContextError(context.Canceled).Err()
		}

		b := c.w.Buf
		if !s.headersSent {
			s.headersSent = true
			b = s.appendResponseHeaders(b)
		}
		c.w.Buf = append(appendFrameHeader(b, n, http2.FrameData, 0, s.id), msg[:n]...)

		msg = msg[n:]
		reservation.advance(n)
		c.markSent()
		if buffered && len(msg) == 0 {
			c.w.EndBuffered()
		} else {
			c.w.End(false /* lone */)
		}
	}
	return nil
}

// deliver queues data for a streaming handler and wakes it. n is the frame's length including padding.
func (s *stream) deliver(data []byte, n int64) {
	s.mu.Lock()
	if s.inOff == len(s.in) {
		s.in, s.inOff = s.in[:0], 0
	} else if s.inOff > len(s.in)/2 {
		s.in, s.inOff = s.in[:copy(s.in, s.in[s.inOff:])], 0
	}
	s.in = append(s.in, data...)
	s.credit += n
	s.inEnd = s.clientEnded
	s.mu.Unlock()
	wake.Notify(s.dataReady)
}

// nextMessage blocks until a message arrives or the stream ends. It returns context.Canceled if done is closed first.
func (s *stream) nextMessage(done <-chan struct{}) (compressed byte, msg []byte, err error) {
	for {
		compressed, msg, ok, err := s.pollMessage()
		if ok || err != nil {
			return compressed, msg, err
		}
		select {
		case <-s.dataReady:
		case <-s.Done():
		case <-done:
			return 0, nil, context.Canceled
		}
	}
}

// pollMessage returns the next message if it has fully arrived, and io.EOF after the last one.
func (s *stream) pollMessage() (compressed byte, msg []byte, ok bool, err error) {
	s.mu.Lock()
	in := s.in[s.inOff:]
	end := s.inEnd

	if len(in) >= prefixSize {
		if st := s.c.srv.checkPrefix(in); st != nil {
			s.mu.Unlock()
			return 0, nil, false, st.Err()
		}
		if n := prefixSize + int(binary.BigEndian.Uint32(in[1:])); len(in) >= n {
			s.inOff += n
			msg = slices.Clone(in[prefixSize:n])
			compressed = in[0]
			s.returnCreditAndUnlock(s.credit - int64(len(s.in)-s.inOff))
			s.c.releasePending(s, n)
			return compressed, msg, true, nil
		}
	}

	s.returnCreditAndUnlock(s.credit) // otherwise a message larger than the window could never complete
	if err := s.Err(); err != nil {
		return 0, nil, false, status.FromContextError(err).Err()
	}
	switch {
	case end && len(in) > 0:
		return 0, nil, false, status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
	case end:
		return 0, nil, false, io.EOF
	}
	return 0, nil, false, nil
}

// returnCreditAndUnlock releases s.mu, which the caller holds, and sends a WINDOW_UPDATE for n bytes. It
// skips an update of less than a quarter of the window, since the client then has most of it left.
func (s *stream) returnCreditAndUnlock(n int64) {
	if n < streamWindow/4 {
		s.mu.Unlock()
		return
	}
	s.credit -= n
	s.mu.Unlock()
	s.recvWindow.Add(n)
	s.c.writeControl(func(b []byte) []byte { return appendWindowUpdate(b, s.id, uint32(n)) })
}
