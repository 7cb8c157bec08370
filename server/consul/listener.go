// Package consul serves Consul's HTTP API on top of service discovery and the key-value store.
//
// It has the routes and their parameters (routes.go, params.go), the translation of requests
// (definition.go) and responses (types.go, convert.go), the virtual Consul agent of each caller
// (agents.go), nodes without an agent (external.go), keys, sessions and locks (keys.go, sessions.go),
// the health checks that end sessions (sessionchecks.go), and the indexes of blocking queries (keyindex.go,
// catalogindex.go).
//
// The listener, a [Door], stores no data of its own, so any node can serve any caller. It calls the
// services through the gate, and is safe for concurrent use. Package server wires it into a node.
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

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// Member is a node of the NekoQ cluster. Leads is true for the leader.
type Member struct {
	ID, Address string // Address has no port
	Leads       bool
	Failed      bool // no reachable node has heard from it recently
	ReadReplica bool
}

// Deps holds the dependencies of a Door.
type Deps struct {
	// Gate runs the Operations, which are those of the running services. Keys and sessions require the
	// warehouse service.
	Gate       *operation.Gate
	Operations []*operation.Operation
	// History dates the deletions of keys. If it is nil, a write to any key raises the index of every list.
	History KeyHistory
	// Clients returns the instances of the discovery clients whose IDs start with client or, if exact is
	// set, equal it.
	Clients func(client string, exact bool) []api.RegisteredInstance
	// Instance returns one instance, or nil. If the function is nil, the whole service is queried instead.
	Instance func(ctx context.Context, ref *api.RegisteredInstance) (*api.Instance, error)
	Groups   Groups // nil disables catalog/register and catalog/deregister
	// Sessions ends the sessions whose checks fail. If it is nil, sessions cannot have checks.
	Sessions *SessionMonitor
	// Lock excludes the other nodes' holders of a key, and gives this node their changes. It may be nil.
	Lock func(ctx context.Context, key string) (unlock func())
	// HasArea reports whether an area exists; nil accepts every name.
	HasArea func(area string) bool
	Members func() []Member
	// Replica reports the contact with the leader. If it is nil, this node counts as the leader.
	Replica replica.Replica
	// Lag ends blocking queries when this node falls behind. It may be nil.
	Lag replica.LagMonitor
	// Identify authenticates a token. If it is nil, tokens are ignored.
	Identify func(ctx context.Context, credential, addr string) (auth.Principal, error)
	// ByCertificate authenticates a caller without a token by its client certificate. A principal without
	// a name means an anonymous caller. If it is nil, certificates are ignored.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)
	Auth          auth.Authorizer // the gate's authorizer; nil allows everything
	Admit         func() error    // fails if the node serves nothing; may be nil
	Version       string
	Door          *doors.Door           // the connection, memory and rate limits; nil means none
	Clock         clock.Clock           // nil selects the system clock
	Logger        *slog.Logger          // nil discards the log
	Metrics       prometheus.Registerer // nil disables metrics
}

// Door is the Consul API listener of one node.
type Door struct {
	deps       Deps
	cfg        Config
	clock      clock.Clock
	calls      calls
	indexes    catalogIndexes
	catalog    catalogCache
	requests   *prometheus.CounterVec
	agentLocks [64]clock.Mutex // see lockAgent

	queryInstance call[api.RegisteredInstance, api.Instances]

	changeGroup call[naming.GroupChange, operation.Empty]
	nodeLocks   [64]clock.Mutex // spare the requests at this listener from conflicts over an external node

	srv    *http.Server
	addr   net.Addr
	failed chan error
	ctx    context.Context // cancelled by Drain, which ends all blocking queries
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a listener. Start opens its port.
func New(d Deps, cfg Config) (*Door, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	d.Clock = cmp.Or(d.Clock, clock.System())
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	d.Door = cmp.Or(d.Door, (*doors.Guard)(nil).Door("consul"))

	s := &Door{deps: d, cfg: cfg, clock: d.Clock, calls: newCalls(d.Gate, d.Operations, cfg.RequestTimeout), failed: make(chan error, 1)}
	s.requests = newRequestCounter(d.Metrics)
	s.queryInstance = s.bindQueryInstance()
	s.changeGroup = bindGroups(d.Gate, d.Groups)
	s.indexes = catalogIndexes{byQuery: map[uint64]queryIndex{}, floor: indexAt(d.Clock.Now())}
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
		Handler: s, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second,
		IdleTimeout: 5 * time.Minute, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: slog.NewLogLogger(s.deps.Logger.Handler(), slog.LevelDebug),
	}
	s.wg.Go(func() {
		if err := s.deps.Door.ServeHTTP(s.srv, ln, s.writeError); !errors.Is(err, http.ErrServerClosed) {
			s.failed <- err
		}
	})
	return nil
}

func newRequestCounter(reg prometheus.Registerer) *prometheus.CounterVec {
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_consul_requests_total", Help: "Requests that the Consul listener has served, by code (ok or the error code).",
	}, []string{"code"})
	requests.WithLabelValues("ok")
	for _, e := range errs.Table { // Prometheus sees no increase in a series that first appears with 1
		requests.WithLabelValues(string(e.Code))
	}
	if reg != nil {
		reg.MustRegister(requests)
	}
	return requests
}

// Addr returns the listen address, or nil before Start.
func (s *Door) Addr() net.Addr { return s.addr }

// Failed returns a channel that receives the error if the listener fails.
func (s *Door) Failed() <-chan error { return s.failed }

// Drain stops accepting requests, ends blocking queries, and waits for running requests until ctx ends.
func (s *Door) Drain(ctx context.Context) error {
	s.cancel()
	if s.srv == nil {
		return nil
	}
	if err := s.srv.Shutdown(ctx); err != nil {
		return s.srv.Close()
	}
	return nil
}

// Stop closes all remaining connections.
func (s *Door) Stop(context.Context) error {
	s.cancel()
	if s.srv != nil {
		_ = s.srv.Close()
	}
	s.wg.Wait()
	return nil
}

// request is an HTTP request with its response writer and the values that handlers share.
type request struct {
	*http.Request
	listener *Door
	w        http.ResponseWriter
	query    url.Values
	agent    agent
	area     string    // selected by the parameter dc; empty for the default area
	pathArg  string    // the path after the route's prefix: a name, an ID or a key
	filter   predicate // compiled on first use

	consistency consistency
}

// handler writes the response to a request, or returns an error for ServeHTTP to write.
type handler func(s *Door, r *request) error

// ServeHTTP authenticates, rate-limits and routes a request.
func (s *Door) ServeHTTP(w http.ResponseWriter, hr *http.Request) {
	r := &request{Request: hr, listener: s, w: w, query: hr.URL.Query()}
	path, ok := strings.CutPrefix(hr.URL.Path, "/v1/")
	if !ok {
		s.writeError(w, hr, errs.New(errs.NotFound, "Invalid URL path: this is the Consul-compatible API, whose paths start with /v1/"))
		return
	}

	s.setPolicyHeader(w)
	hr.Body = http.MaxBytesReader(w, hr.Body, s.cfg.MaxBodyBytes)
	caller, err := s.authenticate(r)
	if err != nil {
		s.writeLoginError(w, hr, err)
		return
	}
	if _, err := doors.IdentifyRequest(w, hr, &caller); err != nil {
		s.writeError(w, hr, err)
		return
	}
	if delay := s.deps.Door.Rates.Early(&caller); delay > 0 {
		s.deps.Door.Rates.CloseIfRefused(w, &caller)
		w.Header().Set("Retry-After", "1")
		s.writeError(w, hr, s.deps.Door.Rates.Rejection(&caller))
		limits.HoldBack(w, hr, delay)
		return
	}

	r.Request = hr.WithContext(auth.NewContext(hr.Context(), caller))
	code := "ok"
	if err := s.serve(r, path); err != nil {
		code = string(errs.CodeOf(err))
		s.writeError(w, hr, err)
	}
	s.requests.WithLabelValues(code).Inc()
}

func (s *Door) serve(r *request, path string) error {
	// Check the login before every route, because some routes respond without passing through the gate.
	if err := auth.Require(r.Context(), s.deps.Auth, []auth.Demand{auth.LoggedIn()}); err != nil {
		return err
	}
	if s.deps.Admit != nil && s.deps.Admit() != nil {
		return s.deps.Admit()
	}
	if err := s.resolveAgent(r); err != nil {
		return err
	}

	rt, pathArg, err := findRoute(r.Method, path)
	if err != nil {
		return err
	}
	r.pathArg = pathArg
	if err := s.checkParams(r, rt); err != nil {
		return err
	}
	if err := r.prepareRead(rt); err != nil {
		return err
	}
	return rt.handle(s, r)
}

// doorName is the listener's name in principals, and so in the authors of keys.
const doorName = "consul"

// authenticate identifies the caller by its token, in any of the places where Consul clients send it, or
// else by its client certificate.
func (s *Door) authenticate(r *request) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Door: doorName, Addr: r.RemoteAddr}
	credential := r.credential()
	if s.deps.Identify != nil && credential != "" {
		var err error
		if p, err = s.deps.Identify(auth.NewContext(r.Context(), p), credential, r.RemoteAddr); err != nil {
			return p, err
		}
	} else if s.deps.ByCertificate != nil && r.TLS != nil {
		caller, err := s.deps.ByCertificate(r.Context(), r.TLS, r.RemoteAddr)
		if err != nil {
			return p, err
		}
		if caller.Name != "" {
			p = caller
		}
	}
	p.Door = doorName
	return p, nil
}

func (r *request) credential() string {
	return cmp.Or(r.Header.Get("X-Consul-Token"), r.Header.Get("Authorization"), r.get("token"))
}

const defaultArea = "default"

// datacenter returns the datacenter name under which Consul clients see an area.
func (s *Door) datacenter(area string) string {
	if area == "" || area == defaultArea {
		return s.cfg.Datacenter
	}
	return area
}

// setPolicyHeader tells clients whether they need a token.
func (s *Door) setPolicyHeader(w http.ResponseWriter) {
	policy := "deny"
	if auth.AllowsAll(s.deps.Auth) {
		policy = "allow"
	}
	w.Header().Set("X-Consul-Default-ACL-Policy", policy)
}
