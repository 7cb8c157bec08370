// Package consul is the door for Consul's clients: its HTTP interface over discovery and the keys
// of the warehouse.
//
// It owns the routes with their parameters (routes.go, params.go), the translation of requests
// (definition.go) and responses (shapes.go, convert.go), what makes a Consul agent out of each
// caller (agents.go), and keys with sessions and locks (keys.go, sessions.go). It keeps no
// state: every node of a cluster answers every caller. All it does goes through the gate. A Door
// is safe for concurrent use. Only the composition and tests import it.
package consul

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/operation"
)

// Member is a node of the cluster.
type Member struct {
	ID, Address string // Address without a port
	Leads       bool
}

// Deps are what a Door is wired to.
type Deps struct {
	// Gate and Operations are those of the running services. Without the warehouse there are no
	// keys and sessions.
	Gate       *operation.Gate
	Operations []*operation.Operation
	// Clients names the instances of the clients whose ids begin so; with whole, of that client alone.
	Clients func(client string, whole bool) []api.RegisteredInstance
	// HasArea reports whether an area exists; nil accepts every name.
	HasArea func(area string) bool
	Members func() []Member
	// Identify says who shows a token; nil takes everybody for anonymous.
	Identify func(ctx context.Context, shown, addr string) (auth.Principal, error)
	// ByCertificate says who has shown a client certificate and nothing else; without a name it is
	// nobody in particular. Nil takes no names from certificates.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)
	Auth          auth.Authorizer // what the gate asks; nil allows everything
	Version       string
	Door          *doors.Door  // its shares of what all doors have; nil has no end
	Clock         clock.Clock  // nil is the system's
	Logger        *slog.Logger // nil discards
}

// Door is the door of one node.
type Door struct {
	deps    Deps
	cfg     Config
	clock   clock.Clock
	calls   calls
	indexes indexes
	nodes   snapshot
	agents  [64]sync.Mutex // see lock

	srv    *http.Server
	addr   net.Addr
	failed chan error
	ctx    context.Context // of all requests that wait; ends with the drain
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New makes a door; nothing is opened yet.
func New(d Deps, cfg Config) (*Door, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}
	if d.Clock == nil {
		d.Clock = clock.System()
	}
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	if d.Door == nil {
		d.Door = (*doors.Guard)(nil).Door("consul")
	}
	s := &Door{deps: d, cfg: cfg, clock: d.Clock, calls: newCalls(d.Gate, d.Operations, cfg.RequestTimeout), failed: make(chan error, 1)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Start opens the port. It needs no leader.
func (s *Door) Start(context.Context) error {
	ln, err := s.deps.Door.ListenToAll("consul.listen", s.cfg.Listen)
	if err != nil {
		return err
	}
	s.addr = ln.Addr()
	s.srv = &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: 5 * time.Minute, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: slog.NewLogLogger(s.deps.Logger.Handler(), slog.LevelDebug),
	}
	s.wg.Go(func() {
		refuse := func(w http.ResponseWriter, _ *http.Request, err error) { fail(w, err) }
		if err := s.deps.Door.ServeHTTP(s.srv, ln, refuse); !errors.Is(err, http.ErrServerClosed) {
			s.failed <- err
		}
	})
	return nil
}

// Addr is the address that is listened on, nil before Start.
func (s *Door) Addr() net.Addr { return s.addr }

// Failed carries the reason why the door cannot go on.
func (s *Door) Failed() <-chan error { return s.failed }

// Drain takes no more requests and lets those under way end.
func (s *Door) Drain(ctx context.Context) error {
	s.cancel()
	if s.srv == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, max(s.cfg.DrainTimeout, time.Millisecond))
	defer cancel()
	if err := s.srv.Shutdown(ctx); err != nil {
		return s.srv.Close()
	}
	return nil
}

// Stop closes what is left.
func (s *Door) Stop(context.Context) error {
	s.cancel()
	if s.srv != nil {
		_ = s.srv.Close()
	}
	s.wg.Wait()
	return nil
}

// request is one request with what every answer needs of it.
type request struct {
	*http.Request
	door   *Door
	w      http.ResponseWriter
	query  url.Values
	agent  agent
	area   string    // that the parameter dc names; empty is the area default
	rest   string    // of the path, behind what names the route
	filter predicate // nil until it is needed
}

// handler answers a request, or gives the error to answer with.
type handler func(s *Door, r *request) error

// ServeHTTP answers one request.
func (s *Door) ServeHTTP(w http.ResponseWriter, hr *http.Request) {
	r := &request{Request: hr, door: s, w: w, query: hr.URL.Query()}
	path, ok := strings.CutPrefix(hr.URL.Path, "/v1/")
	if !ok {
		fail(w, errs.New(errs.NotFound, "path not found; this is the Consul-compatible API, whose paths start with /v1/"))
		return
	}

	hr.Body = http.MaxBytesReader(w, hr.Body, s.cfg.MaxBodyBytes)
	who, err := s.callerOf(r)
	if err != nil {
		fail(w, err)
		return
	}
	if early := s.deps.Door.Rates.Early(&who); early > 0 {
		w.Header().Set("Retry-After", "1")
		fail(w, limits.Refused)
		limits.HoldBack(w, hr, early)
		return
	}

	r.Request = hr.WithContext(auth.NewContext(hr.Context(), who))
	if err := s.serve(r, path); err != nil {
		fail(w, err)
	}
}

func (s *Door) serve(r *request, path string) error {
	if err := s.requireLogin(r); err != nil {
		return err
	}
	if err := s.identify(r); err != nil {
		return err
	}

	to, rest, err := findRoute(r.Method, path)
	if err != nil {
		return err
	}
	r.rest = rest
	if err := s.checkParams(r, to); err != nil {
		return err
	}
	return to.do(s, r)
}

// requireLogin comes before every route, because some respond without calling an operation.
func (s *Door) requireLogin(r *request) error {
	if auth.AllowsAll(s.deps.Auth) {
		return nil
	}
	return auth.Ask(r.Context(), s.deps.Auth, []auth.Demand{auth.LoggedIn()})
}

// callerOf says who asks, by the token as Consul's clients send it.
func (s *Door) callerOf(r *request) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Door: "consul", Addr: r.RemoteAddr}
	shown := cmp.Or(r.Header.Get("X-Consul-Token"), r.Header.Get("Authorization"), r.get("token"))
	if s.deps.Identify != nil && shown != "" {
		var err error
		if p, err = s.deps.Identify(auth.NewContext(r.Context(), p), shown, r.RemoteAddr); err != nil {
			return p, err
		}
	} else if s.deps.ByCertificate != nil && r.TLS != nil {
		who, err := s.deps.ByCertificate(r.Context(), r.TLS, r.RemoteAddr)
		if err != nil {
			return p, err
		}
		if who.Name != "" {
			p = who
		}
	}
	p.Door = "consul"
	return p, nil
}

const defaultArea = "default"

// datacenter is what Consul's clients call an area.
func (s *Door) datacenter(area string) string {
	if area == "" || area == defaultArea {
		return s.cfg.Datacenter
	}
	return area
}

func notServed(why string) error { return errs.New(errs.Unimplemented, "%s", why) }

// fail answers with an error, as plain text. Consul's clients try again after 500 and no other
// code, so that is what all errors are that may pass.
func fail(w http.ResponseWriter, err error) {
	e := errs.From(err)
	status := errs.InfoOf(e.Code).Status
	message := e.Message
	if status >= 500 && status != http.StatusNotImplemented {
		status = http.StatusInternalServerError
	}
	if e.Code == errs.NoLeader {
		message = "No cluster leader: " + message
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(message))
}
