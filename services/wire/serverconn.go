package wire

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
	"nekoq/services/record"
)

// lingerTime is how long a drained connection waits for the client to close it. A request that crossed
// the goaway frame then gets a response instead of a broken connection.
const lingerTime = 250 * time.Millisecond

// serverConn is the server side of a connection. One goroutine reads frames and passes each request to a worker.
type serverConn struct {
	srv           *Server
	conn          net.Conn
	limits        Limits
	w             *link.Writer
	fr            *frameReader
	keepalive     *keepalive
	principal     auth.Principal
	authenticated atomic.Bool // principal has been set
	connectedAt   time.Time
	admission     Admission
	rateLimit     *limits.Caller
	window        int64 // initial credit of each stream, chosen by the client
	maxOut        int   // longest frame that the client accepts
	messages      int   // the client's messagesVersion
	status        clientStatus

	mu       sync.Mutex
	calls    map[uint32]*call
	streams  int
	reqBytes int
	reserved link.Reservation // memory reserved for reqBytes
	sweep    link.Sweeper
	draining bool
	linger   *time.Timer
	closed   bool
	pool     link.Pool[*call]
}

func newServerConn(s *Server, c net.Conn) *serverConn {
	sc := &serverConn{srv: s, conn: c, limits: s.opts.Limits, connectedAt: time.Now(), calls: make(map[uint32]*call)}
	sc.w = link.NewWriter(c, sc.fail)
	sc.fr = newFrameReader(c, maxHelloBytes)
	sc.w.Memory.Share, sc.fr.reserved.Share, sc.reserved.Share = s.opts.Room, s.opts.Room, s.opts.Room
	if !s.opts.KeepStalled {
		sc.w.Memory.Owner = sc
		sc.fr.reserved.Owner = sc
	}
	sc.keepalive = &keepalive{
		w: sc.w, fail: sc.fail,
		interval: sc.limits.PingInterval, timeout: sc.limits.PingTimeout, writeTimeout: sc.limits.WriteTimeout,
	}
	sc.fr.onRead = sc.keepalive.noteRead
	sc.keepalive.onTick = sc.trim
	sc.sweep.Run = sc.expireCalls
	sc.pool.Mu, sc.pool.Serve = &sc.mu, (*call).run
	return sc
}

// ClientName implements link.Owner.
func (sc *serverConn) ClientName() string {
	if !sc.authenticated.Load() {
		return sc.conn.RemoteAddr().String()
	}
	return sc.principal.Addr + " (user " + sc.principal.Name + ")"
}

// Evict implements link.Owner.
func (sc *serverConn) Evict(reason error) { sc.fail(reason) }

// reject sends e in place of the server's hello and closes the connection.
func (sc *serverConn) reject(e *errs.Error) {
	_ = sc.conn.SetDeadline(time.Now().Add(link.FinalWrite))
	if _, err := sc.conn.Write(appendErrorFrame(appendPreamble(nil), frameError, 0, e)); err == nil {
		if cw, ok := sc.conn.(interface{ CloseWrite() error }); ok {
			_ = cw.CloseWrite()
		}
		sc.discardInput()
	}
	_ = sc.conn.Close()
}

// discardInput reads until the peer closes the connection or link.FinalWrite has passed. Closing with
// unread data would reset the connection, and the peer could lose the error that was just written.
func (sc *serverConn) discardInput() {
	_ = sc.conn.SetReadDeadline(time.Now().Add(link.FinalWrite))
	_, _ = io.Copy(io.Discard, sc.conn)
}

func (sc *serverConn) serve() {
	defer sc.fr.reserved.Set(0)
	if err := sc.handshake(); err != nil {
		if errors.Is(err, errDiverted) {
			return
		}
		sc.srv.log.Debug("connection refused", "door", sc.srv.opts.Door, "peer", sc.conn.RemoteAddr().String(), "error", err)
		// Send the error to the client, unless it is an I/O error.
		if _, ok := errors.AsType[*errs.Error](err); ok {
			sc.reject(errs.From(err))
		}
		_ = sc.conn.Close()
		return
	}

	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		sc.w.Run()
	}()

	sc.srv.keepalives.add(sc.keepalive)
	defer sc.srv.keepalives.remove(sc.keepalive)
	err := sc.readLoop()
	if _, isViolation := errors.AsType[*errs.Error](err); isViolation {
		sc.closeWithViolation(errs.From(err))
	}

	sc.fail(err)
	sc.pool.Wait()
	<-flushed
}

// handshake reads the client's preamble and hello, authenticates the client, and sends the server's.
func (sc *serverConn) handshake() error {
	ctx, cancel := context.WithTimeout(context.Background(), sc.limits.Handshake)
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = sc.conn.SetDeadline(deadline)
	if err := sc.readPreamble(); err != nil {
		return err
	}
	fr, err := sc.fr.next()
	if err != nil {
		return err
	}
	if fr.typ != frameHello || fr.skippedBytes > 0 {
		return violation("the first frame has type %d; want a hello of at most %d bytes", fr.typ, maxHelloBytes)
	}
	var h clientHello
	if err := parseHello(fr.body, &h); err != nil {
		return err
	}
	principal := auth.Principal{Name: "anonymous"}
	opts := &sc.srv.opts
	if opts.Authenticate != nil {
		if principal, err = opts.Authenticate(ctx, sc.conn, h.Token); err != nil {
			return errs.From(err)
		}
	}
	principal.Door = cmp.Or(principal.Door, opts.Door)
	principal.Addr = cmp.Or(principal.Addr, sc.conn.RemoteAddr().String())
	if err := sc.admit(principal, h.Agent); err != nil {
		return err
	}
	sc.window = min(max(h.Window, 1), 1<<30)
	sc.maxOut = max(h.MaxFrame, maxHelloBytes)
	sc.messages = h.Messages

	hello := serverHello{
		MaxFrame: int(sc.limits.MaxFrameBytes), MaxRequests: sc.limits.MaxRequests, MaxStreams: sc.limits.MaxStreams,
		Behind: sc.srv.isBehind(),
	}
	if opts.Hello != nil {
		hello.Info = opts.Hello()
	}
	if opts.Restrict != nil {
		opts.Restrict(auth.NewContext(ctx, principal), &hello.Info)
	}
	out, err := appendHello(appendPreamble(nil), hello)
	if err != nil {
		return err
	}
	if _, err := sc.conn.Write(out); err != nil {
		return err
	}
	if h.Status {
		sc.subscribeToStatus(hello.Behind)
	}
	sc.fr.limit = int(sc.limits.MaxFrameBytes)
	return sc.conn.SetDeadline(time.Time{})
}

// admit makes principal the connection's caller, unless ServerOptions.Admit rejects it.
func (sc *serverConn) admit(principal auth.Principal, agent string) (err error) {
	opts := &sc.srv.opts
	if opts.Admit != nil {
		if sc.admission, err = opts.Admit(sc.conn, &principal, agent); err != nil {
			return errs.From(err)
		}
	}

	sc.principal = principal
	sc.authenticated.Store(true)
	if !sc.admission.IgnoresRates {
		sc.rateLimit = opts.Rates.Of(principal)
	}
	return nil
}

func (sc *serverConn) endAdmission() {
	if release := sc.admission.Release; release != nil {
		release()
	}
}

// errDiverted ends the handshake of a connection that ServerOptions.Divert has taken over.
var errDiverted = errors.New("the connection speaks another protocol")

// readPreamble checks the client's preamble, and offers the connection to ServerOptions.Divert if it is invalid.
func (sc *serverConn) readPreamble() error {
	head := make([]byte, preambleSize)
	if _, err := io.ReadFull(sc.conn, head); err != nil {
		return err
	}

	err := readPreamble(bytes.NewReader(head))
	if divert := sc.srv.opts.Divert; err != nil && divert != nil {
		_ = sc.conn.SetDeadline(time.Time{})
		if divert(sc.conn, head) {
			return errDiverted
		}
	}
	return err
}

// readLoop handles frames until the connection ends. It returns an *errs.Error if the client violated the protocol.
func (sc *serverConn) readLoop() error {
	var now int64
	sameRead := false // frames from the same read share one clock reading
	for {
		fr, err := sc.fr.next()
		if err != nil {
			return err
		}
		if !sameRead {
			now = link.Nano()
		}
		sameRead = sc.fr.hasBufferedFrame()
		if err := sc.handleFrame(fr, now); err != nil {
			return err
		}
	}
}

func (sc *serverConn) handleFrame(fr frame, now int64) error {
	switch fr.typ {
	case frameRequest, frameOpen:
		return sc.handleRequest(fr, now)

	case frameCredit:
		p := record.NewReader(fr.body)
		n := p.Uint()
		if p.Failed() {
			return violation("a credit frame is malformed")
		}
		if c := sc.findCall(fr.id); c != nil && c.creditAdded != nil && !c.addCredit(n) {
			return violation("a stream was given more than 2^40 bytes of credit")
		}
	case frameCancel:
		if c := sc.findCall(fr.id); c != nil {
			c.end(context.Canceled, nil)
		}

	case framePing:
		if len(fr.body) != 8 {
			return violation("a ping has %d bytes, not 8", len(fr.body))
		}
		sendControl(sc.w, framePong, 0, fr.body)
	case framePong:
	default:
		return violation("unexpected frame of type %d from a client", fr.typ)
	}
	return nil
}

func (sc *serverConn) findCall(id uint32) *call {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.calls[id]
}

// handleRequest starts the handler for a request or open frame, or rejects the request. A returned error
// closes the connection.
func (sc *serverConn) handleRequest(fr frame, now int64) error {
	if fr.id == 0 {
		return violation("a request has stream ID 0")
	}
	if fr.overBudget {
		sc.sendError(fr.id, link.ErrMemoryLimit)
		return nil
	}
	if fr.skippedBytes > 0 {
		sc.sendError(fr.id, tooLarge("request", fr.skippedBytes+minLength, sc.fr.limit))
		return nil
	}

	head, payload, err := parseRequest(fr.body)
	if err != nil {
		return err
	}

	m := sc.srv.mux.methods[head.method]
	if m == nil {
		sc.sendError(fr.id, errs.New(errs.Unimplemented,
			"this server has no method 0x%04x: its service is disabled on this node, or the server is older than the client", uint16(head.method)))
		return nil
	}
	if (fr.typ == frameOpen) != (m.stream != nil) {
		sc.sendError(fr.id, errs.New(errs.Unimplemented, "method %s: a streaming method was called as a single request, or the reverse", m.name))
		return nil
	}

	// An operator who has blocked their own address must be able to lift that block.
	mayLiftBlock := head.method == MethodClientsRefuse && sc.rateLimit.IsBanned()
	if head.method != MethodPing && !mayLiftBlock && !sc.throttle() {
		sc.sendError(fr.id, sc.rateLimit.Rejection())
		return nil
	}

	c := &call{sc: sc, method: m, id: fr.id, requestID: head.id, start: now}
	if head.timeout > 0 {
		c.DeadlineAt = now + int64(head.timeout)
	}
	if m.stream != nil {
		c.credit, c.creditAdded = sc.window, make(chan struct{}, 1)
	}

	c.req = getBufferFor(len(payload))
	c.req.b = append(c.req.b, payload...)

	w, rejection, err := sc.register(c)
	if rejection == nil && err == nil {
		sc.pool.Start(w, c)
		return nil
	}
	putBuffer(c.req)
	if rejection != nil {
		sc.sendError(fr.id, rejection)
	}
	return err
}

// throttle blocks the read loop while the client exceeds its rate limit, and reports whether the current
// request may proceed.
func (sc *serverConn) throttle() bool {
	pause, ok := sc.rateLimit.Take()
	if pause > 0 {
		limits.Pause(context.Background(), pause)
		sc.keepalive.noteRead() // the pause must not count as the client's silence
	}
	return ok
}

// maxInflightBytes returns the limit for the total payload of the connection's requests in progress.
func (sc *serverConn) maxInflightBytes() int { return max(4*int(sc.limits.MaxFrameBytes), 64<<20) }

// register checks the connection's limits, adds c to sc.calls, and returns an idle worker or nil.
// rejection fails only this request, whereas err closes the connection.
func (sc *serverConn) register(c *call) (w *link.Worker[*call], rejection *errs.Error, err error) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	switch {
	case sc.closed:
		return nil, nil, net.ErrClosed
	case sc.draining:
		return nil, errs.New(errs.ShuttingDown, "the server is stopping; use another one"), nil
	case len(sc.calls) >= sc.limits.MaxRequests:
		return nil, errs.New(errs.TooManyRequests, "this connection has reached its limit of %d concurrent requests", sc.limits.MaxRequests).
			With(errs.Detail{Field: "max_requests"}), nil
	case sc.reqBytes+len(c.req.b) > sc.maxInflightBytes():
		return nil, errs.New(errs.TooManyRequests, "this connection has %d bytes of requests in progress; the limit is %d bytes",
			sc.reqBytes, sc.maxInflightBytes()).
			With(errs.Detail{Field: "max_frame_bytes"}), nil
	case c.creditAdded != nil && sc.streams >= sc.limits.MaxStreams:
		return nil, errs.New(errs.TooManyRequests, "this connection has reached its limit of %d open streams", sc.limits.MaxStreams).
			With(errs.Detail{Field: "max_streams"}), nil
	}

	if _, dup := sc.calls[c.id]; dup {
		return nil, nil, violation("stream ID %d is in use", c.id)
	}
	if sc.w.OverBudget() || !sc.reserved.Set(int64(sc.reqBytes+len(c.req.b))) {
		return nil, link.ErrMemoryLimit, nil
	}

	sc.calls[c.id] = c
	sc.reqBytes += len(c.req.b)
	if c.creditAdded != nil {
		sc.streams++
	}
	if c.DeadlineAt != 0 {
		sc.sweep.Schedule(c.DeadlineAt)
	}
	return sc.pool.Take(), nil, nil
}

// unregister removes c and reports whether no other request is in progress.
func (sc *serverConn) unregister(c *call) (idle bool) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	delete(sc.calls, c.id)
	sc.reqBytes -= len(c.req.b)
	sc.reserved.Set(int64(sc.reqBytes))
	if c.creditAdded != nil {
		sc.streams--
	}
	if sc.draining {
		sc.startLingerLocked()
	}
	return len(sc.calls) == 0
}

func (sc *serverConn) sendError(id uint32, e *errs.Error) {
	if sc.w.Begin(nil, nil, false /* urgent */) == nil {
		sc.w.Buf = appendErrorFrame(sc.w.Buf, frameError, id, e)
		sc.w.End(false /* lone */)
	}
}

// trim releases idle buffers and workers. It also sweeps early, so that the deadline of a finished call does
// not wake an idle process.
func (sc *serverConn) trim() {
	sc.w.Trim()

	sc.mu.Lock()
	sc.pool.Trim()
	hasDeadline := sc.sweep.Armed()
	sc.mu.Unlock()

	if hasDeadline {
		sc.expireCalls()
	}
}

// expireCalls cancels the calls whose deadline has passed.
func (sc *serverConn) expireCalls() {
	var expired []*call
	sc.mu.Lock()
	if !sc.closed {
		link.Expire(&sc.sweep, sc.calls, func(c *call) int64 { return c.DeadlineAt },
			func(_ uint32, c *call) { expired = append(expired, c) })
	}
	sc.mu.Unlock()
	for _, c := range expired {
		c.end(context.DeadlineExceeded, nil)
	}
}

// drain sends a goaway frame, rejects new requests and cancels open streams. Unary calls run to completion.
func (sc *serverConn) drain() {
	e := errs.New(errs.ShuttingDown, "the server is stopping; use another one")
	if sc.w.Begin(nil, nil, true /* urgent */) == nil {
		sc.w.Buf = appendErrorFrame(sc.w.Buf, frameGoaway, 0, e)
		sc.w.End(false /* lone */)
	}
	var open []*call
	sc.mu.Lock()
	sc.draining = true
	for _, c := range sc.calls {
		if c.creditAdded != nil {
			open = append(open, c)
		}
	}
	sc.startLingerLocked()
	sc.mu.Unlock()
	for _, c := range open {
		c.end(context.Canceled, e)
	}
}

// startLingerLocked schedules closeDrained if no request is in progress.
func (sc *serverConn) startLingerLocked() {
	if len(sc.calls) > 0 || sc.closed {
		return
	}
	if sc.linger == nil {
		sc.linger = time.AfterFunc(lingerTime, sc.closeDrained)
	}
}

// closeDrained closes a drained connection once no worker has a response left to write.
func (sc *serverConn) closeDrained() {
	sc.mu.Lock()
	busy := !sc.closed && sc.pool.Busy() > 0
	if busy {
		sc.linger.Reset(lingerTime)
	}
	sc.mu.Unlock()
	if busy {
		return
	}
	sc.w.Finish(net.ErrClosed)
	// Interrupt a handshake that is still in progress.
	_ = sc.conn.SetReadDeadline(time.Now().Add(link.FinalWrite))
}

// closeWithViolation sends e in a goaway frame and closes the connection once that is written.
func (sc *serverConn) closeWithViolation(e *errs.Error) {
	sc.srv.log.Warn("connection closed", "door", sc.srv.opts.Door, "peer", sc.principal.Addr, "error", e)
	if sc.w.Begin(nil, nil, true /* urgent */) != nil {
		return
	}
	sc.w.Buf = appendErrorFrame(sc.w.Buf, frameGoaway, 0, e)
	sc.w.End(false /* lone */)
	sc.w.Finish(e)
	sc.discardInput()
}

// fail closes the connection and cancels all handlers' contexts.
func (sc *serverConn) fail(err error) {
	err = cmp.Or(err, net.ErrClosed)

	sc.mu.Lock()
	if sc.closed {
		sc.mu.Unlock()
		return
	}
	sc.closed = true
	sc.pool.Close()

	calls := slices.Collect(maps.Values(sc.calls))
	sc.sweep.Stop()
	if sc.linger != nil {
		sc.linger.Stop()
	}

	sc.mu.Unlock()
	sc.w.Stop(err)
	_ = sc.conn.Close()
	for _, c := range calls {
		c.end(context.Canceled, nil)
	}
}
