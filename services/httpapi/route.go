package httpapi

import (
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/telemetry"
)

// Access is the permission that the server checks for a route before it reads the body.
type Access struct {
	demand    auth.Demand
	public    bool
	inHandler bool
}

// Public is for routes that need no permission, such as health checks and the OpenAPI document.
func Public() Access { return Access{public: true} }

// Inside is for routes that check permissions inside the handler, as operations do through the gate.
func Inside() Access { return Access{inHandler: true} }

// On requires a permission on all resources of a kind, such as On(auth.Admin, "numgen", "generator").
func On(a auth.Action, service, kind string) Access {
	return Access{demand: auth.Demand{Action: a, Resource: auth.Resource{Service: service, Kind: kind}}}
}

// Option configures a route.
type Option func(*route)

// MaxBody sets the route's maximum body size in bytes.
func MaxBody(n int64) Option { return func(r *route) { r.maxBody = n } }

// Timeout sets the route's timeout. Zero disables it.
func Timeout(d time.Duration) Option { return func(r *route) { r.timeout = d } }

// Long applies http.long_request_timeout to the route. It is for work that grows with the data, such as an import.
func Long() Option { return func(r *route) { r.long = true } }

// Streamed is for an idempotent route that streams a large body and never holds all of it. The body
// reserves no memory, http.body_read_timeout applies to each read, and an Idempotency-Key is ignored.
func Streamed() Option { return func(r *route) { r.streamed = true } }

// AnyQuery accepts unknown query parameters, for routes that implement another product's protocol.
func AnyQuery() Option { return func(r *route) { r.anyQuery = true } }

// Encoded is for a route whose handler decodes the Content-Encoding of the body itself.
func Encoded() Option { return func(r *route) { r.encoded = true } }

// Errors replaces the route's problem documents with the output of write, for routes that implement
// another protocol. That includes errors that occur before the handler runs. Retry-After is set before
// write is called.
func Errors(write func(c *gin.Context, p *Problem)) Option {
	return func(r *route) { r.writeError = write }
}

// NoHead disables HEAD on a GET route with side effects, where HEAD would cause the effect and discard the result.
func NoHead() Option { return func(r *route) { r.NoHead = true } }

// route holds the settings and metrics of one method and path.
type route struct {
	Route
	access      Access
	maxBody     int64
	timeout     time.Duration
	long        bool
	queryParams []string // names of the accepted parameters
	anyQuery    bool
	streamed    bool
	operation   *operation.Operation // nil for a Raw route
	effect      operation.Effect
	noBody      bool // the handler would ignore a body, so a body is rejected
	metrics     telemetry.HTTPRoute

	encoded    bool
	writeError func(c *gin.Context, p *Problem) // nil writes a problem document
}

// isNumbered reports whether the route accepts a request number. Other changes are safe to repeat without one.
func (rt *route) isNumbered() bool { return rt.effect == operation.Write }

// Route describes a registered route, for tests and documentation.
type Route struct {
	Method, Path, GinPath string // Path is an OpenAPI template: /v1/warehouse/kv/{key}
	Public                bool
	Hidden                bool // deliberately omitted from the OpenAPI document
	Inside                bool // the handler checks permissions
	Operation             string
	NoHead                bool // a GET route that does not serve HEAD
	OwnErrors             bool // errors are not problem documents; see Errors
}

// Routes returns all routes in the order of registration.
func (s *Server) Routes() []Route { return slices.Clone(s.routes) }

// Raw adds a route with a plain gin handler. op must document the parameters, the request body and the
// responses; Raw adds the error response. Query parameters that op does not declare are rejected.
func Raw(s *Server, op huma.Operation, access Access, h gin.HandlerFunc, opts ...Option) {
	rt := s.newRoute(&op, access, opts)
	s.documentRoute(rt, &op)
	s.mount(rt, s.wrap(rt, h))
}

// Param returns a decoded path parameter. A {name...} parameter has no leading slash.
func Param(c *gin.Context, name string) string { return c.Param(name) }

func (s *Server) newRoute(op *huma.Operation, access Access, opts []Option) *route {
	if !access.public && !access.inHandler && access.demand.Action == "" {
		panic("httpapi: " + op.Method + " " + op.Path + " has no access rule; use On, Inside or Public")
	}
	rt := &route{
		Route:   Route{Method: op.Method, Public: access.public, Hidden: op.Hidden, Inside: access.inHandler},
		access:  access,
		maxBody: s.cfg.Load().MaxBodyBytes,
		timeout: s.cfg.Load().RequestTimeout,
	}
	if op.MaxBodyBytes > 0 {
		rt.maxBody = op.MaxBodyBytes
	}
	rt.Path, rt.GinPath = pathTemplates(op.Path)
	op.Path = rt.Path
	for _, o := range opts {
		o(rt)
	}
	if rt.long {
		rt.timeout = s.cfg.Load().LongRequestTimeout
	}
	return rt
}

// pathTemplates converts a declared path to the OpenAPI syntax and the gin syntax.
func pathTemplates(p string) (doc, ginPath string) {
	segments := strings.Split(p, "/")
	for i, seg := range segments {
		name, isParam := strings.CutPrefix(seg, "{")
		if !isParam {
			continue
		}

		segments[i] = ":" + strings.TrimSuffix(name, "}")
		if name, isCatchAll := strings.CutSuffix(name, "...}"); isCatchAll {
			segments[i] = "*" + name
		}
	}
	return strings.ReplaceAll(p, "...}", "}"), strings.Join(segments, "/")
}

// documentRoute adds op to the OpenAPI document, and restricts rt to the query parameters and the body
// that op declares.
func (s *Server) documentRoute(rt *route, op *huma.Operation) {
	s.documentProblem(op)
	documentConsistency(op)
	s.documentSecurity(rt, op)

	for _, p := range op.Parameters {
		switch p.In {
		case "path":
			p.Required = true
		case "query":
			rt.queryParams = append(rt.queryParams, p.Name)
		}
	}
	rt.noBody = op.RequestBody == nil && !rt.anyQuery

	if !op.Hidden {
		s.api.AddOperation(op)
	}
}

func (s *Server) documentProblem(op *huma.Operation) {
	if op.Responses == nil {
		op.Responses = map[string]*huma.Response{}
	}
	if op.Responses["default"] != nil { // see Errors
		return
	}
	op.Responses["default"] = &huma.Response{
		Description: "Error: a problem document (RFC 9457)",
		Content:     map[string]*huma.MediaType{ProblemType: {Schema: s.problemSchema}},
	}
}

// Schema registers and returns the OpenAPI schema of T, for hand-written documentation of a route.
func Schema[T any](s *Server) *huma.Schema {
	sc := s.api.Components.Schemas.Schema(reflect.TypeFor[T](), true, "")
	s.patchSchemas()
	return sc
}

// JSON documents a JSON response of type T.
func JSON[T any](s *Server, description string) *huma.Response {
	return &huma.Response{Description: description, Content: map[string]*huma.MediaType{"application/json": {Schema: Schema[T](s)}}}
}

// mount registers the route with gin. A GET handler also serves HEAD, for which net/http drops the body
// (RFC 9110, 9.3.2).
func (s *Server) mount(rt *route, serve gin.HandlerFunc) {
	rt.OwnErrors = rt.writeError != nil
	s.routes = append(s.routes, rt.Route)
	rt.metrics = s.metrics.Route(rt.Method, rt.Path)
	s.engine.Handle(rt.Method, rt.GinPath, serve)
	if rt.Method == http.MethodGet && !rt.NoHead {
		s.engine.Handle(http.MethodHead, rt.GinPath, serve)
	}
	s.invalidateSpec()
}

func queryParam(name, doc string) *huma.Param {
	return &huma.Param{Name: name, In: "query", Description: doc, Schema: &huma.Schema{Type: "string"}}
}
