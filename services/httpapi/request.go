package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"nekoq/internal/latency"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/telemetry"
)

// request holds the state of one HTTP request and is also its context.Context, which saves an allocation.
// It has no timer of its own: the first call of Done registers it with the server's sweeper, and a cheap
// read never makes that call. It is not pooled, because services may retain the context after the handler
// returns.
type request struct {
	link.Context          // cancellation, including that of child contexts
	parent                context.Context
	srv                   *Server
	route                 *route
	path                  string // as the client sent it, decoded
	id                    string
	idHeader              [1]string // backs the X-Request-Id header value, to save an allocation
	etag                  [1]string // backs the ETag header value
	principal             auth.Principal
	start                 time.Time
	hasClientDeadline     bool             // the Request-Timeout header set the deadline
	outlastsDrain         bool             // see operation.AwaitsReply
	body                  *limitedBody     // nil if the request has no body
	endSpan               func(status int) // nil when tracing is off
	cause                 error            // first server-side error, for the access log; handler's goroutine only
	reqHeader, respHeader http.Header
	conditionHeader       string // the header that set a write's precondition, or ""
	holder                string // its name in Server.shares, or "" if it is not counted there
	parked                bool   // counted in Server.waiting instead of Server.active
	wait                  latency.Wait
	throttleDelay         time.Duration // time until the caller's rate limit would allow the request

	deadline atomic.Int64 // on the link.Nano clock; 0 for none
	watched  atomic.Bool  // Done has registered the request with the sweeper
	sweepState
}

type requestKey struct{}

// requestOf returns the request that ctx derives from, or nil.
func requestOf(ctx context.Context) *request {
	r, _ := ctx.Value(requestKey{}).(*request)
	return r
}

// Deadline implements context.Context.
func (r *request) Deadline() (time.Time, bool) {
	deadline, ok := time.Time{}, false
	if at := r.deadline.Load(); at != 0 {
		deadline, ok = link.Epoch.Add(time.Duration(at)), true
	}
	if d, has := r.parent.Deadline(); has && (!ok || d.Before(deadline)) {
		return d, true
	}
	return deadline, ok
}

// Done implements context.Context.
func (r *request) Done() <-chan struct{} {
	if !r.watched.Swap(true) {
		r.srv.sweeper.watch(r)
	}
	return r.Context.Done()
}

// AfterFunc lets package context propagate cancellation to child contexts without starting a goroutine.
func (r *request) AfterFunc(f func()) (stop func() bool) {
	r.Done()
	return r.Context.AfterFunc(f)
}

// Err implements context.Context. It checks the parent and the deadline itself, and ends the context
// without waiting for the sweeper.
func (r *request) Err() error {
	if err := r.Context.Err(); err != nil {
		return err
	}
	if err := r.parent.Err(); err != nil {
		r.Cancel(err, nil)
	} else if at := r.deadline.Load(); at != 0 && link.Nano() >= at {
		r.Cancel(context.DeadlineExceeded, nil)
	}
	return r.Context.Err()
}

func (r *request) Value(key any) any {
	switch key {
	case any(requestKey{}):
		return r
	case auth.ContextKey:
		return &r.principal
	case latency.ContextKey:
		return &r.wait
	}
	return r.parent.Value(key)
}

// setTimeout sets the deadline to timeout from now. Zero removes the deadline.
func (r *request) setTimeout(timeout time.Duration) {
	if timeout == 0 {
		r.deadline.Store(0)
		return
	}
	r.deadline.Store(link.Nano() + int64(timeout))
	if r.watched.Load() {
		r.srv.sweeper.watch(r)
	}
}

func (r *request) end() {
	r.srv.sweeper.remove(r)
	r.Cancel(context.Canceled, nil)
}

// recordedStatus returns the status for metrics and spans. A client that gave up waiting has cancelled its request.
func (r *request) recordedStatus(sent int) int {
	if sent == http.StatusGatewayTimeout && r.wait.HasBegun() {
		return errs.InfoOf(errs.Canceled).Status
	}
	return sent
}

// isServerFault reports whether a response with this status means that the server has failed.
func (r *request) isServerFault(sent int) bool {
	if r.recordedStatus(sent) < http.StatusInternalServerError || (sent == http.StatusServiceUnavailable && isProbe(r.path)) {
		return false
	}
	return r.cause == nil || telemetry.IsServerFault(errs.CodeOf(r.cause))
}
