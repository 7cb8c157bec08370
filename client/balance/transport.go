package balance

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"nekoq/client"
	"nekoq/services/errs"
)

// maxAttempts is the maximum number of instances to which one request is sent.
const maxAttempts = 3

// Transport is an http.RoundTripper for URLs that name a service in place of a host, such as
// http://orders/v1/list. It retries a request on another instance if it cannot connect. GET, HEAD and
// OPTIONS requests are also retried after a broken connection or the status 502, 503 or 504.
//
// The Host header is the service name. With HTTPS, the instance's certificate must be valid for its
// address, unless Base specifies the server name to verify.
type Transport struct {
	// Base sends the requests. Default http.DefaultTransport.
	Base http.RoundTripper

	c      *client.Client
	opts   Options
	groups sync.Map // service name -> *serviceGroup
}

// NewTransport returns a Transport that resolves services through c. It needs no closing, and lives as long as c.
func NewTransport(c *client.Client, o Options) *Transport { return &Transport{c: c, opts: o} }

// serviceGroup is a Group with the instance list from which it was last updated.
type serviceGroup struct {
	*Group
	seen atomic.Pointer[client.Instances]
}

// group returns the group of a service, after updating it if the instances have changed.
func (t *Transport) group(ctx context.Context, service string) (*serviceGroup, error) {
	list, err := t.c.Naming().Resolve(ctx, service, t.opts.Filter)
	if err != nil {
		return nil, err
	}
	cached, ok := t.groups.Load(service)
	if !ok {
		cached, _ = t.groups.LoadOrStore(service, &serviceGroup{Group: NewGroup(t.opts)})
	}

	g := cached.(*serviceGroup)
	if g.seen.Load() != list {
		g.Update(list.Instances)
		g.seen.Store(list)
	}
	return g, nil
}

// RoundTrip sends a request to an instance of the service that its URL names.
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, sent, err := t.send(req)
	if !sent && req.Body != nil {
		_ = req.Body.Close()
	}
	return resp, err
}

func (t *Transport) send(req *http.Request) (resp *http.Response, sent bool, err error) {
	service := req.URL.Hostname()
	if req.URL.Port() != "" {
		return nil, false, errs.New(errs.InvalidArgument,
			"%s includes a port; use only the service name, because the port comes from its instances", req.URL.Host)
	}
	g, err := t.group(req.Context(), service)
	if err != nil {
		return nil, false, err
	}

	var tried []*Target
	for {
		target := g.Pick(func(candidate *Target) bool { return !slices.Contains(tried, candidate) })
		if target == nil {
			if len(tried) == 0 {
				err = errs.New(errs.Unavailable, "%s has no available instance; see nekoq svc show %s", service, service)
			}
			return resp, len(tried) > 0, err
		}
		tried = append(tried, target)
		next, rewound := requestFor(req, target, len(tried) > 1)
		if !rewound {
			target.Done(Unknown)
			return resp, true, err
		}

		if resp != nil {
			_ = resp.Body.Close() // discard the previous attempt's response
		}
		resp, err = cmp.Or(t.Base, http.DefaultTransport).RoundTrip(next)
		retry := recordOutcome(target, req, resp, err)
		if !retry || len(tried) == maxAttempts || req.Context().Err() != nil {
			return resp, true, err
		}
	}
}

// requestFor returns a copy of req that is addressed to target. ok is false for a retry whose body cannot be rewound.
func requestFor(req *http.Request, target *Target, retry bool) (next *http.Request, ok bool) {
	next = req.Clone(req.Context())
	next.Trailer = req.Trailer // the caller fills it while the body is read
	next.URL.Host = target.Address
	next.Host = cmp.Or(next.Host, req.URL.Host)
	if !retry || req.Body == nil || req.Body == http.NoBody {
		return next, true
	}
	if req.GetBody == nil {
		return nil, false
	}
	body, err := req.GetBody()
	next.Body = body
	return next, err == nil
}

// recordOutcome reports the result of an attempt to its target, and returns whether to retry on another
// instance. An ordinary response is reported only when its body has been consumed.
func recordOutcome(target *Target, req *http.Request, resp *http.Response, err error) (retry bool) {
	safeMethod := req.Method == "" || req.Method == http.MethodGet || req.Method == http.MethodHead || req.Method == http.MethodOptions
	if err != nil {
		o := outcomeOf(err)
		target.Done(o)
		return o == Refused || (o == Failed && safeMethod)
	}

	switch resp.StatusCode {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		target.Done(Failed)
		return safeMethod
	case http.StatusSwitchingProtocols:
		target.Done(Worked) // the body is the connection, and must not be wrapped
	default:
		resp.Body = &trackedBody{ReadCloser: resp.Body, target: target}
	}
	return false
}

func outcomeOf(err error) Outcome {
	if errors.Is(err, context.Canceled) {
		return Unknown
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return Refused
	}
	return Failed
}

// trackedBody counts a request as in flight until its response body is read to the end or closed.
type trackedBody struct {
	io.ReadCloser
	target *Target
	done   atomic.Bool
}

func (body *trackedBody) finish(o Outcome) {
	if !body.done.Swap(true) {
		body.target.Done(o)
	}
}

func (body *trackedBody) Read(b []byte) (int, error) {
	n, err := body.ReadCloser.Read(b)
	if err == io.EOF {
		body.finish(Worked)
	} else if err != nil {
		body.finish(outcomeOf(err))
	}
	return n, err
}

func (body *trackedBody) Close() error {
	body.finish(Worked)
	return body.ReadCloser.Close()
}
