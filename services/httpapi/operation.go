package httpapi

import (
	"context"
	"fmt"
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

// Serve adds the routes of operations. Path and query parameters and the JSON body are
// the members of the request, see operation.Call.Route; the answer is JSON. forms replace
// that for the operations that they were made for.
//
// A request with the member if_revision takes If-Match and If-None-Match in its place. An
// answer with the method Version() string has an ETag, and a GET then knows 304. One with
// IsNew() bool is 200 in place of 201 where nothing was made.
//
// The schemas cost more than the rest of a node's start, so they are built on first use: by a
// request for any operation, by API or by Document.
func (s *Server) Serve(list []*operation.Operation, forms ...Form) {
	for _, f := range forms {
		if !slices.ContainsFunc(list, func(o *operation.Operation) bool { return o.Name == f.name }) {
			panic("httpapi: form for " + f.name + " matches no operation in the list")
		}
	}

	streams := map[operation.Route]*operation.Operation{}
	for _, o := range list {
		for _, r := range o.Routes {
			if o.Streams {
				streams[r] = o
			}
		}
	}

	var routes []*operationRoute
	for _, o := range list {
		for i, r := range o.Routes {
			if o.Streams && slices.ContainsFunc(list, func(c *operation.Operation) bool { return !c.Streams && slices.Contains(c.Routes, r) }) {
				continue // mounted with the call of the same route
			}
			at := &operationRoute{declared: r, nth: i}
			if !o.Streams {
				at.stream = streams[r]
			}
			s.mountOperation(at, o, forms)
			routes = append(routes, at)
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
	nth      int                  // among the routes of its operation
	stream   *operation.Operation // that shares the route with a call, nil for none
	serve    gin.HandlerFunc      // set by bindRoutes
}

func (s *Server) mountOperation(at *operationRoute, o *operation.Operation, forms []Form) {
	var options []Option
	if o.Long {
		options = append(options, Long())
	}
	if f := findForm(forms, o); f != nil {
		options = append(options, f.options...)
	}

	at.route = s.newRoute(&huma.Operation{Method: at.declared.Method, Path: at.declared.Path, MaxBodyBytes: o.MaxBody}, Inside(), options)
	at.route.operation, at.route.effect = o, o.Effect
	s.mount(at.route, func(c *gin.Context) {
		s.bind()
		at.serve(c)
	})
}

// bindRoutes builds the schemas and handlers of routes, and adds the routes to the document.
func (s *Server) bindRoutes(routes []*operationRoute, forms []Form) {
	endpoints := make([]*endpoint, len(routes))
	for i, at := range routes {
		m := s.newEndpoint(at.route.operation, at.declared, at.nth, forms)
		if at.stream != nil {
			m.orStream(s.newEndpoint(at.stream, at.declared, at.nth, forms))
		}
		s.documentOperation(at.route, m)
		at.serve, endpoints[i] = s.wrap(at.route, m.handler), m
	}

	s.patchSchemas()
	for _, m := range endpoints {
		s.documentLimits(m)
	}
}

// endpoint is the handler and the documentation of an operation's route.
type endpoint struct {
	doc     huma.Operation
	handler gin.HandlerFunc

	requests []*shape.Shape // of the call and the stream that share the route
	maxBody  int64
}

var hyphenate = strings.NewReplacer(".", "-", "_", "-")

func (s *Server) newEndpoint(o *operation.Operation, r operation.Route, nth int, forms []Form) *endpoint {
	id := hyphenate.Replace(o.Name)
	if nth > 0 {
		id += "-" + strings.ToLower(r.Method)
	}
	tag, _, _ := strings.Cut(o.Name, ".")
	m := &endpoint{doc: huma.Operation{
		OperationID: id, Method: r.Method, Path: r.Path, Summary: o.Summary, Description: o.Text, Tags: []string{tag},
		Responses: map[string]*huma.Response{},
	}}
	if o.Joins {
		m.doc.Description = strings.TrimSpace(o.Text + " Can be a step of POST /v1/txn, under the name " + o.Name + ".")
	}

	if f := findForm(forms, o); f != nil {
		if f.members == nil {
			m.requests = []*shape.Shape{shape.Of(o.Request)}
			f.document(s, &m.doc)
			m.handler = f.handler(s.gate, o)
			return m
		}
		o = f.members(s.gate, o)
	}

	b := s.newBinding(o, r, &m.doc)
	m.requests = []*shape.Shape{b.shape}
	if o.Streams {
		m.handler = b.serveStream
	} else {
		m.handler = b.serveCall
	}
	return m
}

// orStream lets a stream answer the requests that wait or ask for events.
func (m *endpoint) orStream(stream *endpoint) {
	call := m.handler
	m.requests = append(m.requests, stream.requests...)
	ofCall, ofStream := m.paramsBeside(stream), stream.paramsBeside(m)
	m.handler = func(c *gin.Context) {
		if c.Request.URL.RawQuery == "" && !WantsStream(c) {
			call(c)
			return
		}

		handler, others, rule := call, ofStream, "no %s without wait or Accept: text/event-stream"
		if WantsStream(c) || isWaiting(c) {
			handler, others, rule = stream.handler, ofCall, "no %s together with wait or Accept: text/event-stream"
		}
		for _, name := range others {
			if v, given := c.GetQuery(name); given && name != "wait" {
				Fail(c, errs.Invalid(name, v, fmt.Sprintf(rule, name)))
				return
			}
		}
		handler(c)
	}

	for _, p := range stream.doc.Parameters {
		if !hasParam(&m.doc, p) {
			m.doc.Parameters = append(m.doc.Parameters, p)
		}
	}
	m.doc.Description = strings.TrimSpace(m.doc.Description + " " + stream.doc.Description)
	for kind, media := range stream.doc.Responses["200"].Content {
		have := m.doc.Responses["200"].Content[kind]
		if have == nil {
			m.doc.Responses["200"].Content[kind] = media
			continue
		}
		if have.Schema.Ref != "" && have.Schema.Ref == media.Schema.Ref {
			continue
		}
		have.Schema = &huma.Schema{AnyOf: []*huma.Schema{have.Schema, media.Schema}}
	}
}

// paramsBeside gives the query parameters that other does not take.
func (m *endpoint) paramsBeside(other *endpoint) (names []string) {
	for _, p := range m.doc.Parameters {
		if p.In == "query" && !hasParam(&other.doc, p) {
			names = append(names, p.Name)
		}
	}
	return names
}

// isWaiting tells whether a request is a long poll: wait=0s is none, and what is no
// duration is refused by the stream.
func isWaiting(c *gin.Context) bool {
	v, given := c.GetQuery("wait")
	if !given {
		return false
	}
	d, err := operation.ParseDuration(v)
	return err != nil || d != 0
}

func hasParam(doc *huma.Operation, p *huma.Param) bool {
	return slices.ContainsFunc(doc.Parameters, func(have *huma.Param) bool { return have.Name == p.Name && have.In == p.In })
}

func (s *Server) documentOperation(rt *route, m *endpoint) {
	o := rt.operation
	if o.Long && !o.Streams && s.tasks != nil {
		documentTask(s, &m.doc)
	}
	if o.Effect >= operation.Write && !rt.streamed {
		documentIdempotency(&m.doc)
	}
	m.doc.Path, m.maxBody = rt.path, rt.maxBody
	s.documentRoute(rt, &m.doc)
}

// Form is an operation's own form over HTTP: a raw value for a body, a hand-written
// encoding on a hot path.
type Form struct {
	name     string
	document func(s *Server, doc *huma.Operation)
	handler  func(g *operation.Gate, o *operation.Operation) gin.HandlerFunc
	members  func(g *operation.Gate, o *operation.Operation) *operation.Operation
	options  []Option
}

// findForm returns the form of o, nil if it has none.
func findForm(forms []Form, o *operation.Operation) *Form {
	if i := slices.IndexFunc(forms, func(f Form) bool { return f.name == o.Name }); i >= 0 {
		return &forms[i]
	}
	return nil
}

// Members gives the operation with the members that its form has, and false where the form is
// for HTTP alone.
func (f Form) Members(g *operation.Gate, o *operation.Operation) (*operation.Operation, bool) {
	if f.name != o.Name || f.members == nil {
		return nil, false
	}
	return f.members(g, o), true
}

// FormWith gives a call other members over HTTP: those of R, which request turns into the
// call's request, and those of B, which answer makes of its answer.
func FormWith[Q, A, R, B any](call *operation.Call[Q, A], request func(r *R) (*Q, error), answer func(r *R, a *A) *B) Form {
	return Form{name: call.Name, members: func(g *operation.Gate, o *operation.Operation) *operation.Operation {
		do := operation.Typed(g, call, o)
		own := operation.Call[R, B]{
			Name: call.Name, Method: call.Method, Route: call.Route, Also: call.Also, Status: call.Status, Effect: call.Effect,
			Needs: operation.Public[R], // do asks
		}
		return own.Do(func(ctx context.Context, r *R) (*B, error) {
			q, err := request(r)
			if err != nil {
				return nil, err
			}
			a, err := do(ctx, q)
			if err != nil {
				return nil, err
			}
			return answer(r, a), nil
		})
	}}
}

// FormOf makes the form of a call. document adds parameters, body and answers to the
// operation's document. h reads the request, hands it to do, which asks the authorizer and
// carries it out, and writes the answer.
func FormOf[Q, A any](call *operation.Call[Q, A], document func(s *Server, doc *huma.Operation),
	h func(c *gin.Context, do func(ctx context.Context, q *Q) (*A, error)), opts ...Option,
) Form {
	return Form{name: call.Name, document: document, options: opts, handler: func(g *operation.Gate, o *operation.Operation) gin.HandlerFunc {
		do := operation.Typed(g, call, o)
		return func(c *gin.Context) { h(c, do) }
	}}
}

// FormOfStream is FormOf for a stream.
func FormOfStream[Q, M any](stream *operation.Stream[Q, M], document func(s *Server, doc *huma.Operation),
	h func(c *gin.Context, open func(ctx context.Context, q *Q) (operation.Source[M], error)), opts ...Option,
) Form {
	return Form{name: stream.Name, document: document, options: opts, handler: func(g *operation.Gate, o *operation.Operation) gin.HandlerFunc {
		open := operation.TypedStream(g, stream, o)
		return func(c *gin.Context) { h(c, open) }
	}}
}

// serveCall answers a request whose form is its members.
func (b *binding) serveCall(c *gin.Context) {
	q, err := b.read(c)
	if err != nil {
		Fail(c, err)
		return
	}
	a, err := Waiting(c.Request.Context(), q, func(ctx context.Context, q any) (any, error) { return b.srv.gate.Do(ctx, b.op, q) })
	if err != nil {
		Fail(c, err)
		return
	}

	if v, ok := a.(versioned); ok {
		if v.Version() != "" {
			known, err := b.isKnown(c, v.Version())
			if err != nil {
				Fail(c, err)
				return
			}
			if known {
				c.Status(http.StatusNotModified)
				c.Writer.WriteHeaderNow()
				return
			}
		}
	}
	if b.status == http.StatusNoContent {
		c.Status(b.status)
		c.Writer.WriteHeaderNow()
		return
	}
	status := b.status
	if made, ok := a.(interface{ IsNew() bool }); ok && !made.IsNew() {
		status = http.StatusOK
	}
	WriteJSON(c, status, a)
}

// afterWait is the time for what follows when a wait is over.
const afterWait = 10 * time.Second

// Waiting carries a request out. One that waits, such as for a lock or a message, may take as
// long as its method Waits says, whatever the limit of others is.
func Waiting[Q, A any](ctx context.Context, q Q, do func(ctx context.Context, q Q) (A, error)) (a A, err error) {
	w, ok := any(q).(interface{ Waits() time.Duration })
	if !ok || w.Waits() <= 0 {
		return do(ctx, q)
	}
	timedOut, err := LongPoll(ctx, w.Waits()+afterWait, func(ctx context.Context) (err error) {
		a, err = do(ctx, q)
		return err
	})
	if timedOut {
		err = context.DeadlineExceeded
	}
	return a, err
}

// versioned answers have an ETag; "" is none.
type versioned interface{ Version() string }

// isKnown sets the ETag, and tells of a read whether the client has this version.
func (b *binding) isKnown(c *gin.Context, version string) (bool, error) {
	if b.isGet {
		return NotModified(c.Request.Context(), version)
	}
	SetETag(c.Request.Context(), version)
	return false, nil
}

// keptJSON is an answer that many get, and that has its encoded form with it; nil where it has
// none.
type keptJSON interface{ KeptJSON() []byte }

// WriteJSON answers with v, and tells when it cannot be encoded.
func WriteJSON(c *gin.Context, status int, v any) {
	if k, ok := v.(keptJSON); ok && k.KeptJSON() != nil {
		writeEncodedJSON(c, status, k.KeptJSON())
		return
	}
	body, err := operation.ResponseJSON(v)
	if err != nil {
		Fail(c, errs.New(errs.Internal, "internal error").Wrap(err))
		return
	}
	writeEncodedJSON(c, status, append(body, '\n'))
}

// jsonTypeHeader is the Content-Type of all answers, which share it.
var jsonTypeHeader = []string{jsonType}

func writeEncodedJSON(c *gin.Context, status int, body []byte) {
	header := c.Writer.Header()
	header["Content-Type"] = jsonTypeHeader
	header["Content-Length"] = []string{strconv.Itoa(len(body))}

	c.Status(status)
	_, _ = c.Writer.Write(body) // it fails when the client has left
}

// serveStream answers with events, or as a long poll with the next message.
func (b *binding) serveStream(c *gin.Context) {
	q, err := b.read(c)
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
	src, err := b.srv.gate.Open(c.Request.Context(), b.op, q)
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
	case err != nil:
		Fail(c, err)
	case timedOut && src.Present() != nil:
		WriteJSON(c, http.StatusOK, src.Present())
	case timedOut:
		WriteJSON(c, http.StatusOK, unchanged{Revision: wait.Revision})
	default:
		WriteJSON(c, http.StatusOK, m)
	}
}

// unchanged answers a long poll that nothing came of.
type unchanged struct {
	Revision uint64 `json:"revision"`
	Changed  bool   `json:"changed"`
}

// eventOf takes id and type from a message that has them.
func eventOf(m any) Event {
	e := Event{Data: m}
	if k, ok := m.(keptJSON); ok && k.KeptJSON() != nil {
		e.Data = k.KeptJSON()
	}
	if named, ok := m.(interface {
		Event() (revision uint64, kind string)
	}); ok {
		e.ID, e.Type = named.Event()
	}
	return e
}

// resumeFrom gives Last-Event-ID, with which a browser reconnects, as the parameter revision.
func resumeFrom(c *gin.Context) (string, error) {
	v := c.GetHeader("Last-Event-ID")
	if v == "" {
		return "", nil
	}
	if _, err := strconv.ParseUint(v, 10, 64); err != nil {
		return "", errs.Invalid("Last-Event-ID", v, "a number from 0 to 18446744073709551615")
	}
	return v, nil
}
