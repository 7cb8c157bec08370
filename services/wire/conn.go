package wire

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// Conn is the client side of a connection. It is safe for concurrent use, and pipelines concurrent requests.
type Conn struct {
	conn      net.Conn
	opts      Options
	w         *link.Writer
	fr        *frameReader
	keepalive *keepalive
	ticker    keepaliveSet // holds only keepalive
	hello     serverHello
	maxOut    int // longest frame that both sides accept
	behind    atomic.Bool

	// callPool holds *pendingCall values. It is not global, because a channel cannot move between
	// testing/synctest bubbles.
	callPool sync.Pool

	mu       sync.Mutex
	calls    map[uint32]*pendingCall
	streams  map[uint32]*Stream
	lastID   uint32
	sweep    link.Sweeper
	draining bool
	err      error // why the connection ended
	done     chan struct{}
}

// Request holds the arguments of Conn.Do.
type Request struct {
	Method  Method
	Payload []byte
	// RequestID makes a retry of a write safe.
	RequestID command.RequestID
	// Deadline, if not zero, applies in addition to the context's deadline. It needs no timer per call.
	Deadline time.Time
	// Dst is the buffer to which the response is appended. It may be nil.
	Dst []byte
}

// pendingCall is a call that is waiting for its response. It is pooled, so ready must be empty after each
// use. A goroutine that removes another's call from Conn.calls sends on ready exactly once.
type pendingCall struct {
	ready    chan struct{}
	deadline int64 // link.Nano(), 0 for none
	out      []byte
	err      error
	lost     bool // the connection ended before the response
}

func newPendingCall() any { return &pendingCall{ready: make(chan struct{}, 1)} }

// underlyingReason returns the text of a network error without the operation and address, which the caller reports.
func underlyingReason(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		err = op.Err
	}
	if u := errors.Unwrap(err); u != nil {
		err = u
	}
	return err.Error()
}

// NewConn performs the handshake over nc. It takes ownership of nc, and closes it on failure.
func NewConn(ctx context.Context, nc net.Conn, opts Options) (*Conn, error) {
	opts.Limits = opts.Limits.withDefaults()
	c := &Conn{
		conn: nc, opts: opts,
		calls: make(map[uint32]*pendingCall), streams: make(map[uint32]*Stream), done: make(chan struct{}),
	}
	c.callPool.New = newPendingCall

	c.w = link.NewWriter(nc, c.fail)
	c.fr = newFrameReader(nc, maxHelloBytes)
	c.keepalive = &keepalive{
		w: c.w, fail: c.fail,
		interval: opts.Limits.PingInterval, timeout: opts.Limits.PingTimeout, writeTimeout: opts.Limits.WriteTimeout,
		busy: c.hasPendingCalls, busyInterval: time.Second, busyTimeout: 2 * time.Second,
	}
	c.fr.onRead = c.keepalive.noteRead
	c.sweep.Run = c.expireCalls
	c.keepalive.onTick = c.expireCalls // so that the deadline of a finished call does not wake an idle process

	if err := c.handshake(ctx); err != nil {
		_ = nc.Close()
		if ctx.Err() != nil {
			return nil, errs.From(ctx.Err())
		}
		if e, ok := errors.AsType[*errs.Error](err); ok {
			return nil, e
		}
		return nil, errs.New(errs.Unavailable, "%s: no handshake from the server: %s", nc.RemoteAddr(), describeNetError(err)).Wrap(err)
	}

	c.ticker.add(c.keepalive)
	go c.w.Run()
	go c.readLoop()
	return c, nil
}

func describeNetError(err error) string {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the connection was closed"
	case errors.Is(err, net.ErrClosed):
		return "the connection is closed"
	}
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		return "timed out"
	}
	return underlyingReason(err)
}

func (c *Conn) handshake(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Limits.Handshake)
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = c.conn.SetDeadline(deadline)
	// Interrupt blocked I/O as soon as ctx is canceled.
	stop := context.AfterFunc(ctx, func() { _ = c.conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	out, err := appendHello(appendPreamble(nil), clientHello{
		Token: c.opts.Token, Agent: c.opts.Agent, MaxFrame: int(c.opts.Limits.MaxFrameBytes), Window: c.opts.Limits.WindowBytes,
		Messages: messagesVersion, Status: c.opts.OnBehind != nil,
	})
	if err != nil {
		return err
	}
	if _, err := c.conn.Write(out); err != nil {
		return err
	}
	if err := readPreamble(c.conn); err != nil {
		return err
	}

	fr, err := c.fr.next()
	if err != nil {
		return err
	}
	switch {
	case fr.typ == frameError || fr.typ == frameGoaway:
		e, err := parseError(fr.body)
		if err != nil {
			return err
		}
		return e
	case fr.typ != frameHello || fr.skippedBytes > 0:
		return violation("the server's first frame has type %d, not hello", fr.typ)
	}

	if err := parseHello(fr.body, &c.hello); err != nil {
		return err
	}
	c.behind.Store(c.hello.Behind)
	c.fr.limit = int(c.opts.Limits.MaxFrameBytes)
	c.maxOut = min(c.fr.limit, max(c.hello.MaxFrame, maxHelloBytes))

	// If ctx has ended, the callback above has expired the connection's deadline.
	if !stop() {
		return ctx.Err()
	}
	return c.conn.SetDeadline(time.Time{})
}

// ServerInfo returns the information that the server sent in the handshake.
func (c *Conn) ServerInfo() ServerInfo { return c.hello.Info }

// RemoteAddr returns the server's address.
func (c *Conn) RemoteAddr() net.Addr { return c.conn.RemoteAddr() }

// Draining reports whether the server has sent a goaway frame. New calls then fail with shutting_down,
// and calls in progress continue.
func (c *Conn) Draining() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.draining
}

// Pending returns the number of calls and streams in progress.
func (c *Conn) Pending() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls) + len(c.streams)
}

// hasPendingCalls reports whether a unary call is waiting for its response.
func (c *Conn) hasPendingCalls() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls) > 0
}

// Close closes the connection. Calls in progress fail as if the connection was lost.
func (c *Conn) Close() error {
	c.fail(net.ErrClosed)
	return nil
}

// Done returns a channel that is closed when the connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns the reason why the connection ended, or nil while it is open.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Call sends req, along with ctx's deadline and command.RequestID, and waits for the response.
//
// A transport failure is an *errs.Error: unavailable if the request was certainly not executed, and
// outcome_unknown if it may have been. If ctx is canceled, the error is canceled. If its deadline
// expires, the error is deadline_exceeded if the request can no longer be sent, and outcome_unknown
// otherwise. In these three cases the error wraps ctx.Err().
func (c *Conn) Call(ctx context.Context, m Method, req []byte) ([]byte, error) {
	return c.Do(ctx, Request{Method: m, Payload: req, RequestID: command.RequestIDFrom(ctx)})
}

// Do is like Call, but takes the request ID from r. It uses ctx only for its cancellation and deadline.
func (c *Conn) Do(ctx context.Context, r Request) ([]byte, error) {
	head, deadline, err := c.buildHead(ctx, r)
	if err != nil {
		return nil, err
	}

	p := c.callPool.Get().(*pendingCall)
	p.deadline, p.out, p.err, p.lost = deadline, r.Dst, nil, false
	id, onlyCall, err := c.register(p, nil)
	if err != nil {
		c.callPool.Put(p)
		return nil, err
	}

	var offset int64 // end of the request in the outgoing stream; 0 if not queued
	if err = c.w.Begin(ctx.Done(), p.ready, false /* urgent */); err == nil {
		c.w.Buf = appendRequest(c.w.Buf, frameRequest, id, head, r.Payload)
		offset = c.w.End(onlyCall)
		err = c.await(ctx, id, p, offset)
	} else if err != link.ErrExpired && c.removeCall(id) == nil {
		<-p.ready
	}

	out := p.out
	if err != nil {
		if offset == 0 {
			err = c.notSentError(ctx, err)
		}
		out = nil
	}
	p.out, p.err = nil, nil
	c.callPool.Put(p)
	return out, err
}

// await waits for the response to the request that ends at offset in the outgoing stream.
func (c *Conn) await(ctx context.Context, id uint32, p *pendingCall, offset int64) error {
	select {
	case <-p.ready:
	case <-ctx.Done():
		if c.removeCall(id) != nil {
			sendControl(c.w, frameCancel, id, nil)
			return c.abandonedError(ctx.Err(), offset)
		}
		<-p.ready // another goroutine is completing the call
	}
	switch {
	case p.lost:
		return c.connLostError(offset)
	case p.err == link.ErrExpired:
		sendControl(c.w, frameCancel, id, nil)
		return c.abandonedError(context.DeadlineExceeded, offset)
	}
	return p.err
}

// buildHead checks the size of r and builds its header. It also returns the deadline (link.Nano) that the
// sweeper must enforce, or 0 if there is none.
func (c *Conn) buildHead(ctx context.Context, r Request) (requestHead, int64, error) {
	h := requestHead{method: r.Method, id: r.RequestID}
	if size := minLength + maxRequestHead + len(r.Payload); size > c.maxOut {
		return h, 0, tooLarge("request", size, c.maxOut)
	}
	if err := ctx.Err(); err != nil {
		return h, 0, errs.From(err)
	}

	deadline, ok := ctx.Deadline()
	// The context enforces its own deadline, so the sweeper is needed only if r.Deadline is earlier.
	needsSweep := !r.Deadline.IsZero() && (!ok || r.Deadline.Before(deadline))
	if needsSweep {
		deadline = r.Deadline
	} else if !ok {
		return h, 0, nil
	}

	remaining := min(time.Until(deadline), maxTimeout)
	if remaining <= 0 {
		return h, 0, errs.From(context.DeadlineExceeded)
	}

	// Give the server a slightly earlier deadline, so that its more specific error arrives before the
	// client stops waiting.
	h.timeout = remaining - min(remaining/20, maxDeadlineMargin)
	if !needsSweep {
		return h, 0, nil
	}
	return h, link.Nano() + int64(remaining), nil
}

// maxDeadlineMargin limits how much earlier the server's deadline is than the client's.
const maxDeadlineMargin = 100 * time.Millisecond

// register assigns an unused stream ID to p or st, whichever is not nil. onlyCall reports whether p is
// the only unary call in progress.
func (c *Conn) register(p *pendingCall, st *Stream) (id uint32, onlyCall bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, false, errs.New(errs.Unavailable, "%s: the connection was lost: %s", c.conn.RemoteAddr(), describeNetError(c.err)).Wrap(c.err)
	}
	if c.draining {
		return 0, false, errs.New(errs.ShuttingDown, "%s: the server is stopping", c.conn.RemoteAddr())
	}

	for {
		c.lastID++
		if c.lastID == 0 {
			continue
		}
		if _, used := c.calls[c.lastID]; used {
			continue
		}
		if _, used := c.streams[c.lastID]; !used {
			break
		}
	}

	if st != nil {
		c.streams[c.lastID] = st
		return c.lastID, false, nil
	}

	c.calls[c.lastID] = p
	if p.deadline != 0 {
		c.sweep.Schedule(p.deadline)
	}
	return c.lastID, len(c.calls) == 1, nil
}

// removeCall unregisters and returns a call. It returns nil if the call was already removed.
func (c *Conn) removeCall(id uint32) *pendingCall {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.calls[id]
	if p != nil {
		delete(c.calls, id)
		c.closeIfDrainedLocked()
	}
	return p
}

// closeIfDrainedLocked closes a draining connection once its last call or stream has ended.
func (c *Conn) closeIfDrainedLocked() {
	if c.draining && len(c.calls)+len(c.streams) == 0 {
		c.w.Finish(net.ErrClosed)
	}
}

// notSentError returns the error for a request that could not be queued for writing.
func (c *Conn) notSentError(ctx context.Context, err error) error {
	switch {
	case err == link.ErrCanceled:
		return errs.From(ctx.Err())
	case err == link.ErrExpired && c.Err() == nil:
		return errs.From(context.DeadlineExceeded)
	case err == link.ErrExpired:
		err = c.Err()
	}
	return errs.New(errs.Unavailable, "%s: the connection was lost: %s", c.conn.RemoteAddr(), describeNetError(err)).Wrap(err)
}

// connLostError returns the error for a request whose connection ended before the response.
func (c *Conn) connLostError(offset int64) error {
	cause := c.Err()
	if c.w.Sent(offset) {
		return errs.New(errs.OutcomeUnknown, "%s: the connection was lost before the response arrived: %s",
			c.conn.RemoteAddr(), describeNetError(cause)).Wrap(cause)
	}
	return errs.New(errs.Unavailable, "%s: the connection was lost before the request was sent: %s",
		c.conn.RemoteAddr(), describeNetError(cause)).Wrap(cause)
}

// abandonedError returns the error for a request whose caller stopped waiting. A request that is still
// buffered has an unknown outcome too, because it is sent if a frozen peer resumes reading.
func (c *Conn) abandonedError(cause error, offset int64) error {
	if errors.Is(cause, context.DeadlineExceeded) && !c.w.NeverSent(offset) {
		return errs.New(errs.OutcomeUnknown, "%s: no response before the deadline", c.conn.RemoteAddr()).Wrap(cause)
	}
	return errs.From(cause)
}

// readLoop handles frames until the connection ends.
func (c *Conn) readLoop() {
	for {
		fr, err := c.fr.next()
		if err == nil {
			err = c.handleFrame(fr)
		}
		if err != nil {
			c.fail(err)
			return
		}
	}
}

func (c *Conn) handleFrame(fr frame) error {
	switch fr.typ {
	case frameResponse:
		c.completeCall(fr, nil)
	case frameError:
		e, err := parseError(fr.body)
		if err != nil {
			return err
		}
		if !c.completeCall(frame{id: fr.id}, e) {
			c.endStream(fr.id, e)
		}

	case frameMessage:
		return c.handleMessage(fr)
	case frameEnd:
		c.endStream(fr.id, io.EOF)

	case framePing:
		if len(fr.body) != 8 {
			return violation("a ping has %d bytes, not 8", len(fr.body))
		}
		sendControl(c.w, framePong, 0, fr.body)
	case framePong:

	case frameStatus:
		return c.handleStatus(fr.body)
	case frameGoaway:
		e, err := parseError(fr.body)
		if err != nil {
			return err
		}
		if e.Code != errs.ShuttingDown {
			return e
		}
		c.handleGoaway()

	default:
		return violation("unexpected frame of type %d from a server", fr.typ)
	}
	return nil
}

// completeCall delivers a response or an error to a call. It returns false if no call has the frame's ID.
func (c *Conn) completeCall(fr frame, e error) bool {
	p := c.removeCall(fr.id)
	if p == nil {
		return false
	}
	switch {
	case e != nil:
		p.err = e
	case fr.skippedBytes > 0:
		p.err = tooLarge("response", fr.skippedBytes+minLength, c.fr.limit)
	default:
		p.out = append(p.out, fr.body...)
	}
	p.ready <- struct{}{}
	return true
}

func (c *Conn) handleGoaway() {
	c.mu.Lock()
	c.draining = true
	c.closeIfDrainedLocked()
	c.mu.Unlock()
	if f := c.opts.OnGoaway; f != nil {
		f()
	}
}

// expireCalls fails the calls whose Request.Deadline has passed.
func (c *Conn) expireCalls() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	link.Expire(&c.sweep, c.calls, func(p *pendingCall) int64 { return p.deadline }, func(id uint32, p *pendingCall) {
		delete(c.calls, id)
		p.err = link.ErrExpired
		p.ready <- struct{}{}
	})
	c.closeIfDrainedLocked()
}

// fail closes the connection and fails all its calls and streams. Only the first call has an effect.
func (c *Conn) fail(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF // a stream's reader would mistake io.EOF for a normal end
	}

	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	c.sweep.Stop()
	calls, streams := c.calls, c.streams
	c.calls, c.streams = nil, nil
	c.mu.Unlock()

	c.ticker.remove(c.keepalive)
	c.w.Stop(err)
	_ = c.conn.Close()

	for _, p := range calls {
		p.lost = true
		p.ready <- struct{}{}
	}
	for _, s := range streams {
		s.end(c.connLostError(s.offset.Load()))
	}
	close(c.done)
}
