package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/idempotency"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/telemetry"
)

// Deps are the dependencies of a Server. All fields are optional.
type Deps struct {
	Log       *slog.Logger    // defaults to slog.Default
	AccessLog *slog.Logger    // defaults to Log; package telemetry provides a buffered logger
	Auth      auth.Authorizer // nil allows everything
	// Identify authenticates a request that has credentials. If it is nil, all callers are anonymous.
	Identify func(r *http.Request) (auth.Principal, error)
	Metrics  prometheus.Registerer // nil disables metrics
	Gatherer prometheus.Gatherer   // serves /metrics; nil omits the route
	Tracing  *telemetry.Tracing    // nil or off costs nothing
	Door     *doors.Door           // this listener's share of the node's limits; nil is unlimited
	Version  string                // appears in the OpenAPI document
	// Authorities returns the CA certificates that clients should trust, as PEM. If it is nil, the route is omitted.
	Authorities func() []byte
	Nodes       operation.Nodes // forwards requests that name another node; nil serves them locally
	Tasks       Tasks           // runs background tasks; nil ignores Prefer: respond-async
	// Healthy and Ready back /healthz and /readyz; nil always succeeds. ReadyFor backs /readyz?service=.
	// Report returns the body for ?verbose, with one line per component.
	Healthy  func(ctx context.Context) error
	Ready    func(ctx context.Context) error
	ReadyFor func(ctx context.Context, service string) error
	Report   func(ctx context.Context) string
	// Check backs /readyz for a request with the header Nekoq-Check, whose value it gets.
	Check func(ctx context.Context, name string) error
	// Lag makes responses say how far the node is behind. If it is nil, they do not.
	Lag replica.LagMonitor
}

// Server is the REST listener.
type Server struct {
	cfg        atomic.Pointer[Config]
	log        *slog.Logger
	accessLog  *slog.Logger
	authz      auth.Authorizer
	identify   func(r *http.Request) (auth.Principal, error)
	gate       *operation.Gate
	tasks      Tasks
	lag        replica.LagMonitor
	tracing    *telemetry.Tracing
	connLimits *doors.Door
	metrics    *telemetry.HTTP

	idempotency *idempotency.Store

	engine        *gin.Engine
	api           *huma.OpenAPI
	problemSchema *huma.Schema
	routes        []Route
	bind          func()           // builds the schemas and handlers of all operations, once: see Serve
	disabled      map[string]error // errors of disabled services, by path prefix
	hints         PathHints
	handler       http.Handler
	ids           idSource
	sweeper       sweeper

	active, waiting atomic.Int64
	shares          shares
	draining        atomic.Bool
	drainCtx        context.Context // ends waiting requests and streams
	drainCancel     context.CancelCauseFunc
	waits           atomic.Pointer[waitScope]
	requestDone     chan struct{} // signalled when a request ends during the drain

	patched map[string]bool // schemas that patchSchemas has corrected

	specMu sync.Mutex
	spec   []byte // cached OpenAPI document; nil after a route was added

	mu       sync.Mutex
	ports    []port
	listener net.Listener
	failed   chan error
}

// port is a running HTTP server.
type port struct {
	*http.Server
	done chan struct{} // closed when it accepts no more connections
}

// errStopping is the cause with which a drain cancels waiting requests.
var errStopping = errs.New(errs.ShuttingDown, "the server is stopping; use another node")

// New returns a server with the system routes (/healthz, /readyz, /metrics, /openapi.json, /docs). It
// opens no port: use Handler to serve in process, or Start to listen.
func New(cfg Config, deps Deps) (*Server, error) {
	if list := cfg.Validate(); len(list) > 0 {
		return nil, errors.Join(list...)
	}
	s := &Server{
		log: deps.Log, accessLog: deps.AccessLog, authz: deps.Auth, identify: deps.Identify, connLimits: deps.Door, tasks: deps.Tasks,
		requestDone: make(chan struct{}, 1), failed: make(chan error, 1), patched: map[string]bool{}, disabled: map[string]error{},
		bind: func() {}, lag: deps.Lag,
	}

	s.cfg.Store(&cfg)
	s.log = cmp.Or(s.log, slog.Default())
	s.accessLog = cmp.Or(s.accessLog, s.log)
	s.connLimits = cmp.Or(s.connLimits, (*doors.Guard)(nil).Door("http"))
	s.authz = cmp.Or[auth.Authorizer](s.authz, auth.AllowAll{})

	s.gate = operation.NewGate(s.authz, operation.Pages{Default: cfg.DefaultPageSize, Max: cfg.MaxPageSize}).Reach(deps.Nodes)
	if deps.Tracing.Enabled() {
		s.tracing = deps.Tracing
	}
	s.drainCtx, s.drainCancel = context.WithCancelCause(context.Background())
	s.waits.Store(s.newWaitScope())
	s.ids = newIDSource()
	s.metrics = telemetry.NewHTTP(deps.Metrics)
	s.metrics.Gauge("active", "Requests in progress.", &s.active)
	s.metrics.Gauge("waiting", "Waiting long polls and event streams.", &s.waiting)

	s.initEngine()
	s.initOpenAPI(deps.Version)
	h, err := s.withGzip(s.engine)
	if err != nil {
		return nil, err
	}
	s.handler = h
	s.addSystemRoutes(deps)
	return s, nil
}

func (s *Server) initEngine() {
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
		Fail(c, errs.New(errs.MethodNotAllowed, "%s does not support %s: want %s",
			truncate(c.Request.URL.Path), truncate(c.Request.Method), allow).
			With(errs.Detail{Field: "method", Value: c.Request.Method, Limit: allow}))
	}))
	s.engine = e
}

// pseudoRoute returns a placeholder for requests that match no route, so that they share one metric label
// and arbitrary paths cannot create new ones.
func (s *Server) pseudoRoute(name string) *route {
	metrics := s.metrics.Route("any", name)
	metrics.Publish() // an idle node reports zero requests, not missing metrics
	return &route{
		Route: Route{Path: name}, access: Public(), anyQuery: true, maxBody: s.cfg.Load().MaxBodyBytes, timeout: s.cfg.Load().RequestTimeout,
		metrics: metrics,
	}
}

// newRejectHandler returns the function that responds to requests that are rejected before routing. They
// are counted and logged like all others.
func (s *Server) newRejectHandler() func(http.ResponseWriter, *http.Request, error) {
	type reasonKey struct{}
	e := gin.New()
	e.NoRoute(s.wrap(s.pseudoRoute("refused"), func(c *gin.Context) {
		Fail(c, c.Request.Context().Value(reasonKey{}).(error))
	}))
	return func(w http.ResponseWriter, r *http.Request, err error) {
		e.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), reasonKey{}, err)))
	}
}

const apiDescription = "The REST API of NekoQ: IDs, service discovery, key-value store, configuration, messaging and jobs.\n\n" +
	"When authentication is enabled, send a token as Authorization: Bearer TOKEN. It is enabled in a secure cluster, and disabled in LocalSwitch until you run nekoq auth enable.\n\n" +
	"Field names are snake_case, times are RFC 3339, durations are strings such as 1m30s, and 64-bit IDs are strings. Unknown fields and parameters are rejected. " +
	"maxLength counts UTF-8 bytes. A request may contain at most 400,000 items in all its lists and maps.\n\n" +
	"Errors are problem documents (RFC 9457) with the fields code, request_id and retryable. The Request-Timeout header (such as 1.5s) shortens a request's deadline. " +
	"Every response has an X-Request-Id, taken from the request or generated, which also appears in the server log."

func (s *Server) initOpenAPI(version string) {
	registry := huma.NewMapRegistry("#/components/schemas/", newSchemaNames().name)
	s.api = &huma.OpenAPI{
		OpenAPI:    "3.1.0",
		Info:       &huma.Info{Title: "NekoQ", Version: cmp.Or(version, "dev"), Description: apiDescription},
		Servers:    []*huma.Server{{URL: "/"}},
		Components: &huma.Components{Schemas: registry},
		Extensions: map[string]any{"x-error-codes": errorCodes()},
	}
	s.problemSchema = registry.Schema(problemGoType, true, "Problem")
}

// Engine returns the gin engine, for routes that Raw cannot express.
func (s *Server) Engine() *gin.Engine { return s.engine }

// API returns the server's OpenAPI model, not a copy.
func (s *Server) API() *huma.OpenAPI {
	s.bind()
	return s.api
}

// SetConfig changes the settings of a running server. Only fields with the tag live may differ from the current ones.
func (s *Server) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Handler returns a handler that serves requests in process, without a port.
func (s *Server) Handler() http.Handler { return s.handler }

// Failed returns a channel that receives an error if serving ends other than by Drain or Stop.
func (s *Server) Failed() <-chan error { return s.failed }

// Addr returns the listening address, or nil before Start.
func (s *Server) Addr() net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil {
		return nil
	}
	return s.listener.Addr()
}

// Start opens the port and serves in the background.
func (s *Server) Start(context.Context) error {
	l, err := s.connLimits.ListenToAll("http.listen", s.cfg.Load().Listen)
	if err != nil {
		return err
	}

	s.mu.Lock()
	s.listener = l
	s.mu.Unlock()

	s.servePort(s.connLimits, l, s.handler)
	s.log.Debug("HTTP listener started", slog.String("listen", l.Addr().String()))
	return nil
}

// ServeAPI serves the routes under /v1/ on the port of another listener, with that listener's TLS mode,
// memory share and access rules, until Drain or Stop. It also serves /readyz, by which the SDKs find a node that
// is current. The portal, metrics and profiles stay on http.listen.
func (s *Server) ServeAPI(door *doors.Door, l net.Listener) {
	reject := s.newRejectHandler()
	s.servePort(door, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") && r.URL.Path != "/readyz" {
			reject(w, r, errs.New(errs.NotFound, "this port serves only /readyz and paths under /v1/; for %s use the port of http.listen", truncate(r.URL.Path)))
			return
		}
		s.handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), listenerKey{}, door.Name())))
	}))
}

func (s *Server) servePort(door *doors.Door, l net.Listener, handler http.Handler) {
	srv := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: s.cfg.Load().ReadHeaderTimeout,
		IdleTimeout:       s.cfg.Load().IdleTimeout,
		// Allow twice the limit, so that moderately oversized headers reach checkHeader and get a problem
		// document instead of net/http's bare 431.
		MaxHeaderBytes: int(2*s.cfg.Load().MaxHeaderBytes) + 4096,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}

	done := make(chan struct{})
	s.mu.Lock()
	s.ports = append(s.ports, port{srv, done})
	s.mu.Unlock()

	reject := s.newRejectHandler()
	go func() {
		defer close(done)
		if err := door.ServeHTTP(srv, l, reject); !errors.Is(err, http.ErrServerClosed) {
			select {
			case s.failed <- errs.New(errs.Internal, "the HTTP listener failed").Wrap(err):
			default:
			}
		}
	}()
}

// eachPort calls fn concurrently for all ports, and joins the errors.
func (s *Server) eachPort(fn func(port) error) error {
	s.mu.Lock()
	ports := s.ports
	s.mu.Unlock()

	var wg sync.WaitGroup
	failures := make([]error, len(ports))
	for i, p := range ports {
		wg.Go(func() { failures[i] = fn(p) })
	}
	wg.Wait()
	return errors.Join(failures...)
}

// Drain stops accepting requests, ends long polls and streams with shutting_down, and waits for running
// requests, including those served through Handler. It gives up when ctx ends.
func (s *Server) Drain(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s.draining.Store(true)
	s.drainCancel(errStopping)

	closed := make(chan error, 1)
	go func() { closed <- s.eachPort(func(p port) error { return p.Shutdown(ctx) }) }()

	for s.active.Load()+s.waiting.Load() > 0 {
		if !wake.Wait(ctx, s.requestDone) {
			<-closed
			return s.drainTimeoutError(ctx.Err())
		}
	}

	// All handlers have returned. Shutdown may still wait for the last bytes of a response, or five
	// seconds for a connection that never sent a request. Allow time for the former only.
	select {
	case err := <-closed:
		if err != nil {
			return s.drainTimeoutError(err)
		}
	case <-time.After(time.Second):
		cancel()
		<-closed
	}
	return nil
}

func (s *Server) drainTimeoutError(err error) error {
	return errs.New(errs.DeadlineExceeded, "the HTTP listener still had %d running requests; to wait longer, raise http.drain_timeout",
		s.active.Load()+s.waiting.Load()).Wrap(err)
}

// release decrements a request counter and wakes a waiting Drain.
func (s *Server) release(n *atomic.Int64) {
	n.Add(-1)
	if s.draining.Load() {
		wake.Notify(s.requestDone)
	}
}

// Stop closes all connections immediately. Call Drain first for a graceful shutdown.
func (s *Server) Stop(ctx context.Context) error {
	s.draining.Store(true)
	s.drainCancel(errStopping)
	return s.eachPort(func(p port) error {
		err := p.Close()
		if !wake.Wait(ctx, p.done) {
			return ctx.Err()
		}
		return err
	})
}

func (s *Server) invalidateSpec() {
	s.specMu.Lock()
	s.spec = nil
	s.specMu.Unlock()
}

// Document returns the OpenAPI 3.1 document as JSON.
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
