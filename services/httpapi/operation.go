package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/internal/shape"
	"nekoq/services/operation"
)

// Serve adds the routes of the operations. By default, the path, the query and the JSON body map to
// request fields (see operation.Call.Route), and the response is JSON. Each of forms overrides that for
// its operation.
//
// A request with an if_revision field also accepts If-Match and If-None-Match. A response with the method
// Version() string gets an ETag, and a GET can then return 304. A response whose method IsNew() bool
// returns false has status 200 instead of 201.
//
// Building the schemas takes longer than the rest of a node's startup, so it is deferred until the first
// request for any operation, or the first call of API or Document.
func (s *Server) Serve(list []*operation.Operation, forms ...Form) {
	for _, f := range forms {
		if !slices.ContainsFunc(list, func(op *operation.Operation) bool { return op.Name == f.name }) {
			panic("httpapi: form for " + f.name + " matches no operation in the list")
		}
	}

	streams := map[operation.Route]*operation.Operation{}
	for _, op := range list {
		for _, r := range op.Routes {
			if op.Streams {
				streams[r] = op
			}
		}
	}

	var routes []*operationRoute
	for _, op := range list {
		for i, r := range op.Routes {
			if op.Streams && slices.ContainsFunc(list, func(c *operation.Operation) bool { return !c.Streams && slices.Contains(c.Routes, r) }) {
				continue // mounted with the call of the same route
			}
			opRoute := &operationRoute{declared: r, index: i}
			if !op.Streams {
				opRoute.stream = streams[r]
			}
			s.mountOperation(opRoute, op, forms)
			routes = append(routes, opRoute)
		}
	}

	bindEarlier := s.bind
	s.bind = sync.OnceFunc(func() {
		bindEarlier()
		s.bindRoutes(routes, forms)
	})
}

// operationRoute is one route of an operation.
type operationRoute struct {
	route    *route
	declared operation.Route
	index    int                  // position among the operation's routes
	stream   *operation.Operation // the stream that shares the route with this call, or nil
	serve    gin.HandlerFunc      // set by bindRoutes
}

func (s *Server) mountOperation(opRoute *operationRoute, op *operation.Operation, forms []Form) {
	var options []Option
	if op.Long {
		options = append(options, Long())
	}
	if f := findForm(forms, op); f != nil {
		options = append(options, f.options...)
	}

	opRoute.route = s.newRoute(&huma.Operation{
		Method:       opRoute.declared.Method,
		Path:         opRoute.declared.Path,
		MaxBodyBytes: op.MaxBody,
	}, Inside(), options)
	opRoute.route.operation, opRoute.route.effect = op, op.Effect
	opRoute.route.Operation = op.Name
	s.mount(opRoute.route, func(c *gin.Context) {
		s.bind()
		opRoute.serve(c)
	})
}

// bindRoutes builds the schemas and handlers of routes, and adds the routes to the document.
func (s *Server) bindRoutes(routes []*operationRoute, forms []Form) {
	endpoints := make([]*endpoint, len(routes))
	for i, opRoute := range routes {
		ep := s.newEndpoint(opRoute.route.operation, opRoute.declared, opRoute.index, forms)
		if opRoute.stream != nil {
			ep.mergeStream(s.newEndpoint(opRoute.stream, opRoute.declared, opRoute.index, forms))
		}
		if opRoute.route.isNumbered() {
			ep.handler = withRequestNumber(ep.handler)
		}
		s.documentOperation(opRoute.route, ep)
		opRoute.serve, endpoints[i] = s.wrap(opRoute.route, ep.handler), ep
	}

	s.patchSchemas()
	for _, ep := range endpoints {
		s.documentLimits(ep)
	}
}

// endpoint is the handler and the documentation of an operation's route.
type endpoint struct {
	doc     huma.Operation
	handler gin.HandlerFunc

	requests []*shape.Shape // one for the operation, and one for a stream that shares the route
	maxBody  int64
}

var hyphenate = strings.NewReplacer(".", "-", "_", "-")

func (s *Server) newEndpoint(op *operation.Operation, r operation.Route, index int, forms []Form) *endpoint {
	id := hyphenate.Replace(op.Name)
	if index > 0 {
		id += "-" + strings.ToLower(r.Method)
	}
	tag, _, _ := strings.Cut(op.Name, ".")
	ep := &endpoint{doc: huma.Operation{
		OperationID: id, Method: r.Method, Path: r.Path, Summary: op.Summary, Description: op.Text, Tags: []string{tag},
		Responses: map[string]*huma.Response{},
	}}
	if op.Joins {
		ep.doc.Description = strings.TrimSpace(op.Text + " Can be a step of POST /v1/txn, under the name " + op.Name + ".")
	}

	if f := findForm(forms, op); f != nil {
		if f.adapt == nil {
			ep.requests = []*shape.Shape{shape.Of(op.Request)}
			f.document(s, &ep.doc)
			ep.handler = f.handler(s.gate, op)
			return ep
		}
		op = f.adapt(s.gate, op)
	}

	b := s.newBinding(op, r, &ep.doc)
	ep.requests = []*shape.Shape{b.shape}
	if op.Streams {
		ep.handler = b.serveStream
	} else {
		ep.handler = b.serveCall
	}
	return ep
}

// mergeStream makes a call share its route with a stream, and merges their documentation. The stream
// serves long polls and requests for server-sent events, and the call serves the rest. Each rejects the
// parameters that only the other accepts.
func (ep *endpoint) mergeStream(stream *endpoint) {
	call := ep.handler
	ep.requests = append(ep.requests, stream.requests...)
	callOnly, streamOnly := ep.paramsNotIn(stream), stream.paramsNotIn(ep)
	ep.handler = func(c *gin.Context) {
		if c.Request.URL.RawQuery == "" && !WantsStream(c) {
			call(c)
			return
		}

		handler, forbidden, rule := call, streamOnly, "no %s without wait or Accept: text/event-stream"
		if WantsStream(c) || isLongPoll(c) {
			handler, forbidden, rule = stream.handler, callOnly, "no %s together with wait or Accept: text/event-stream"
		}
		for _, name := range forbidden {
			if v, given := c.GetQuery(name); given && name != "wait" {
				Fail(c, errs.Invalid(name, v, fmt.Sprintf(rule, name)))
				return
			}
		}
		handler(c)
	}

	for _, p := range stream.doc.Parameters {
		if !hasParam(&ep.doc, p) {
			ep.doc.Parameters = append(ep.doc.Parameters, p)
		}
	}
	ep.doc.Description = strings.TrimSpace(ep.doc.Description + " " + stream.doc.Description)
	for kind, media := range stream.doc.Responses["200"].Content {
		existing := ep.doc.Responses["200"].Content[kind]
		if existing == nil {
			ep.doc.Responses["200"].Content[kind] = media
			continue
		}
		if existing.Schema.Ref != "" && existing.Schema.Ref == media.Schema.Ref {
			continue
		}
		existing.Schema = &huma.Schema{AnyOf: []*huma.Schema{existing.Schema, media.Schema}}
	}
}

// paramsNotIn returns the endpoint's query parameters that other does not accept.
func (ep *endpoint) paramsNotIn(other *endpoint) (names []string) {
	for _, p := range ep.doc.Parameters {
		if p.In == "query" && !hasParam(&other.doc, p) {
			names = append(names, p.Name)
		}
	}
	return names
}

// isLongPoll reports whether a request has a nonzero wait parameter. It is true for a malformed duration,
// so that the stream handler reports the error.
func isLongPoll(c *gin.Context) bool {
	v, given := c.GetQuery("wait")
	if !given {
		return false
	}
	d, err := operation.ParseDuration(v)
	return err != nil || d != 0
}

func hasParam(doc *huma.Operation, p *huma.Param) bool {
	return slices.ContainsFunc(doc.Parameters, func(existing *huma.Param) bool { return existing.Name == p.Name && existing.In == p.In })
}

func (s *Server) documentOperation(rt *route, ep *endpoint) {
	op := rt.operation
	if op.Long && !op.Streams && s.tasks != nil {
		documentTask(s, &ep.doc)
	}
	if op.Effect >= operation.Write && !rt.streamed {
		documentIdempotency(&ep.doc)
	}
	if rt.isNumbered() {
		documentRequestNumber(&ep.doc)
	}
	ep.doc.Path, ep.maxBody = rt.Path, rt.maxBody
	s.documentRoute(rt, &ep.doc)
}

// Form is a custom HTTP representation of an operation, such as a raw value as the body or a hand-written
// encoding on a hot path. Create one with FormWith, FormOf or FormOfStream.
type Form struct {
	name     string
	document func(s *Server, doc *huma.Operation)
	handler  func(g *operation.Gate, op *operation.Operation) gin.HandlerFunc
	adapt    func(g *operation.Gate, op *operation.Operation) *operation.Operation
	options  []Option
}

// findForm returns the form of op, or nil.
func findForm(forms []Form, op *operation.Operation) *Form {
	if i := slices.IndexFunc(forms, func(f Form) bool { return f.name == op.Name }); i >= 0 {
		return &forms[i]
	}
	return nil
}

// Members returns op adapted to the form's JSON request and response types. It returns false if the form
// belongs to another operation or was not created by FormWith.
func (f Form) Members(g *operation.Gate, op *operation.Operation) (*operation.Operation, bool) {
	if f.name != op.Name || f.adapt == nil {
		return nil, false
	}
	return f.adapt(g, op), true
}

// FormWith returns a Form that uses the request type R and the response type B over HTTP. toRequest and
// toResponse convert between these and the call's own types.
func FormWith[Q, A, R, B any](call *operation.Call[Q, A], toRequest func(r *R) (*Q, error), toResponse func(r *R, resp *A) *B) Form {
	return Form{name: call.Name, adapt: func(g *operation.Gate, op *operation.Operation) *operation.Operation {
		do := operation.Typed(g, call, op)
		adapted := operation.Call[R, B]{
			Name: call.Name, Method: call.Method, Route: call.Route, Also: call.Also, Status: call.Status, Effect: call.Effect,
			InMaintenance: call.InMaintenance, Needs: operation.Public[R], // do checks the permissions
		}
		return adapted.Do(func(ctx context.Context, r *R) (*B, error) {
			req, err := toRequest(r)
			if err != nil {
				return nil, err
			}
			resp, err := do(ctx, req)
			if err != nil {
				return nil, err
			}
			return toResponse(r, resp), nil
		})
	}}
}

// FormOf returns a Form with a custom handler for a call. document adds the parameters, body and
// responses to the OpenAPI operation. h decodes the request, calls do to authorize and execute it, and
// writes the response.
func FormOf[Q, A any](call *operation.Call[Q, A], document func(s *Server, doc *huma.Operation),
	h func(c *gin.Context, do func(ctx context.Context, req *Q) (*A, error)), opts ...Option,
) Form {
	return Form{name: call.Name, document: document, options: opts, handler: func(g *operation.Gate, op *operation.Operation) gin.HandlerFunc {
		do := operation.Typed(g, call, op)
		return func(c *gin.Context) { h(c, do) }
	}}
}

// OrFail adapts a handler that returns its error to FormOf and FormOfStream.
func OrFail[Do any](h func(c *gin.Context, do Do) error) func(*gin.Context, Do) {
	return func(c *gin.Context, do Do) {
		if err := h(c, do); err != nil {
			Fail(c, err)
		}
	}
}

// FormOfStream is FormOf for a stream.
func FormOfStream[Q, M any](stream *operation.Stream[Q, M], document func(s *Server, doc *huma.Operation),
	h func(c *gin.Context, open func(ctx context.Context, req *Q) (operation.Source[M], error)), opts ...Option,
) Form {
	return Form{
		name: stream.Name, document: document, options: opts,
		handler: func(g *operation.Gate, op *operation.Operation) gin.HandlerFunc {
			open := operation.TypedStream(g, stream, op)
			return func(c *gin.Context) { h(c, open) }
		},
	}
}

// serveCall is the default handler of a unary operation.
func (b *binding) serveCall(c *gin.Context) {
	req, err := b.read(c)
	if err != nil {
		Fail(c, err)
		return
	}
	resp, err := Waiting(c.Request.Context(), req, func(ctx context.Context, req any) (any, error) { return b.srv.gate.Do(ctx, b.op, req) })
	if err != nil {
		Fail(c, err)
		return
	}

	if v, ok := resp.(versioned); ok && v.Version() != "" {
		notModified, err := b.applyETag(c, v.Version())
		if err != nil {
			Fail(c, err)
			return
		}
		if notModified {
			c.Status(http.StatusNotModified)
			c.Writer.WriteHeaderNow()
			return
		}
	}
	if b.status == http.StatusNoContent {
		c.Status(b.status)
		c.Writer.WriteHeaderNow()
		return
	}
	status := b.status
	if created, ok := resp.(interface{ IsNew() bool }); ok && !created.IsNew() {
		status = http.StatusOK
	}
	if framed, ok := resp.(framedResponse); ok && acceptsFrames(c) {
		writeFrames(c, status, framed)
		return
	}
	WriteJSON(c, status, resp)
}

// waitGrace is the time that an operation has to finish after its wait has ended.
const waitGrace = 10 * time.Second

// Waiting calls do. If req has a Waits method that returns a positive duration, as when it waits for a
// lock or a message, it runs as a long poll of that length and the normal request timeout does not apply.
func Waiting[Q, A any](ctx context.Context, req Q, do func(ctx context.Context, req Q) (A, error)) (resp A, err error) {
	w, ok := any(req).(interface{ Waits() time.Duration })
	if !ok || w.Waits() <= 0 {
		return do(ctx, req)
	}
	if r := requestOf(ctx); r != nil {
		r.outlastsDrain = operation.AwaitsReply(req)
	}

	timedOut, err := longPoll(ctx, w.Waits()+waitGrace, nil /* watch */, func(ctx context.Context) (err error) {
		resp, err = do(ctx, req)
		return err
	})
	if timedOut {
		err = context.DeadlineExceeded
	}
	return resp, err
}

// versioned is a response that has an ETag, unless Version returns "".
type versioned interface{ Version() string }

// applyETag sets the ETag. For a GET, it reports whether the client already has this version.
func (b *binding) applyETag(c *gin.Context, version string) (bool, error) {
	if b.isGet {
		return NotModified(c.Request.Context(), version)
	}
	SetETag(c.Request.Context(), version)
	return false, nil
}

// cachedJSON is a response that goes to many clients and caches its encoding. KeptJSON returns nil if
// nothing is cached.
type cachedJSON interface{ KeptJSON() []byte }

// WriteJSON responds with v as JSON, or with an internal error if v cannot be encoded.
func WriteJSON(c *gin.Context, status int, v any) {
	if k, ok := v.(cachedJSON); ok && k.KeptJSON() != nil {
		writeBody(c, status, jsonTypeHeader, k.KeptJSON())
		return
	}
	body, err := operation.ResponseJSON(v)
	if err != nil {
		Fail(c, errs.New(errs.Internal, "internal error").Wrap(err))
		return
	}
	writeBody(c, status, jsonTypeHeader, append(body, '\n'))
}

// jsonTypeHeader is shared by all responses, to save an allocation.
var jsonTypeHeader = []string{jsonType}

func writeBody(c *gin.Context, status int, contentType []string, body []byte) {
	header := c.Writer.Header()
	header["Content-Type"] = contentType
	header["Content-Length"] = []string{strconv.Itoa(len(body))}

	c.Status(status)
	_, _ = c.Writer.Write(body) // fails only if the client has disconnected
}

// serveStream is the default handler of a streaming operation. It sends server-sent events, or serves a
// long poll for the next message.
func (b *binding) serveStream(c *gin.Context) {
	req, err := b.read(c)
	if err != nil {
		Fail(c, err)
		return
	}
	wait, err := WaitOf(c)
	if err == nil && WantsStream(c) && wait.For > 0 {
		err = errs.Invalid("wait", c.Query("wait"), "no wait together with Accept: text/event-stream")
	}
	if err != nil {
		Fail(c, err)
		return
	}
	src, err := b.srv.gate.Open(c.Request.Context(), b.op, req)
	if err != nil {
		Fail(c, err)
		return
	}
	defer src.Close()

	if WantsStream(c) {
		Stream(c, func(ctx context.Context) ([]Event, error) {
			m, err := src.Next(ctx)
			if err != nil {
				return nil, err
			}
			return []Event{eventOf(m)}, nil
		})
		return
	}

	var m any
	timedOut, err := LongPoll(c.Request.Context(), wait.For, func(ctx context.Context) (err error) {
		m, err = src.Next(ctx)
		return err
	})
	switch {
	case err == io.EOF: // not errors.Is: a broken connection wraps it
		WriteJSON(c, http.StatusOK, unchangedResponse{Revision: wait.Revision, Ended: true})
	case err != nil:
		Fail(c, err)
	case timedOut && src.Present() != nil:
		WriteJSON(c, http.StatusOK, src.Present())
	case timedOut:
		WriteJSON(c, http.StatusOK, unchangedResponse{Revision: wait.Revision})
	default:
		WriteJSON(c, http.StatusOK, m)
	}
}

// unchangedResponse is the response to a long poll that timed out, or whose stream has ended.
type unchangedResponse struct {
	Revision uint64 `json:"revision"`
	Changed  bool   `json:"changed"`
	Ended    bool   `json:"ended,omitempty" doc:"Whether the stream has ended, so that nothing more will follow."`
}

// eventOf converts a message to an event. The ID and type come from the message's optional Event method.
func eventOf(m any) Event {
	e := Event{Data: m}
	if k, ok := m.(cachedJSON); ok && k.KeptJSON() != nil {
		e.Data = k.KeptJSON()
	}
	if named, ok := m.(interface {
		Event() (revision uint64, kind string)
	}); ok {
		e.ID, e.Type = named.Event()
	}
	return e
}

// lastEventID validates and returns the Last-Event-ID header, which a browser sends when it reconnects.
func lastEventID(c *gin.Context) (string, error) {
	v := c.GetHeader("Last-Event-ID")
	if v == "" {
		return "", nil
	}
	if _, err := strconv.ParseUint(v, 10, 64); err != nil {
		return "", errs.Invalid("Last-Event-ID", v, "a number from 0 to 18446744073709551615")
	}
	return v, nil
}
