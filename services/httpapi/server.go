package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/idempotency"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/telemetry"
)

// Deps are what a Server is wired to. Every member may be zero.
type Deps struct {
	Log       *slog.Logger    // nil is slog.Default
	AccessLog *slog.Logger    // nil is Log; telemetry has a buffered one
	Auth      auth.Authorizer // nil allows everything
	// Identify says who shows a session or a token; nil takes everybody for anonymous.
	Identify func(r *http.Request) (auth.Principal, error)
	Metrics  prometheus.Registerer // nil is none
	Gatherer prometheus.Gatherer   // serves /metrics; nil for no such route
	Tracing  *telemetry.Tracing    // nil or off costs nothing
	Door     *doors.Door           // its shares of what all doors have; nil has no end
	Version  string                // of the document
	// Authorities gives the certificates that clients are to trust, as PEM; nil has no such route.
	Authorities func() []byte
	Nodes       operation.Nodes // for requests that name another node; nil answers them here
	Tasks       Tasks           // runs what callers do not wait for; nil lets them wait
	// Healthy and Ready answer /healthz and /readyz; nil is always yes. ReadyFor answers
	// /readyz?service=. Report adds the body of ?verbose, one line a component.
	Healthy  func(ctx context.Context) error
	Ready    func(ctx context.Context) error
	ReadyFor func(ctx context.Context, service string) error
	Report   func(ctx context.Context) string
}

type routeMetrics = telemetry.HTTPRoute

// Server is the HTTP door.
type Server struct {
	cfg     atomic.Pointer[Config]
	log     *slog.Logger
	access  *slog.Logger
	authz   auth.Authorizer
	who     func(r *http.Request) (auth.Principal, error)
	gate    *operation.Gate
	tasks   Tasks
	tracing *telemetry.Tracing
	door    *doors.Door
	http    *telemetry.HTTP

	idempotency *idempotency.Store

	engine        *gin.Engine
	api           *huma.OpenAPI
	problemSchema *huma.Schema
	routes        []Route
	bind          func()           // builds the schemas and handlers of all operations, once: see Serve
	off           map[string]error // by the path prefix of a disabled service
	hints         PathHints
	handler       http.Handler
	ids           idSource
	sweep         sweep

	active, waiting atomic.Int64
	draining        atomic.Bool
	drainCtx        context.Context // ends waiting requests and streams
	drainCancel     context.CancelCauseFunc
	idle            chan struct{} // poked when a request ends during the drain

	patched map[string]bool // schemas whose ",string" fields are documented as such

	specMu sync.Mutex
	spec   []byte // nil after a route was added

	mu       sync.Mutex
	srv      *http.Server
	listener net.Listener
	served   chan struct{}
	failed   chan error
}

// errStopping is the cause with which waiting requests end at the drain.
var errStopping = errs.New(errs.ShuttingDown, "the server is stopping; use another node")

// New makes a server with its own routes (/healthz, /readyz, /metrics,
// /openapi.json, /docs). It opens no port: Handler serves in process, Start on
// the network.
func New(cfg Config, deps Deps) (*Server, error) {
	if list := cfg.Validate(); len(list) > 0 {
		return nil, errors.Join(list...)
	}
	s := &Server{
		log: deps.Log, access: deps.AccessLog, authz: deps.Auth, who: deps.Identify, door: deps.Door, tasks: deps.Tasks,
		idle: make(chan struct{}, 1), failed: make(chan error, 1), patched: map[string]bool{}, off: map[string]error{},
		bind: func() {},
	}

	s.cfg.Store(&cfg)
	if s.log == nil {
		s.log = slog.Default()
	}
	if s.access == nil {
		s.access = s.log
	}
	if s.door == nil {
		s.door = (*doors.Guard)(nil).Door("http")
	}
	if s.authz == nil {
		s.authz = auth.AllowAll{}
	}

	s.gate = operation.NewGate(s.authz, operation.Pages{Default: cfg.DefaultPageSize, Max: cfg.MaxPageSize}).Reach(deps.Nodes)
	if deps.Tracing.Enabled() {
		s.tracing = deps.Tracing
	}
	s.drainCtx, s.drainCancel = context.WithCancelCause(context.Background())
	s.ids = newIDSource()
	s.http = telemetry.NewHTTP(deps.Metrics)
	s.http.Gauge("active", "Requests in progress.", &s.active)
	s.http.Gauge("waiting", "Waiting long polls and event streams.", &s.waiting)

	s.newEngine()
	s.newAPI(deps.Version)
	h, err := s.compressed(s.engine)
	if err != nil {
		return nil, err
	}
	s.handler = h
	s.systemRoutes(deps)
	return s, nil
}

func (s *Server) newEngine() {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.HandleMethodNotAllowed = true
	e.RedirectTrailingSlash = false
	e.UseRawPath = true
	e.UnescapePathValues = false // unescapeParams does it
	e.ForwardedByClientIP = false
	e.NoRoute(s.wrap(s.pseudoRoute("not found"), func(c *gin.Context) {
		Fail(c, s.notFound(c.Request.URL.EscapedPath()))
	}))
	e.NoMethod(s.wrap(s.pseudoRoute("method not allowed"), func(c *gin.Context) {
		allow := c.Writer.Header().Get("Allow")
		Fail(c, errs.New(errs.MethodNotAllowed, "%s does not support %s: want %s", shorten(c.Request.URL.Path), shorten(c.Request.Method), allow).
			With(errs.Detail{Field: "method", Value: c.Request.Method, Limit: allow}))
	}))
	s.engine = e
}

// pseudoRoute stands for requests that fit no route, so that they are counted
// under one label instead of one for each path that somebody makes up.
func (s *Server) pseudoRoute(name string) *route {
	metrics := s.http.Route("any", name)
	metrics.Publish() // an idle node reports zero requests, not missing metrics
	return &route{
		path: name, access: Public(), anyQuery: true, maxBody: s.cfg.Load().MaxBodyBytes, timeout: s.cfg.Load().RequestTimeout,
		metrics: metrics,
	}
}

// newRefuser answers requests that reach no route, counted and logged like the others.
func (s *Server) newRefuser() func(http.ResponseWriter, *http.Request, error) {
	type reason struct{}
	e := gin.New()
	e.NoRoute(s.wrap(s.pseudoRoute("refused"), func(c *gin.Context) {
		Fail(c, c.Request.Context().Value(reason{}).(error))
	}))
	return func(w http.ResponseWriter, r *http.Request, err error) {
		e.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), reason{}, err)))
	}
}

func (s *Server) metricsFor(method, path string) routeMetrics { return s.http.Route(method, path) }

const about = "The REST API of NekoQ: IDs, service discovery, key-value store, configuration, messaging and jobs.\n\n" +
	"When authentication is enabled, send a token as Authorization: Bearer TOKEN. It is enabled in a secure cluster, and disabled in LocalSwitch until you run nekoq auth enable.\n\n" +
	"Field names are snake_case, times are RFC 3339, durations are strings such as 1m30s, and 64-bit IDs are strings. Unknown fields and parameters are rejected. " +
	"maxLength counts UTF-8 bytes. A request may contain at most 400,000 items in all its lists and maps.\n\n" +
	"Errors are problem documents (RFC 9457) with the fields code, request_id and retryable. The Request-Timeout header (such as 1.5s) shortens a request's deadline. " +
	"Every response has an X-Request-Id, taken from the request or generated, which also appears in the server log."

func (s *Server) newAPI(version string) {
	if version == "" {
		version = "dev"
	}
	registry := huma.NewMapRegistry("#/components/schemas/", newSchemaNames().name)
	s.api = &huma.OpenAPI{
		OpenAPI:    "3.1.0",
		Info:       &huma.Info{Title: "NekoQ", Version: version, Description: about},
		Servers:    []*huma.Server{{URL: "/"}},
		Components: &huma.Components{Schemas: registry},
		Extensions: map[string]any{"x-error-codes": errorCodes()},
	}
	s.problemSchema = registry.Schema(problemGoType, true, "Problem")
}

// Engine gives the gin engine, for what Raw cannot express.
func (s *Server) Engine() *gin.Engine { return s.engine }

// API gives the document as it is kept.
func (s *Server) API() *huma.OpenAPI {
	s.bind()
	return s.api
}

// SetConfig takes other settings over while the server runs. Only those with the tag live
// may differ from the present ones.
func (s *Server) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Config gives the limits in force.
func (s *Server) Config() Config { return *s.cfg.Load() }

// Handler serves in process, without a port.
func (s *Server) Handler() http.Handler { return s.handler }

// Failed delivers the error that ended serving other than by Drain or Stop.
func (s *Server) Failed() <-chan error { return s.failed }

// Addr gives the listening address after Start, nil before.
func (s *Server) Addr() net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil {
		return nil
	}
	return s.listener.Addr()
}

// Start opens the port and serves.
func (s *Server) Start(context.Context) error {
	l, err := s.door.ListenToAll("http.listen", s.cfg.Load().Listen)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.listener = l
	s.served = make(chan struct{})
	s.srv = &http.Server{
		Handler:           s.handler,
		ReadHeaderTimeout: s.cfg.Load().ReadHeaderTimeout,
		IdleTimeout:       s.cfg.Load().IdleTimeout,
		// Twice the limit, so that a header over it gets a problem document;
		// only beyond that does net/http answer its bare 431.
		MaxHeaderBytes: int(2*s.cfg.Load().MaxHeaderBytes) + 4096,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}

	go func(srv *http.Server, served chan struct{}) {
		defer close(served)
		if err := s.door.ServeHTTP(srv, l, s.newRefuser()); !errors.Is(err, http.ErrServerClosed) {
			s.failed <- errs.New(errs.Internal, "the HTTP listener failed").Wrap(err)
		}
	}(s.srv, s.served)

	s.log.Debug("HTTP listener started", slog.String("listen", l.Addr().String()))
	return nil
}

// Drain closes the port to new work, ends long polls and streams with
// shutting_down, and waits for the running requests: until ctx ends, at most
// drain_timeout. Requests in process are waited for in the same way.
func (s *Server) Drain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Load().DrainTimeout)
	defer cancel()

	s.draining.Store(true)
	s.drainCancel(errStopping)
	s.mu.Lock()
	srv := s.srv
	s.mu.Unlock()

	closed := make(chan error, 1)
	if srv != nil {
		go func() { closed <- srv.Shutdown(ctx) }()
	} else {
		closed <- nil
	}

	for s.active.Load()+s.waiting.Load() > 0 {
		select {
		case <-s.idle:
		case <-ctx.Done():
			<-closed
			return s.drainMissed(ctx.Err())
		}
	}

	// Every handler is through. What Shutdown may still wait for is the last
	// buffer of an answer, or a connection that never sent a request: the latter
	// would cost five seconds, so it doesn't get them.
	grace := time.NewTimer(time.Second)
	defer grace.Stop()
	select {
	case err := <-closed:
		if err != nil {
			return s.drainMissed(err)
		}
	case <-grace.C:
		cancel()
		<-closed
	}
	return nil
}

func (s *Server) drainMissed(err error) error {
	return errs.New(errs.DeadlineExceeded, "the HTTP listener still had %d running requests when http.drain_timeout = %s expired",
		s.active.Load()+s.waiting.Load(), s.cfg.Load().DrainTimeout).Wrap(err)
}

// leave counts a request out and tells a waiting Drain.
func (s *Server) leave(n *atomic.Int64) {
	n.Add(-1)
	if s.draining.Load() {
		select {
		case s.idle <- struct{}{}:
		default:
		}
	}
}

// Stop closes every connection at once. Call Drain first for a graceful end.
func (s *Server) Stop(ctx context.Context) error {
	s.draining.Store(true)
	s.drainCancel(errStopping)
	s.mu.Lock()
	srv, served := s.srv, s.served
	s.mu.Unlock()
	if srv == nil {
		return nil
	}
	err := srv.Close()
	select {
	case <-served:
	case <-ctx.Done():
		return ctx.Err()
	}
	return err
}

func (s *Server) specChanged() {
	s.specMu.Lock()
	s.spec = nil
	s.specMu.Unlock()
}

// Document gives the OpenAPI 3.1 document as JSON.
func (s *Server) Document() ([]byte, error) {
	s.bind()

	s.specMu.Lock()
	defer s.specMu.Unlock()
	if s.spec == nil {
		b, err := json.Marshal(s.api)
		if err != nil {
			return nil, err
		}
		// huma writes this keyword, which JSON Schema does not have.
		s.spec = bytes.ReplaceAll(b, []byte(`"patternDescription":`), []byte(`"x-pattern-description":`))
	}
	return s.spec, nil
}
