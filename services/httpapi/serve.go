package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"nekoq/internal/latency"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
	"nekoq/services/operation"
	"nekoq/services/tracecontext"
)

// listenerKey is the context key of the listener's name, for requests that arrive through ServeAPI.
type listenerKey struct{}

// wrap adds the steps that all routes share to a handler: request ID, timeout, tracing, limits,
// authentication, idempotency, metrics and logging. To keep requests cheap, it is one function instead of
// a middleware chain, starts no goroutine, and uses no timer unless the handler waits.
func (s *Server) wrap(rt *route, h gin.HandlerFunc) gin.HandlerFunc {
	return func(c *gin.Context) {
		r := &request{srv: s, route: rt, parent: c.Request.Context(), path: c.Request.URL.Path, start: time.Now()}
		r.reqHeader, r.respHeader = c.Request.Header, c.Writer.Header()
		r.id = s.requestID(r.reqHeader)
		r.idHeader[0] = r.id
		r.respHeader["X-Request-Id"] = r.idHeader[:]
		r.principal = auth.Principal{Name: "anonymous", Door: "http", Addr: c.Request.RemoteAddr, Request: r.id}
		if listener, ok := r.parent.Value(listenerKey{}).(string); ok {
			r.principal.Door = listener
		}

		if rt.timeout > 0 {
			r.setTimeout(rt.timeout)
		}
		r.parent = tracecontext.NewContext(r.parent, tracecontext.FromHTTP(r.reqHeader))
		if s.tracing != nil {
			r.parent, r.endSpan = s.tracing.Request(context.WithValue(r.parent, latency.ContextKey, &r.wait), c.Request, rt.Path)
		}

		admitErr := s.admit()
		defer s.throttleConnection(r)
		defer s.finish(c, r, admitErr == nil)
		c.Request = c.Request.WithContext(r)
		if admitErr != nil {
			Fail(c, admitErr)
			return
		}

		if err := s.authenticate(c.Request, r); err != nil {
			Fail(c, err)
			return
		}
		holder, err := doors.IdentifyRequest(c.Writer, c.Request, &r.principal)
		if err != nil && !isProbe(rt.Path) {
			Fail(c, err)
			return
		}
		if r.throttleDelay = s.connLimits.Rates.Early(&r.principal); r.throttleDelay > 0 && !isProbe(rt.Path) {
			s.connLimits.Rates.CloseIfRefused(c.Writer, &r.principal)
			Fail(c, s.connLimits.Rates.Rejection(&r.principal))
			c.Writer.Flush()
			return
		}
		if err := r.takeShare(holder); err != nil {
			Fail(c, err)
			return
		}
		if err := s.checkRequest(c, r); err != nil {
			Fail(c, err)
			return
		}
		s.setLagHeaders(c)
		if rt.effect >= operation.Write && !rt.streamed && r.reqHeader[idempotencyKey] != nil {
			s.serveIdempotent(c, r, h)
			return
		}
		s.dispatch(c, r, h)
	}
}

// dispatch runs the handler, as a background task if the route is long and the client asked for that.
func (s *Server) dispatch(c *gin.Context, r *request, h gin.HandlerFunc) {
	if r.route.long && s.prefersTask(r.reqHeader) {
		s.serveTask(c, r, h)
		return
	}
	h(c)
}

// isProbe reports whether path is a monitoring route. These are exempt from rate limits.
func isProbe(path string) bool { return isHealthCheck(path) || path == "/metrics" }

// isHealthCheck reports whether path is a route that is also exempt from http.max_concurrent_requests.
func isHealthCheck(path string) bool { return path == "/healthz" || path == "/readyz" }

// throttleConnection delays the return from a rate-limited request, after its response has been sent.
// This slows the client down, because net/http does not read the connection's next request until then.
func (s *Server) throttleConnection(r *request) {
	if r.throttleDelay > 0 && !isProbe(r.route.Path) {
		limits.Pause(s.drainCtx, r.throttleDelay)
	}
}

// authenticate sets the request's principal from its credentials. A request without credentials stays
// anonymous, and costs only a few header lookups.
func (s *Server) authenticate(req *http.Request, r *request) error {
	if s.identify == nil || !mayHaveCredentials(req, r.reqHeader) {
		return nil
	}

	// The user is not known yet, so an overloaded server limits the checks of credentials by address.
	if limit := s.cfg.Load().MaxConcurrentRequests; s.active.Load() > limit && !isHealthCheck(r.route.Path) {
		source := limits.HolderOf(&r.principal)
		if !s.shares.authenticating.Acquire(limit, source, 1) {
			return tooManyConcurrent(&s.shares.authenticating, limit)
		}
		defer s.shares.authenticating.Release(source, 1)
	}

	p, err := s.identify(req)
	if err != nil {
		return err
	}
	p.Door, p.Request = r.principal.Door, r.id
	r.principal = p
	return nil
}

func mayHaveCredentials(req *http.Request, header http.Header) bool {
	hasClientCert := req.TLS != nil && len(req.TLS.PeerCertificates) > 0
	hasHeader := header["Authorization"] != nil || header["Cookie"] != nil || header["X-Token"] != nil
	return hasClientCert || hasHeader || strings.Contains(req.URL.RawQuery, "access_token=")
}

// admit counts the request as active, or rejects it if the server is draining. finish releases the count.
func (s *Server) admit() error {
	s.active.Add(1)
	if s.draining.Load() {
		s.release(&s.active)
		return errs.New(errs.ShuttingDown, "the server is stopping")
	}
	return nil
}

// checkRequest validates the headers, path and query, checks the route's permission, and applies the body
// limits. It runs before every handler.
func (s *Server) checkRequest(c *gin.Context, r *request) error {
	rt, req := r.route, c.Request
	if err := s.checkHeader(req, r); err != nil {
		return err
	}
	if err := unescapeParams(c); err != nil {
		return err
	}

	if required := &rt.access.demand; required.Action != "" {
		if err := s.authz.Allow(r, r.principal, required.Action, required.Resource); err != nil {
			auth.Note(s.authz, r.principal, *required, err)
			return err
		}
	}

	hasBody := req.Body != nil && req.Body != http.NoBody
	maxBody := rt.maxBody
	if hasBody && rt.operation != nil {
		limit, err := s.gate.Authenticate(r, rt.operation)
		if err != nil {
			return err
		}
		if limit > 0 {
			maxBody = min(maxBody, limit)
		}
	}

	if req.URL.RawQuery != "" && !rt.anyQuery {
		if err := checkQuery(req.URL.RawQuery, rt.queryParams); err != nil {
			return err
		}
	}

	if hasBody {
		// A compressed body would be stored as it is, and later be returned without its Content-Encoding.
		if enc := req.Header.Get("Content-Encoding"); enc != "" && !rt.encoded && !strings.EqualFold(enc, "identity") {
			return errs.New(errs.UnsupportedMedia, "Content-Encoding: %q is not supported: send the body uncompressed", enc).
				With(errs.Detail{Field: "Content-Encoding", Value: enc, Limit: "none, or identity"})
		}
		if maxBody > 0 && req.ContentLength > maxBody {
			req.Close = true // the rest of the body is not read
			c.Writer.Header().Set("Connection", "close")
			return bodyTooLarge(maxBody, req.ContentLength)
		}
		if rt.streamed {
			doors.StreamBody(req)
		}
		r.body = &limitedBody{ReadCloser: req.Body, remaining: maxBody, limit: maxBody, timeout: s.cfg.Load().BodyReadTimeout, w: c.Writer, r: r}
		req.Body = r.body
		if rt.noBody {
			return rejectBody(req.Body, rt)
		}
	}
	return nil
}

// rejectBody returns an error if a route without a body received one. Ignoring the body would silently do
// something that the client did not intend. An empty object or null is accepted, because many clients
// send it when they have no data.
func rejectBody(src io.Reader, rt *route) error {
	const maxReadBytes = 64
	b, err := io.ReadAll(io.LimitReader(src, maxReadBytes))
	if err != nil {
		return errs.From(err)
	}
	content := string(bytes.TrimSpace(b))
	if content == "" || content == "{}" || content == "null" {
		return nil
	}

	d := errs.Detail{Field: "body", Value: truncate(content), Limit: "none", Help: "this route accepts no query parameters either"}
	if len(rt.queryParams) > 0 {
		d.Help = "its query parameters are " + strings.Join(rt.queryParams, ", ")
	}
	return errs.New(errs.InvalidArgument, "body: %s %s accepts no body; %s", rt.Method, rt.Path, d.Help).With(d)
}

// RequestTimeout is the header by which a client shortens the deadline of its
// request: a duration such as "1.5s".
const RequestTimeout = "Request-Timeout"

func (s *Server) checkHeader(req *http.Request, r *request) error {
	size := int64(len(req.Method) + len(req.RequestURI) + len(req.Host) + 16)
	for k, vs := range req.Header {
		for _, v := range vs {
			size += int64(len(k) + len(v) + 4)
		}
	}
	if size > s.cfg.Load().MaxHeaderBytes {
		return errs.New(errs.TooLarge, "request headers of %d bytes exceed the limit http.max_header_bytes = %d",
			size, s.cfg.Load().MaxHeaderBytes).
			With(errs.Detail{Field: "header", Value: itoa(size), Limit: itoa(s.cfg.Load().MaxHeaderBytes)})
	}

	if v := req.Header[RequestTimeout]; len(v) > 0 {
		d, err := operation.ParseDuration(v[0])
		if err != nil || d <= 0 {
			return errs.Invalid(RequestTimeout, v[0], "a duration above 0, such as 1.5s")
		}
		if r.route.timeout <= 0 || d < r.route.timeout {
			r.setTimeout(d)
			r.hasClientDeadline = true
		}
	}
	return nil
}

// unescapeParams decodes the path parameters and strips the leading slash from catch-all parameters. gin
// matches on the raw path, so that an encoded slash in a name is not a separator. Its own decoding is
// disabled, because it would turn + into a space.
//
// Browsers resolve the segments "." and ".." even if they are encoded, so a client may append %00 to them.
func unescapeParams(c *gin.Context) error {
	raw := c.Request.URL.RawPath != ""
	for i := range c.Params {
		p := &c.Params[i]
		var isCatchAll bool
		p.Value, isCatchAll = strings.CutPrefix(p.Value, "/")
		if raw {
			v, err := url.PathUnescape(p.Value)
			if err != nil {
				return errs.Invalid(p.Key, p.Value, "a correctly percent-encoded path")
			}
			p.Value = v
		}
		if !isCatchAll && (p.Value == ".\x00" || p.Value == "..\x00") {
			p.Value = strings.TrimSuffix(p.Value, "\x00")
		}
	}
	return nil
}

// checkQuery rejects malformed and unknown query parameters. It does not allocate if all names are known
// and nothing is percent-encoded.
func checkQuery(raw string, known []string) error {
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		if pair == "" {
			continue
		}

		// net/url silently drops a pair that it cannot decode, so detect that here.
		if _, err := url.PathUnescape(pair); err != nil || strings.Contains(pair, ";") {
			return errs.Invalid("query", truncate(pair), "a correctly encoded query")
		}

		name, _, _ := strings.Cut(pair, "=")
		if slices.Contains(known, name) {
			continue
		}
		decoded, _ := url.QueryUnescape(name)
		if slices.Contains(known, decoded) {
			continue
		}

		d := errs.Detail{Field: truncate(decoded)}
		switch near := errs.Nearest(decoded, known); {
		case near != "":
			d.Help = "did you mean " + near + "?"
		case len(known) > 0:
			d.Help = "valid parameters are " + strings.Join(known, ", ")
		default:
			d.Help = "this route accepts no query parameters"
		}
		return errs.New(errs.UnknownField, "%s: unknown query parameter; %s", d.Field, d.Help).With(d)
	}
	return nil
}

func bodyTooLarge(limit, got int64) error {
	d := errs.Detail{Field: "body", Limit: itoa(limit)}
	if got > 0 {
		d.Value = itoa(got)
		return errs.New(errs.TooLarge, "body: %d bytes exceed the limit of %d", got, limit).With(d)
	}
	return errs.New(errs.TooLarge, "body: exceeds the limit of %d bytes", limit).With(d)
}

// limitedBody enforces the size limit and the read timeout of a request body. The timeout must be cleared
// at the end of the body: net/http keeps reading the connection in the background, and a timeout there
// would cancel the request's context.
type limitedBody struct {
	io.ReadCloser
	remaining, limit int64
	timeout          time.Duration
	w                http.ResponseWriter
	r                *request
	started          bool
	err              error
}

func (b *limitedBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}

	if !b.started || b.r.route.streamed {
		b.started = true
		b.r.srv.sweeper.setBodyDeadline(b.r, link.Nano()+int64(b.timeout))
	}
	if b.limit > 0 && int64(len(p)) > b.remaining+1 {
		p = p[:b.remaining+1] // one extra byte reveals a body over the limit
	}

	n, err := b.ReadCloser.Read(p)
	tooLarge := b.limit > 0 && int64(n) > b.remaining
	if tooLarge {
		n, err = int(b.remaining), bodyTooLarge(b.limit, 0)
	}
	b.remaining -= int64(n)
	if err == nil {
		if b.r.route.streamed { // the handler may take its time between reads
			b.r.srv.sweeper.setBodyDeadline(b.r, 0)
		}
		return n, nil
	}

	// A timeout counts even if the body is complete, because it cancels the context of the whole connection.
	if timedOut := b.r.srv.sweeper.endBody(b.r); timedOut && !tooLarge {
		n, err = 0, os.ErrDeadlineExceeded
	}
	if errors.Is(err, io.EOF) {
		b.err = err
		return n, err
	}
	// Close the connection instead of waiting for the rest of the body.
	b.w.Header().Set("Connection", "close")
	_ = http.NewResponseController(b.w).SetReadDeadline(time.Now())

	_, isAPIError := errors.AsType[*errs.Error](err)
	switch {
	case tooLarge, isAPIError:
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errs.New(errs.DeadlineExceeded, "body: not received within http.body_read_timeout = %s", b.timeout).
			With(errs.Detail{Field: "body", Limit: b.timeout.String()}).Wrap(err)
	default:
		err = errs.New(errs.Canceled, "body: ended unexpectedly").Wrap(err)
	}
	b.err = err
	return n, err
}

// limitDiscardTime sets a read deadline if the handler did not read the whole body, because net/http then
// discards the rest in order to reuse the connection.
func (b *limitedBody) limitDiscardTime() {
	if b.err == nil {
		_ = http.NewResponseController(b.w).SetReadDeadline(time.Now().Add(b.timeout))
	}
}

// finish recovers from a handler's panic, ends the request's context, and records metrics, the span and
// the access log. It must be deferred directly.
func (s *Server) finish(c *gin.Context, r *request, wasAdmitted bool) {
	abort := false
	if p := recover(); p != nil {
		abort = s.handlePanic(c, r, p)
	}

	r.end()
	if r.body != nil {
		r.body.limitDiscardTime()
	}

	elapsed := time.Since(r.start)
	status := c.Writer.Status()
	r.route.metrics.Observe(r.recordedStatus(status), elapsed, r.wait.HasBegun())
	if r.isServerFault(status) {
		s.metrics.CountServerFault()
	}
	if r.endSpan != nil {
		r.endSpan(r.recordedStatus(status))
	}
	s.logAccess(c, r, status, elapsed)

	r.releaseShare()
	if wasAdmitted {
		if r.parked {
			s.release(&s.waiting)
		} else {
			s.release(&s.active)
		}
	}

	if abort {
		// Part of the response has been sent. Aborting the connection is the only way to signal that it
		// is incomplete.
		panic(http.ErrAbortHandler)
	}
}

// handlePanic logs a handler's panic and responds with an internal error. It returns true if the
// connection must be aborted instead, as when the response has already started.
func (s *Server) handlePanic(c *gin.Context, r *request, p any) (abort bool) {
	err, isErr := p.(error)
	if isErr && errors.Is(err, http.ErrAbortHandler) {
		return true
	}
	s.log.Error("panic while serving a request", slog.String("request_id", r.id), slog.String("method", c.Request.Method),
		slog.String("route", r.route.Path), slog.Any("panic", p), slog.String("stack", string(debug.Stack())))
	if c.Writer.Written() {
		return true
	}
	Fail(c, errs.New(errs.Internal, "internal error; see request ID %s in the server log", r.id).Wrap(fmt.Errorf("panic: %v", p)))
	return false
}
