package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"reflect"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"
	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"nekoq/internal/latency"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

var problemGoType = reflect.TypeFor[Problem]()

// withGzip compresses the responses of h for clients that accept it. Event streams and requests without
// Accept-Encoding bypass the wrapper.
func (s *Server) withGzip(h http.Handler) (http.Handler, error) {
	if !s.cfg.Load().Gzip {
		return h, nil
	}
	wrap, err := gzhttp.NewWrapper(gzhttp.MinSize(int(s.cfg.Load().GzipMinBytes)),
		gzhttp.CompressionLevel(1), gzhttp.SuffixETag(gzipETagSuffix),
		gzhttp.ExceptContentTypes([]string{"text/event-stream", "application/octet-stream"}))
	if err != nil {
		return nil, err
	}
	gzipped := wrap(h)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header["Accept-Encoding"]) == 0 || strings.Contains(r.Header.Get("Accept"), StreamType) {
			h.ServeHTTP(w, r)
			return
		}
		gzipped.ServeHTTP(w, r)
	}), nil
}

// Text documents a plain-text response.
func Text(description string) *huma.Response {
	return mediaResponse(description, "text/plain", huma.TypeString)
}

func mediaResponse(description, mediaType, schemaType string) *huma.Response {
	return &huma.Response{Description: description, Content: map[string]*huma.MediaType{mediaType: {Schema: &huma.Schema{Type: schemaType}}}}
}

// systemRoute documents a GET route of the server itself.
func systemRoute(id, path, summary string, ok *huma.Response, params ...*huma.Param) huma.Operation {
	return huma.Operation{
		OperationID: id, Method: "GET", Path: path, Tags: []string{"system"}, Summary: summary,
		Parameters: params, Responses: map[string]*huma.Response{"200": ok},
	}
}

func (s *Server) addSystemRoutes(deps Deps) {
	verbose := queryParam("verbose", "If present, add one line per component to the response.")
	health := func(check func(context.Context) error) gin.HandlerFunc {
		return func(c *gin.Context) {
			if check != nil {
				if err := check(c.Request.Context()); err != nil {
					Fail(c, asUnavailable(err))
					return
				}
			}
			text := "ok\n"
			if _, ok := c.GetQuery("verbose"); ok && deps.Report != nil {
				text = deps.Report(c.Request.Context())
			}
			c.Data(http.StatusOK, "text/plain; charset=utf-8", []byte(text))
		}
	}

	Raw(s, systemRoute("healthz", "/healthz", "Check liveness", Text("ok"), verbose), Public(), health(deps.Healthy))
	s.addReadyRoute(deps, verbose, health(deps.Ready))
	document := mediaResponse("OpenAPI 3.1", jsonType, huma.TypeObject)
	Raw(s, systemRoute("openapi", "/openapi.json", "Get the OpenAPI document", document), Public(), s.serveDocument)

	s.addDocsRoutes()
	if deps.Gatherer != nil {
		Raw(s, systemRoute("metrics", "/metrics", "Get Prometheus metrics", Text("Prometheus text format")),
			On(auth.Read, "system", "metrics"), gin.WrapH(promhttp.HandlerFor(deps.Gatherer, promhttp.HandlerOpts{DisableCompression: true})))
	}
	if deps.Authorities != nil {
		s.addCARoute(deps.Authorities)
	}
	if s.cfg.Load().Pprof {
		s.addPprofRoutes()
	}
}

// addCARoute publishes the CA certificates without authentication. A client that fetches them over an
// untrusted connection must verify them with the operator.
func (s *Server) addCARoute(bundle func() []byte) {
	pem := mediaResponse("PEM", "application/x-pem-file", huma.TypeString)
	op := systemRoute("authorities", "/.well-known/nekoq-ca.pem", "Get the CA certificates that clients should trust", pem)
	op.Description = "Returns PEM. Responds with 404 if TLS is disabled, or if tls.cert_file does not include the CA certificate."
	Raw(s, op, Public(), func(c *gin.Context) {
		text := bundle()
		if len(text) == 0 {
			Fail(c, errs.New(errs.NotFound, "no CA certificate is available: TLS is disabled, or tls.cert_file does not include the CA certificate"))
			return
		}
		c.Data(http.StatusOK, "application/x-pem-file", text)
	})
}

// addReadyRoute serves the readiness of the process or of one service. Some services work without a
// leader, and should then stay in their load balancer.
func (s *Server) addReadyRoute(deps Deps, verbose *huma.Param, checkProcess gin.HandlerFunc) {
	op := systemRoute("readyz", "/readyz", "Check readiness", Text("ok"), verbose)

	handler := checkProcess
	if deps.ReadyFor != nil {
		op.Parameters = append(op.Parameters,
			queryParam("service", "Check only this service. Discovery (naming) is ready even without a leader."))
		handler = func(c *gin.Context) {
			service := c.Query("service")
			if service == "" {
				checkProcess(c)
				return
			}
			if err := deps.ReadyFor(c.Request.Context(), service); err != nil {
				Fail(c, asUnavailable(err))
				return
			}
			c.Data(http.StatusOK, "text/plain; charset=utf-8", []byte("ok\n"))
		}
	}

	if deps.Check != nil {
		op.Parameters = append(op.Parameters, &huma.Param{
			Name: checkHeader, In: "header", Schema: &huma.Schema{Type: huma.TypeString},
			Description: "Make another check. streams: also fail while this node receives a copy of a stream. " +
				"stop: fail only while another node receives a copy of a stream that this node has.",
		})
		handler = withCheck(deps.Check, handler)
	}

	Raw(s, op, Public(), handler)
}

// checkHeader selects another check of /readyz.
const checkHeader = "Nekoq-Check"

// withCheck serves the requests that have checkHeader, and passes the others on.
func withCheck(check func(context.Context, string) error, next gin.HandlerFunc) gin.HandlerFunc {
	return func(c *gin.Context) {
		name := c.GetHeader(checkHeader)
		if name == "" {
			next(c)
			return
		}
		if c.Request.URL.RawQuery != "" {
			Fail(c, errs.New(errs.InvalidArgument, "send either the header %s or a query", checkHeader))
			return
		}

		if err := check(c.Request.Context(), name); err != nil {
			Fail(c, asUnavailable(err))
			return
		}
		c.Data(http.StatusOK, "text/plain; charset=utf-8", []byte("ok\n"))
	}
}

func asUnavailable(err error) error {
	if e := errs.From(err); e.Code != errs.Internal {
		return e
	}
	return errs.New(errs.Unavailable, "%v", err).Wrap(err)
}

func (s *Server) serveDocument(c *gin.Context) {
	b, err := s.Document()
	if err != nil {
		Fail(c, err)
		return
	}
	c.Data(http.StatusOK, "application/json", b)
}

func (s *Server) addPprofRoutes() {
	Raw(s, huma.Operation{OperationID: "pprof", Method: "GET", Path: "/debug/pprof/{name...}", Hidden: true},
		On(auth.Admin, "system", "pprof"), func(c *gin.Context) {
			h := http.HandlerFunc(pprof.Index)
			switch Param(c, "name") {
			case "cmdline":
				h = pprof.Cmdline
			case "profile":
				h = pprof.Profile
			case "symbol":
				h = pprof.Symbol
			case "trace":
				h = pprof.Trace
			}
			latency.BeginWait(c.Request.Context()) // a profile takes as long as the client asks
			h(c.Writer, c.Request)
		}, AnyQuery(), Timeout(0))
}

func (s *Server) logAccess(c *gin.Context, r *request, status int, elapsed time.Duration) {
	level := slog.LevelInfo
	serverFault := r.isServerFault(status)
	switch s.cfg.Load().AccessLog {
	case AccessLogOff:
		if status != http.StatusInternalServerError { // a 500 response refers to the log for its cause
			return
		}
	case AccessLogErrors:
		if status == http.StatusServiceUnavailable && (r.path == "/readyz" || r.path == "/healthz") {
			return // "not ready" is a normal result, polled many times a second
		}
		slow := s.cfg.Load().SlowRequest > 0 && elapsed >= s.cfg.Load().SlowRequest && !r.wait.HasBegun()
		if !serverFault && !slow {
			return
		}
	}

	if serverFault {
		level = slog.LevelError
	}
	ctx := r.parent
	if !s.accessLog.Enabled(ctx, level) {
		return
	}

	attrs := [8]slog.Attr{
		slog.String("request_id", r.id), slog.String("method", c.Request.Method), slog.String("path", r.path),
		slog.Int("status", status), slog.Int("bytes", max(c.Writer.Size(), 0)), slog.Duration("took", elapsed),
		slog.String("remote", c.Request.RemoteAddr),
	}
	n := 7
	if r.cause != nil {
		attrs[n] = slog.Any("err", r.cause)
		n++
	}
	s.accessLog.LogAttrs(ctx, level, "request", attrs[:n]...)
}
