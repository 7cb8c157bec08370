package wire

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Server serves a Mux.
type Server struct {
	mux  *Mux
	opts ServerOptions
	log  *slog.Logger

	keepalives keepaliveSet

	mu        sync.Mutex
	conns     map[*serverConn]struct{}
	listeners map[net.Listener]struct{}
	draining  bool
	idle      chan struct{} // closed when draining and no connection is left
}

// NewServer returns a server for mux, which must not be modified afterwards.
func NewServer(mux *Mux, opts ServerOptions) *Server {
	opts.Limits = opts.Limits.withDefaults()
	opts.Door = cmp.Or(opts.Door, "native")
	return &Server{
		mux: mux, opts: opts, log: cmp.Or(opts.Logger, slog.New(slog.DiscardHandler)),
		conns:     make(map[*serverConn]struct{}),
		listeners: make(map[net.Listener]struct{}),
		idle:      make(chan struct{}),
	}
}

// Serve accepts connections on ln. It returns nil when ln is closed or the server shuts down.
func (s *Server) Serve(ln net.Listener) error {
	if !s.track(ln) {
		_ = ln.Close()
		return nil
	}
	defer s.untrack(ln)

	retry := backoff.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		c, err := ln.Accept()
		if err == nil {
			retry.Reset()
			go s.ServeConn(c)
			continue
		}
		if s.isDraining() || errors.Is(err, net.ErrClosed) {
			return nil
		}

		// Retry temporary errors such as "too many open files".
		var te interface{ Temporary() bool }
		if !errors.As(err, &te) || !te.Temporary() {
			return err
		}

		pause := retry.Next()
		s.log.Warn("accept failed; retrying", "addr", ln.Addr().String(), "pause", pause, "error", err)
		sleep.Unless(s.idle, pause)
	}
}

// ServeConn serves one connection until it ends.
func (s *Server) ServeConn(c net.Conn) {
	sc := newServerConn(s, c)
	if err := s.admit(sc); err != nil {
		sc.reject(err)
		return
	}
	defer s.release(sc)
	defer sc.endAdmission()
	sc.serve()
}

func (s *Server) admit(sc *serverConn) *errs.Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return errs.New(errs.ShuttingDown, "the server is stopping; use another one")
	}
	if n := s.opts.Limits.MaxConns; s.opts.Admit == nil && len(s.conns) >= n {
		return errs.New(errs.TooManyRequests, "the server has reached its limit of %d connections", n)
	}
	s.conns[sc] = struct{}{}
	return nil
}

func (s *Server) release(sc *serverConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, sc)
	if s.draining && len(s.conns) == 0 {
		s.closeIdle()
	}
}

func (s *Server) closeIdle() {
	if !wake.IsClosed(s.idle) {
		close(s.idle)
	}
}

func (s *Server) track(ln net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return false
	}
	s.listeners[ln] = struct{}{}
	return true
}

func (s *Server) untrack(ln net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, ln)
}

func (s *Server) isDraining() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.draining
}

// Conns returns the number of open connections.
func (s *Server) Conns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Reconnect drains the connections whose principal matches, so that their clients connect again, and
// returns their number. As in Shutdown, requests in progress complete and streams end.
func (s *Server) Reconnect(match func(p auth.Principal) bool) (drained int) {
	s.mu.Lock()
	var conns []*serverConn
	for sc := range s.conns {
		if sc.authenticated.Load() && match(sc.principal) {
			conns = append(conns, sc)
		}
	}
	s.mu.Unlock()

	for _, sc := range conns {
		sc.drain()
	}
	return len(conns)
}

// Clients calls fn with the principal and connection time of each authenticated connection. fn runs under
// the server's lock.
func (s *Server) Clients(fn func(p auth.Principal, since time.Time)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sc := range s.conns {
		if sc.authenticated.Load() {
			fn(sc.principal, sc.connectedAt)
		}
	}
}

// Shutdown closes the listeners, drains all connections and waits for requests in progress. New requests
// and open streams fail with shutting_down. If ctx ends first, Shutdown closes the remaining connections
// and returns ctx.Err().
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	first := !s.draining
	s.draining = true
	conns := slices.Collect(maps.Keys(s.conns))
	for ln := range s.listeners {
		_ = ln.Close()
	}

	if len(conns) == 0 {
		s.closeIdle()
	}
	s.mu.Unlock()

	if first {
		for _, sc := range conns {
			sc.drain()
		}
	}

	if wake.Wait(ctx, s.idle) {
		return nil
	}

	for _, sc := range conns {
		sc.fail(errs.New(errs.ShuttingDown, "the server stopped before the request completed"))
	}
	// The handlers' contexts are canceled. Do not wait for handlers that ignore that.
	return ctx.Err()
}
