package sidecar

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/client/balance"
	"nekoq/services/errs"
)

const (
	maxSends = 3  // instances that one request may be sent to
	maxTries = 10 // the same, including those that accept no connection

	dialTimeout  = 2 * time.Second
	idleTimeout  = 50 * time.Second
	maxIdleConns = 256 // for each instance
)

// transports hold the connections to instances, which all routes share. A request leaves in the
// HTTP version in which it arrived.
type transports struct{ http1, http2 *http.Transport }

func newTransports(dial func(ctx context.Context, network, address string) (net.Conn, error)) transports {
	http1 := &http.Transport{
		DialContext:         dial,
		MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: idleTimeout,
		DisableCompression: true, MaxResponseHeaderBytes: http.DefaultMaxHeaderBytes,
	}
	http2 := http1.Clone()
	http2.Protocols = new(http.Protocols)
	http2.Protocols.SetUnencryptedHTTP2(true)

	http1.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return newInstanceConn(conn), nil
	}
	return transports{http1, http2}
}

func (t transports) roundTrip(req *http.Request) (*http.Response, error) {
	if req.ProtoMajor == 2 {
		return t.http2.RoundTrip(req)
	}
	if body, ok := req.Body.(*streamedBody); ok {
		return t.upload(req, body)
	}
	return t.http1.RoundTrip(req)
}

// upload sends an HTTP/1 request with a streamed body, and ties the body to its connection.
func (t transports) upload(req *http.Request, body *streamedBody) (*http.Response, error) {
	var current atomic.Pointer[instanceConn]
	var responded atomic.Bool
	unwatch := func() bool { return false }
	defer func() { unwatch() }()

	// http.Transport reports a broken connection only after its read of the body has returned.
	interrupt := func() {
		if !responded.Load() && !body.eof.Load() {
			appConnOf(req).abandonUpload()
		}
	}
	trace := &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			conn := info.Conn.(*instanceConn)
			current.Store(conn)
			conn.upload.Store(req)
			unwatch = context.AfterFunc(conn.reading, interrupt)
		},
		GotFirstResponseByte: func() { responded.Store(true) },
		WroteRequest:         func(httptrace.WroteRequestInfo) { current.Load().upload.Store(nil) },
	}
	return t.http1.RoundTrip(req.WithContext(httptrace.WithClientTrace(req.Context(), trace)))
}

// roundTrip sends a request to an instance. If that accepts no connection, any request goes to the
// next one. A request that was sent is retried only if it is safe, its body was buffered, and the
// budget allows it.
func (r *route) roundTrip(req *http.Request) (*http.Response, error) {
	if err := bufferBody(req); err != nil {
		return nil, errs.New(errs.InvalidArgument, "cannot read the request body: %v", err)
	}
	target := r.instances.Pick(nil)
	if target == nil {
		return nil, errs.New(errs.Unavailable, "%s has no available instance in area %s; see nekoq svc show %s", r.service, r.app.Area, r.service)
	}
	r.budget.deposit(time.Now())

	var tried []*balance.Target
	for sends := 0; ; {
		res, outcome, err := r.send(req, target)
		switch outcome {
		case balance.Worked, balance.Unknown:
			return res, err
		case balance.Refused:
			err = errs.New(errs.Unavailable, "cannot connect to an instance of %s: %v; see nekoq svc show %s", r.service, err, r.service)
		case balance.Failed:
			if sends++; sends == maxSends || !isSafe(req.Method) || isStreamed(req) {
				return res, err
			}
		}

		if tried = append(tried, target); len(tried) == maxTries {
			return res, err
		}
		if target = r.instances.Pick(func(t *balance.Target) bool { return !slices.Contains(tried, t) }); target == nil {
			return res, err
		}
		// A failed connection puts no load on the service, so it costs no budget.
		if outcome == balance.Failed && !r.budget.withdraw(time.Now()) {
			target.Done(balance.Unknown)
			return res, err
		}
		if res != nil {
			_ = res.Body.Close()
		}
	}
}

// send makes one attempt, and reports its outcome to the balancer.
func (r *route) send(req *http.Request, target *balance.Target) (*http.Response, balance.Outcome, error) {
	attempt, url := *req, *req.URL
	url.Host = target.Address
	attempt.URL, attempt.Body = &url, attemptBody(req)

	res, err := r.transports.roundTrip(&attempt)
	outcome := classify(&attempt, res, err)
	if outcome == balance.Worked && res.StatusCode != http.StatusSwitchingProtocols {
		res.Body = &responseBody{res.Body, target}
	} else {
		target.Done(outcome)
	}
	return res, outcome, err
}

func classify(req *http.Request, res *http.Response, err error) balance.Outcome {
	if err == nil {
		switch res.StatusCode {
		case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			return balance.Failed
		}
		return balance.Worked
	}

	body, streamed := req.Body.(*streamedBody)
	if req.Context().Err() != nil && !appConnOf(req).abandoned.Load() {
		return balance.Unknown // the app has left
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" && (!streamed || body.release()) {
		return balance.Refused
	}
	return balance.Failed
}

func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// responseBody keeps a request in its instance's load until the response has been copied.
type responseBody struct {
	io.ReadCloser
	target *balance.Target
}

func (b *responseBody) Close() error {
	if b.target != nil {
		b.target.Done(balance.Worked)
		b.target = nil
	}
	return b.ReadCloser.Close()
}
