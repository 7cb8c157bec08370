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
)

// Access says what a route asks the authorizer before it reads the body.
type Access struct {
	demand auth.Demand
	public bool
	inside bool
}

// Public is for routes that ask nobody: health, metrics' sisters, the document.
func Public() Access { return Access{public: true} }

// Inside is for routes of operations: the gate asks for what their request names.
func Inside() Access { return Access{inside: true} }

// On asks for a whole kind of resource, such as On(auth.Admin, "numgen", "generator").
func On(a auth.Action, service, kind string) Access {
	return Access{demand: auth.Demand{Action: a, Resource: auth.Resource{Service: service, Kind: kind}}}
}

// Option changes one route.
type Option func(*route)

// MaxBody sets the route's own body limit in bytes.
func MaxBody(n int64) Option { return func(r *route) { r.maxBody = n } }

// Timeout sets the route's own deadline; 0 is none.
func Timeout(d time.Duration) Option { return func(r *route) { r.timeout = d } }

// Long gives the route the deadline of work that grows with what is there, such as an
// import: http.long_request_timeout.
func Long() Option { return func(r *route) { r.long = true } }

// Streamed is for an idempotent route that passes a large body on in parts and never holds all of it.
// The body reserves no memory, http.body_read_timeout applies to each read, and an Idempotency-Key,
// which the route does not need, is not stored.
func Streamed() Option { return func(r *route) { r.streamed = true } }

// AnyQuery keeps unknown query parameters from being refused, for routes that
// speak another product's protocol.
func AnyQuery() Option { return func(r *route) { r.anyQuery = true } }

// Encoded is for a route whose handler decodes the Content-Encoding of the body itself.
func Encoded() Option { return func(r *route) { r.encoded = true } }

// Errors has write send the route's errors in place of a problem document, for routes that speak
// another protocol. It also gets those that precede the handler. Retry-After is set already.
func Errors(write func(c *gin.Context, p *Problem)) Option {
	return func(r *route) { r.writeError = write }
}

// NoHead keeps HEAD from being answered on a GET route that does more than read:
// it would have the effect and not tell the outcome.
func NoHead() Option { return func(r *route) { r.noHead = true } }

// route is what the server knows of one method and path.
type route struct {
	method    string
	path      string // OpenAPI template: /v1/warehouse/kv/{key}
	ginPath   string
	access    Access
	maxBody   int64
	timeout   time.Duration
	long      bool
	query     []string // known query parameters
	anyQuery  bool
	noHead    bool
	hidden    bool
	streamed  bool
	operation *operation.Operation // that the route belongs to, nil for the server's own
	effect    operation.Effect
	noBody    bool // what a request's body says would be ignored, so it is refused
	metrics   routeMetrics

	encoded    bool
	writeError func(c *gin.Context, p *Problem) // nil writes a problem document
}

// Route describes a registered route, for tests and documentation.
type Route struct {
	Method, Path, GinPath string
	Public                bool
	Hidden                bool // served, but on purpose not in the document
	Inside                bool // the handler asks the authorizer, for what the body names
	Operation             string
	NoHead                bool // a GET route that does not answer HEAD
	OwnErrors             bool // they are not problem documents: see Errors
}

// Routes gives every route in the order of registration.
func (s *Server) Routes() []Route { return slices.Clone(s.routes) }

// Raw adds a route with a plain gin handler. op documents it: parameters,
// request body and responses are the caller's; the problem response is added.
// Query parameters that op does not name are refused.
func Raw(s *Server, op huma.Operation, access Access, h gin.HandlerFunc, opts ...Option) {
	rt := s.newRoute(&op, access, opts)
	s.documentRoute(rt, &op)
	s.mount(rt, s.wrap(rt, h))
}

// Param gives a path parameter: decoded, and for a {name...} parameter without
// the slash that parts it from the path before it.
func Param(c *gin.Context, name string) string {
	for i := range c.Params {
		if c.Params[i].Key == name {
			return c.Params[i].Value
		}
	}
	return ""
}

func (s *Server) newRoute(op *huma.Operation, access Access, opts []Option) *route {
	if !access.public && !access.inside && access.demand.Action == "" {
		panic("httpapi: " + op.Method + " " + op.Path + " has no access rule; use On, Inside or Public")
	}
	rt := &route{method: op.Method, access: access, hidden: op.Hidden, maxBody: s.cfg.Load().MaxBodyBytes, timeout: s.cfg.Load().RequestTimeout}
	if op.MaxBodyBytes > 0 {
		rt.maxBody = op.MaxBodyBytes
	}
	rt.path, rt.ginPath = splitPath(op.Path)
	op.Path = rt.path
	for _, o := range opts {
		o(rt)
	}
	if rt.long {
		rt.timeout = s.cfg.Load().LongRequestTimeout
	}
	return rt
}

// splitPath gives the template for the document and the one for gin.
func splitPath(p string) (doc, forGin string) {
	var d, g strings.Builder
	for i, seg := range strings.Split(p, "/") {
		if i > 0 {
			d.WriteByte('/')
			g.WriteByte('/')
		}

		name, isParam := strings.CutPrefix(seg, "{")
		if !isParam {
			d.WriteString(seg)
			g.WriteString(seg)
			continue
		}

		name = strings.TrimSuffix(name, "}")
		tail, rest := strings.CutSuffix(name, "...")
		d.WriteString("{" + tail + "}")
		if rest {
			g.WriteString("*" + tail)
		} else {
			g.WriteString(":" + tail)
		}
	}
	return d.String(), g.String()
}

// documentRoute puts op into the document, and has rt accept only the query parameters and the
// body that op declares.
func (s *Server) documentRoute(rt *route, op *huma.Operation) {
	s.documentProblem(op)
	documentConsistency(op)
	s.documentSecurity(rt, op)

	for _, p := range op.Parameters {
		switch p.In {
		case "path":
			p.Required = true
		case "query":
			rt.query = append(rt.query, p.Name)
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

// Schema gives the document's schema of T, for the hand-written operation of a
// Raw route.
func Schema[T any](s *Server) *huma.Schema {
	sc := s.api.Components.Schemas.Schema(reflect.TypeFor[T](), true, "")
	s.patchSchemas()
	return sc
}

// JSON documents a JSON answer of type T of a Raw route.
func JSON[T any](s *Server, description string) *huma.Response {
	return &huma.Response{Description: description, Content: map[string]*huma.MediaType{"application/json": {Schema: Schema[T](s)}}}
}

// mount hangs the route into gin. A GET route answers HEAD too, with all but the
// body, which net/http leaves out (RFC 9110, 9.3.2).
func (s *Server) mount(rt *route, serve gin.HandlerFunc) {
	s.routes = append(s.routes, Route{Method: rt.method, Path: rt.path, GinPath: rt.ginPath, Public: rt.access.public, Hidden: rt.hidden, Inside: rt.access.inside, NoHead: rt.noHead, OwnErrors: rt.writeError != nil})
	if rt.operation != nil {
		s.routes[len(s.routes)-1].Operation = rt.operation.Name
	}
	rt.metrics = s.metricsFor(rt.method, rt.path)
	s.engine.Handle(rt.method, rt.ginPath, serve)
	if rt.method == http.MethodGet && !rt.noHead {
		s.engine.Handle(http.MethodHead, rt.ginPath, serve)
	}
	s.specChanged()
}
