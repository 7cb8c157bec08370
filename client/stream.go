package client

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// stream is a server stream that is reopened after the loss of a connection or server. Only one goroutine
// may read it.
type stream struct {
	c            *Client
	method       wire.Method
	buildRequest func() ([]byte, error)
	ctx          context.Context
	cancel       context.CancelFunc

	mu      sync.Mutex
	cur     *wire.Stream
	closed  bool
	leaving bool // leave has closed cur

	isWatch  bool                      // see operation.Stream.IsWatch
	conn     atomic.Pointer[wire.Conn] // of cur, or of the last one
	endpoint atomic.Pointer[endpoint]  // of conn

	failed   failures
	lastErr  error // cause of the last interruption
	retry    backoff.Backoff
	finalErr error // once set, recv always returns it

	// onStatus, if set, is called on the reader's goroutine: with the cause when the stream is
	// interrupted, and with nil when it has been reopened.
	onStatus func(error)
}

func (s *stream) notifyStatus(err error) {
	if s.onStatus != nil {
		s.onStatus(err)
	}
}

// openStream opens a stream that lasts until ctx ends. buildRequest is called now, and again from recv
// for every reconnect, so it can resume after the last message received. The first connection has the
// deadline of an ordinary request; reconnects are retried indefinitely.
func (c *Client) openStream(ctx context.Context, method wire.Method, isWatch bool, buildRequest func() ([]byte, error)) (*stream, error) {
	req, err := buildRequest() // once for all endpoints, since a stream that cannot resume builds no second one
	if err != nil {
		return nil, errs.From(err)
	}

	s := &stream{c: c, method: method, isWatch: isWatch, buildRequest: buildRequest, retry: backoff.Backoff{Min: retryMin, Max: c.cfg.BackoffMax}}
	s.ctx, s.cancel = context.WithCancel(ctx)
	if isWatch {
		c.pool.search.addWatch(s)
	}

	r := retrier{c: c, avoidsBehind: isWatch}
	err = r.retry(ctx, func(ep *endpoint) error { return s.connect(ep, req, r.req.Deadline) })
	if err != nil {
		s.cancel()
		return nil, err
	}
	return s, nil
}

var errStreamClosed = errs.New(errs.Canceled, "the stream is closed")

// connect opens the stream at ep.
func (s *stream) connect(ep *endpoint, req []byte, deadline time.Time) error {
	slot, conn, err := ep.getConn(s.ctx, deadline)
	if err != nil {
		return err
	}
	ws, err := conn.Stream(s.ctx, s.method, req)
	if err != nil {
		return slot.dropIfUnusable(conn, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		ws.Close()
		return errStreamClosed
	}
	s.cur = ws
	s.endpoint.Store(ep)
	s.conn.Store(conn)
	if s.isWatch && conn.Behind() {
		s.c.pool.search.noteBehind()
	}
	return nil
}

// recv returns the next message, which the caller may retain. It returns io.EOF at the regular end, and
// an *errs.Error for a failure that reopening would not fix. Canceling ctx ends only the wait, not the
// stream.
func (s *stream) recv(ctx context.Context) ([]byte, error) {
	for s.finalErr == nil {
		s.mu.Lock()
		cur := s.cur
		s.mu.Unlock()
		if cur == nil {
			if err := s.reopen(ctx); err != nil {
				return nil, err
			}
			continue
		}

		msg, err := cur.Recv(ctx)
		if err == nil {
			s.retry.Reset()
			s.failed = failures{}
			s.lastErr = nil
			return msg, nil
		}

		if ctx.Err() != nil {
			return nil, errs.From(ctx.Err())
		}
		cur.Close()
		s.mu.Lock()
		s.cur = nil
		closed, leaving := s.closed, s.leaving
		s.leaving = false
		s.mu.Unlock()

		// Reopen the stream only after a temporary failure.
		switch code := errs.CodeOf(err); {
		case closed:
			s.finalErr = errStreamClosed
		case s.c.closed.Load():
			s.finalErr = errClosed
		case s.ctx.Err() != nil:
			s.finalErr = errs.From(s.ctx.Err())
		case err == io.EOF:
			s.finalErr = io.EOF
		case leaving && code == errs.Canceled:
			s.retry.Reset()
			s.failed = failures{}
			s.c.cfg.Logger.Debug("a watch leaves a server that is behind")
		case !canFailOver(code) && code != errs.WatcherTooSlow:
			s.finalErr = err
		default:
			s.lastErr = err
			s.notifyStatus(err)
			s.c.cfg.Logger.Debug("a stream was interrupted; reopening it", "error", err)
		}
	}
	s.cancel()
	return nil, s.finalErr
}

// startTimeoutError returns the error for a stream whose first message did not arrive within timeout.
func (s *stream) startTimeoutError(timeout time.Duration) error {
	if errs.Has(s.lastErr, errs.NoLeader) {
		return s.lastErr
	}
	e := errs.New(errs.Unavailable, "the stream did not start within %s", timeout)
	if s.lastErr != nil {
		e = errs.New(errs.Unavailable, "the stream did not start within %s: %s", timeout, errs.From(s.lastErr).Message)
	}
	if isConnRefused(s.lastErr) {
		e = e.With(noServerDetail)
	}
	return e.Wrap(s.lastErr)
}

// reopen backs off and makes one attempt to reopen the stream. It returns an error only if ctx ends; a
// permanent failure sets finalErr.
func (s *stream) reopen(ctx context.Context) error {
	if delay := s.retry.Last(); delay > 0 {
		if err := s.sleep(ctx, backoff.Jitter(delay)); err != nil {
			return err
		}
	}
	s.retry.Next() // The first attempt is immediate, so this delay is for the one after it.

	ep := s.c.pool.pick(&s.failed)
	if ep == nil {
		s.failed.newRound()
		return s.sleep(ctx, s.c.pool.untilReady())
	}

	req, err := s.buildRequest()
	if err != nil {
		err = errs.From(err)
	} else {
		ep, err = s.reconnect(ep, req)
	}
	switch {
	case err == nil:
		// Mark the endpoint as tried until a message arrives: a server may accept the stream and reject
		// it immediately.
		s.failed.record(ep, nil)
		s.notifyStatus(nil)
	case s.ctx.Err() != nil || s.c.closed.Load():
		return s.sleep(ctx, 0)
	case canFailOver(errs.CodeOf(err)) && err != error(errNotResumable):
		s.failed.record(ep, err)
		s.notifyStatus(err)
	default:
		s.finalErr = err
	}
	return nil
}

// reconnect opens the stream at ep or, for a watch, at a better endpoint. It returns the one that it used.
func (s *stream) reconnect(ep *endpoint, req []byte) (*endpoint, error) {
	deadline := time.Now().Add(s.c.cfg.DialTimeout)
	ep, err := ep.connectToName(s.ctx, &s.failed, deadline)
	if err != nil {
		return ep, err
	}

	if s.isWatch {
		if ep, err = s.c.pool.search.avoidBehind(s.ctx, ep, &s.failed, deadline); err != nil {
			return ep, err
		}
	}
	return ep, s.connect(ep, req, deadline)
}

// sleep waits for d. It sets finalErr if the stream or the client ends first.
func (s *stream) sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-s.c.ctx.Done():
		s.finalErr = errClosed
	case <-s.ctx.Done():
		s.finalErr = errs.From(s.ctx.Err())
	case <-timer.C:
	}
	return nil
}

// close ends the stream. It may be called at any time, from any goroutine.
func (s *stream) close() {
	s.mu.Lock()
	s.closed = true
	cur := s.cur
	s.mu.Unlock()
	s.cancel()
	if cur != nil {
		cur.Close()
	}
}
