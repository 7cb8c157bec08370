package httpapi

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Wait holds the wait and revision parameters of a long poll.
type Wait struct {
	For         time.Duration // 0 responds immediately
	Revision    uint64
	HasRevision bool
}

// WaitOf parses the wait and revision parameters.
func WaitOf(c *gin.Context) (Wait, error) {
	var w Wait
	r := requestOf(c.Request.Context())
	if r == nil {
		return w, errs.New(errs.Internal, "internal error").Wrap(errors.New("WaitOf outside of a request"))
	}
	d, err := r.srv.parseWait(c.Query("wait"))
	if err != nil {
		return w, err
	}
	w.For = d
	if v, ok := c.GetQuery("revision"); ok {
		if w.Revision, err = strconv.ParseUint(v, 10, 64); err != nil {
			return w, errs.Invalid("revision", v, "a number from 0 to 18446744073709551615")
		}
		w.HasRevision = true
	}
	return w, nil
}

// WaitParams documents the parameters that WaitOf parses.
func WaitParams() []*huma.Param {
	return []*huma.Param{
		queryParam("wait", "Long poll: wait up to this duration (such as 30s; maximum http.max_wait) for a change after revision."),
		{
			Name:        "revision",
			In:          "query",
			Description: "Last revision that the client has seen. The response is immediate if there is a later change.",
			Schema:      &huma.Schema{Type: "integer", Format: "uint64"},
		},
	}
}

func (s *Server) parseWait(v string) (time.Duration, error) {
	if v == "" {
		return 0, nil
	}
	d, err := operation.ParseDuration(v)
	if err != nil || d < 0 || d > s.cfg.Load().MaxWait {
		return 0, errs.Invalid("wait", v, "a duration from 0s to http.max_wait = "+s.cfg.Load().MaxWait.String())
	}
	return d, nil
}

// LongPoll runs fn with a context that ends after wait, when the client disconnects, or when the server
// drains. The route's timeout is suspended and restarts afterwards. The request counts towards
// http.max_waiting instead of http.max_concurrent_requests.
//
// timedOut is true if fn returned because wait elapsed; the handler should then respond that nothing
// changed. The wait elapses early on a node that is behind. During a drain the error is shutting_down.
func LongPoll(ctx context.Context, wait time.Duration, fn func(ctx context.Context) error) (timedOut bool, err error) {
	return longPoll(ctx, wait, requestOf(ctx), fn)
}

// longPoll is LongPoll. The node's lag shortens the wait only if watch, the request, is not nil.
func longPoll(ctx context.Context, wait time.Duration, watch *request, fn func(ctx context.Context) error) (timedOut bool, err error) {
	ctx, cancel, err := beginWait(ctx)
	if err != nil {
		return false, err
	}
	defer cancel()
	waitCtx, stop := longpoll.WithWait(ctx, limitWhileBehind(watch, wait))
	defer stop()
	defer endWhenBehind(watch, stop)()

	err = fn(waitCtx)
	if err == nil || waitCtx.Err() == nil || !isContextError(err) {
		return false, err
	}
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	return true, nil
}

// isContextError reports whether err is a cancellation or a timeout, either from a context or converted by a service.
func isContextError(err error) bool {
	code := errs.CodeOf(err)
	return code == errs.DeadlineExceeded || code == errs.Canceled
}

// waitScope ends the waits that began in it, at a drain or at the next EndWaits.
type waitScope struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func (s *Server) newWaitScope() *waitScope {
	ctx, end := context.WithCancelCause(s.drainCtx)
	return &waitScope{ctx, end}
}

// EndWaits ends the current long polls and streams as a drain does, but the server keeps running.
func (s *Server) EndWaits(reason error) {
	s.waits.Swap(s.newWaitScope()).end(errs.New(errs.ShuttingDown, "%s", errs.From(reason).Message))
}

// beginWait parks the request of ctx and suspends the route's timeout. The returned context has the
// values of ctx, and ends on disconnect, on drain, when its user is refused, or at the deadline that
// the client set. The caller must call the returned function after the wait.
func beginWait(ctx context.Context) (context.Context, context.CancelFunc, error) {
	r := requestOf(ctx)
	if r == nil {
		ctx, cancel := context.WithCancel(ctx)
		return ctx, cancel, nil
	}

	if err := r.park(); err != nil {
		return nil, nil, err
	}

	base, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	unhookClient := context.AfterFunc(r.parent, func() { cancel(context.Cause(r.parent)) })
	scope := r.srv.waits.Load().ctx
	if r.outlastsDrain {
		scope = context.Background()
	}
	unhookDrain := context.AfterFunc(scope, func() { cancel(context.Cause(scope)) })
	endWait := r.srv.connLimits.BeginWait(&r.principal, cancel)
	waitCtx, stop := base, context.CancelFunc(func() {})
	if r.hasClientDeadline {
		deadline, _ := r.Deadline()
		waitCtx, stop = context.WithDeadline(base, deadline)
	} else {
		r.setTimeout(0)
	}

	// A derived context may end before the request does, for example when the caller loses a permission.
	unhookDerived := func() bool { return false }
	if ctx != context.Context(r) {
		unhookDerived = context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	}

	return waitCtx, func() {
		if !r.hasClientDeadline && r.route.timeout > 0 {
			r.setTimeout(r.route.timeout) // a fresh timeout for the rest of the handler
		}
		unhookDerived()
		unhookClient()
		unhookDrain()
		endWait()
		stop()
		cancel(nil)
	}, nil
}
