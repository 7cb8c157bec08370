package grpcserver

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/status"

	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
)

const (
	// The receive windows of each stream and of the connection.
	streamWindow = 1 << 20
	connWindow   = 16 << 20
	// defaultWindow is HTTP/2's window size before any SETTINGS or WINDOW_UPDATE frame.
	defaultWindow = 65535
	maxWindow     = math.MaxInt32

	// handshakeTimeout bounds the wait for the first frames of a connection.
	handshakeTimeout = 10 * time.Second
	// goAwayGrace is the maximum time between the two GOAWAY frames of a drain, during which new streams
	// are still accepted.
	goAwayGrace = time.Second
	// maxPendingBytes limits the request bytes that one connection buffers.
	maxPendingBytes = 64 << 20
	// minIdlePingInterval is the minimum time between pings of a client without open streams.
	// maxPingStrikes is the number of early pings that are tolerated. Both match grpc-go.
	minIdlePingInterval = 2 * time.Hour
	maxPingStrikes      = 2
)

// conn is an HTTP/2 connection. Its read loop decodes frames and hands requests to worker goroutines.
type conn struct {
	srv          *Server
	nc           net.Conn
	principal    auth.Principal
	rejectStatus *status.Status                 // if not nil, every request fails with this status
	client       atomic.Pointer[auth.Principal] // principal, or the one from SetClient; read by other goroutines
	since        time.Time
	goingAway    chan struct{} // closed when draining is set
	w            *link.Writer
	enc          headerEncoder // guarded by w
	in           *reader
	fr           *http2.Framer
	dec          *hpack.Decoder

	// Owned by the read loop.
	header           requestHeader
	headerStreamID   uint32  // stream whose header block is being read, 0 for none
	trailersOf       *stream // set if that block is the trailers of an open stream
	headerEndsStream bool    // that block ends the stream
	headerBytes      int
	block            []byte // fragments of that block, if it spans several frames
	blockMemory      link.Reservation
	recvWindow       int64 // bytes that the client may still send
	gotSettings      bool  // the client's first SETTINGS frame has arrived
	lastPing         int64 // link.Nano()
	caller           *limits.Caller
	callerToken      string // the token from which caller was resolved
	callerResolved   bool
	pingStrikes      int
	ackTimer         *time.Timer // flushes the acknowledgement of a ping; harmless once the connection is closed

	// Owned by tick.
	sincePingSent, sinceLastRead time.Duration
	pingSent                     bool

	silentSincePing atomic.Bool // no headers or data were sent since the client's last ping
	readSinceTick   atomic.Bool
	sentFinalGoAway atomic.Bool // set under mu

	mu                sync.Mutex
	streams           map[uint32]*stream
	lastStreamID      uint32           // highest stream ID that the client has opened
	pendingBytes      int              // buffered request bytes of all streams
	memory            link.Reservation // reserves pendingBytes
	partialMessages   int              // see beginMessageLocked
	sendWindow        int64            // bytes that the server may still send
	initialSendWindow int64            // send window of a new stream
	windowChanged     chan struct{}
	deadlines         link.Sweeper
	pool              link.Pool[*stream]
	handshakeDone     bool // the preface was read and the server's SETTINGS are queued
	orphans           int  // handlers that still run although their stream was reset
	draining          bool
	closed            bool
	tickTimer         *time.Timer
	drainTimer        *time.Timer
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{
		srv: s, nc: nc, streams: map[uint32]*stream{}, sendWindow: defaultWindow,
		initialSendWindow: defaultWindow, recvWindow: connWindow, since: time.Now(),
		goingAway: make(chan struct{}),
	}
	c.w = link.NewWriter(nc, c.fail)
	c.w.Memory.Share, c.memory.Share, c.blockMemory.Share = s.opts.Room, s.opts.Room, s.opts.Room
	c.w.Memory.Owner, c.memory.Owner, c.blockMemory.Owner = c, c, c
	c.in = newReader(nc, c.markRead)
	c.fr = http2.NewFramer(io.Discard, c.in) // only for reading; see frames.go for writing
	c.fr.SetReuseFrames()
	c.fr.SetMaxReadFrameSize(maxFrameSize)
	c.dec = newDecoder(c.header.addField)
	c.deadlines.Run = c.expireStreams
	c.pool.Mu, c.pool.Serve = &c.mu, (*stream).serve
	return c
}

func (c *conn) markRead() {
	if !c.readSinceTick.Load() {
		c.readSinceTick.Store(true)
	}
	c.w.NoteRead()
}

func (c *conn) serve() {
	_ = c.nc.SetDeadline(time.Now().Add(handshakeTimeout))
	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		c.w.Run()
	}()

	err := c.handshake()
	if err != nil {
		c.srv.log.Debug("connection refused", "peer", c.nc.RemoteAddr().String(), "error", err)
	} else {
		c.principal, c.rejectStatus = c.srv.opts.Principal(c.nc), c.srv.opts.Refuse(c.nc)
		c.client.Store(&c.principal)
		c.startTicks()
		err = c.readLoop()
		c.sendErrorGoAway(err)
	}

	c.fail(err)
	c.blockMemory.Set(0)
	c.pool.Wait()
	<-flushed
}

// handshake reads the client's preface and sends the server's SETTINGS.
func (c *conn) handshake() error {
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(c.in, preface); err != nil {
		return err
	}
	if string(preface) != http2.ClientPreface {
		return errs.New(errs.ProtocolViolation, "the connection does not start with the HTTP/2 preface")
	}
	out := appendSettings(nil,
		http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: c.srv.opts.MaxStreams},
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: streamWindow},
		http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderBlock})
	// The read loop leaves writing to the writer goroutine. On an unbuffered pipe, a direct write could
	// deadlock with a client that writes first.
	c.writeControl(func(b []byte) []byte { return append(b, appendWindowUpdate(out, 0, connWindow-defaultWindow)...) })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handshakeDone = true
	return nil
}

// readLoop handles frames until the connection ends. It returns an http2.ConnectionError if the client
// violates the protocol.
func (c *conn) readLoop() error {
	var now int64
	sameRead := false // frames from one system call share one clock reading
	for {
		fh, err := c.fr.ReadFrameHeader()
		if err != nil {
			return err
		}

		f, err := c.fr.ReadFrameForHeader(fh)
		if se, ok := errors.AsType[http2.StreamError](err); ok && c.gotSettings {
			if err := c.handleStreamError(fh, se); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return err
		}

		if !c.gotSettings {
			if fh.Type != http2.FrameSettings || fh.Flags.Has(http2.FlagSettingsAck) {
				return http2.ConnectionError(http2.ErrCodeProtocol)
			}
			c.gotSettings = true
			_ = c.nc.SetDeadline(time.Time{})
		}

		if !sameRead {
			now = link.Nano()
		}
		sameRead = c.in.buffered()
		if err := c.handleFrame(f, now); err != nil {
			return err
		}
	}
}

// handleStreamError resets the stream of a malformed frame, or returns a connection error if that is not enough.
func (c *conn) handleStreamError(fh http2.FrameHeader, se http2.StreamError) error {
	// Skipping a header block would desynchronize the HPACK tables.
	if fh.Type == http2.FrameHeaders || c.isUnopened(se.StreamID) {
		return http2.ConnectionError(se.Code)
	}
	c.resetStream(se.StreamID, se.Code)
	return nil
}

// isUnopened reports whether the client never opened the stream, which RFC 9113 calls idle.
func (c *conn) isUnopened(id uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isUnopenedLocked(id)
}

func (c *conn) isUnopenedLocked(id uint32) bool { return id > c.lastStreamID || id%2 == 0 }

func (c *conn) handleFrame(f http2.Frame, now int64) error {
	switch f := f.(type) {
	case *http2.DataFrame:
		return c.handleData(f)
	case *http2.HeadersFrame:
		return c.handleHeaders(f, now)
	case *http2.ContinuationFrame:
		c.headerBytes += continuationCost
		return c.handleHeaderFragment(f.HeaderBlockFragment(), f.HeadersEnded(), now)
	case *http2.WindowUpdateFrame:
		return c.handleWindowUpdate(f.StreamID, int64(f.Increment))
	case *http2.RSTStreamFrame:
		return c.handleReset(f.StreamID)
	case *http2.SettingsFrame:
		return c.handleSettings(f)
	case *http2.PingFrame:
		return c.handlePing(f, now)
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	return nil // ignore PRIORITY, GOAWAY and unknown frames
}

// writeControl queues the small frames that its argument appends, without waiting for buffer space.
func (c *conn) writeControl(frames func(b []byte) []byte) {
	if c.w.Begin(nil, nil, true /* urgent */) == nil {
		c.w.Buf = frames(c.w.Buf)
		c.w.End(false /* lone */)
	}
}

func (c *conn) handleSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}

	tableSize := uint32(math.MaxUint32)
	err := f.ForeachSetting(func(s http2.Setting) error {
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingInitialWindowSize:
			return c.setInitialWindow(int64(s.Val))
		case http2.SettingHeaderTableSize:
			tableSize = min(tableSize, s.Val)
		}
		return nil
	})
	if err != nil {
		return err
	}

	c.writeControl(func(b []byte) []byte {
		c.enc.limitTableSize(tableSize)
		return appendFrameHeader(b, 0, http2.FrameSettings, http2.FlagSettingsAck, 0)
	})
	return nil
}

// setInitialWindow sets the send window of new streams, and adjusts open streams by the difference.
func (c *conn) setInitialWindow(size int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delta := size - c.initialSendWindow
	c.initialSendWindow = size
	for _, s := range c.streams {
		if s.sendWindow += delta; s.sendWindow > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
	}
	c.wakeSendersLocked()
	return nil
}

// handleWindowUpdate adds n to the send window of a stream, or of the connection if id is 0.
func (c *conn) handleWindowUpdate(id uint32, n int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	window := &c.sendWindow
	if id != 0 {
		if c.isUnopenedLocked(id) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		s := c.streams[id]
		if s == nil {
			return nil // the stream ended while the frame was in flight
		}
		window = &s.sendWindow
	}

	// RFC 9113 only requires resetting a stream whose window overflows. Closing the connection is
	// simpler, and no real client causes an overflow.
	if *window += n; *window > maxWindow {
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}
	c.wakeSendersLocked()
	return nil
}

func (c *conn) wakeSendersLocked() {
	if c.windowChanged != nil {
		close(c.windowChanged)
		c.windowChanged = nil
	}
}

// acquireWindow waits until the send windows of s and of the connection are both open, and takes up to
// want bytes from them. It reserves memory for the message before it waits.
func (c *conn) acquireWindow(s *stream, want int, reservation *sendReservation) (int, error) {
	for {
		c.mu.Lock()
		if s.removed || c.closed {
			c.mu.Unlock()
			return 0, context.Canceled
		}

		if n := min(int64(want), s.sendWindow, c.sendWindow); n > 0 {
			s.sendWindow -= n
			c.sendWindow -= n
			c.mu.Unlock()
			return int(n), nil
		}

		if c.windowChanged == nil {
			c.windowChanged = make(chan struct{})
		}
		windowChanged := c.windowChanged
		c.mu.Unlock()

		if !reservation.acquire() {
			return 0, errSendBufferFull.Err()
		}
		c.w.Flush(false /* lone */) // the client extends the window only after it gets the buffered data
		if !wake.Wait(s, windowChanged) {
			return 0, s.Err()
		}
	}
}

// releaseWindow returns n unsent bytes of an ended stream to the connection's send window. The client
// never receives these bytes, so it would send no WINDOW_UPDATE for them.
func (c *conn) releaseWindow(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendWindow += int64(n)
	c.wakeSendersLocked()
}

// handleData applies flow control and memory limits to a DATA frame, and passes its payload to the stream.
func (c *conn) handleData(f *http2.DataFrame) error {
	n := int64(f.Length)
	if c.recvWindow -= n; c.recvWindow < 0 {
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}

	// Replenish the connection's window in a few large steps.
	if increment := connWindow - c.recvWindow; increment >= connWindow/4 {
		c.recvWindow = connWindow
		c.writeControl(func(b []byte) []byte { return appendWindowUpdate(b, 0, uint32(increment)) })
	}

	c.mu.Lock()
	s, unopened := c.streams[f.StreamID], c.isUnopenedLocked(f.StreamID)
	var overLimit, lacksMemory bool
	if s != nil {
		s.pendingBytes += len(f.Data())
		c.pendingBytes += len(f.Data())
		if len(f.Data()) > 0 && !f.StreamEnded() {
			c.beginMessageLocked(s)
		}
		c.memory.Advance(len(f.Data()))
		overLimit = c.pendingBytes > maxPendingBytes
		lacksMemory = !overLimit && !c.memory.Set(int64(c.pendingBytes))
	}
	c.mu.Unlock()
	if lacksMemory {
		overLimit = !c.memory.Retry(c.reservePending)
	}

	if s == nil {
		if unopened {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		return nil // the stream ended while the frame was in flight
	}
	if s.clientEnded {
		c.resetStream(s.id, http2.ErrCodeStreamClosed)
		return nil
	}

	if s.recvWindow.Add(-n) < 0 {
		c.resetStream(s.id, http2.ErrCodeFlowControl)
		return nil
	}
	s.clientEnded = f.StreamEnded()
	if !s.checkContentLength(len(f.Data())) {
		c.resetStream(s.id, http2.ErrCodeProtocol)
		return nil
	}

	// A streaming handler receives data as it arrives. A unary handler starts when its request is complete.
	if s.m.stream != nil {
		if overLimit {
			c.resetStream(s.id, http2.ErrCodeEnhanceYourCalm)
			return nil
		}
		s.deliver(f.Data(), n)
		return nil
	}
	if overLimit {
		c.reject(s, errPendingLimit)
		return nil
	}
	c.bufferUnary(s, f.Data(), n)
	return nil
}

// bufferUnary appends data to a unary request, and starts the handler when the request is complete. n is
// the frame's length including padding.
func (c *conn) bufferUnary(s *stream, data []byte, n int64) {
	s.req = append(s.req, data...)
	if len(s.req) >= prefixSize && !s.prefixChecked {
		s.prefixChecked = true
		if st := c.srv.checkPrefix(s.req); st != nil {
			c.reject(s, st)
			return
		}
		if !s.clientEnded && c.srv.needsAdmission(s.req) {
			c.srv.wg.Go(func() { c.admitEarly(s) })
		}
	}

	if s.clientEnded {
		c.startHandler(s)
		return
	}
	if s.prefixChecked && len(s.req) > prefixSize+int(binary.BigEndian.Uint32(s.req[1:])) {
		c.reject(s, errNotOneMessage)
		return
	}

	if s.reqCredit += n; s.reqCredit >= streamWindow/2 {
		increment := s.reqCredit
		s.reqCredit = 0
		s.recvWindow.Add(increment)
		c.writeControl(func(b []byte) []byte { return appendWindowUpdate(b, s.id, uint32(increment)) })
	}
}

// releasePending releases the memory reserved for n bytes that the handler of s has consumed.
func (c *conn) releasePending(s *stream, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.removed {
		c.endMessageLocked(s)
		s.pendingBytes -= n
		c.pendingBytes -= n
		c.memory.Set(int64(c.pendingBytes))
	}
}
