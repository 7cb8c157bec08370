package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// retryMin and retryMax bound the backoff of a request once every live endpoint has been tried. An
// election or a restart takes a few hundred milliseconds.
const (
	retryMin = 10 * time.Millisecond
	retryMax = 400 * time.Millisecond
)

// retrier sends one request and holds the state of its attempts.
type retrier struct {
	c     *Client
	req   wire.Request
	write bool
	sess  *session
	large bool // a read whose response may overload a server
	// takesEffectEachTime makes an attempt whose outcome is unknown the last one.
	takesEffectEachTime bool
	// avoidsBehind is set for a request that any node serves alike, but better if it is current.
	avoidsBehind bool

	maybeApplied    bool // an attempt may have taken effect
	expiredSessions int
	lastErr         error    // of the last attempt that timed out or can be retried
	unavailableErr  error    // the last unavailable error sent by a server itself
	failed          failures // this request's failures by endpoint
	rounds          int      // how many times all endpoints have failed
}

// setDeadline sets the request's deadline, unless it has one, from ctx or Config.Timeout. Storing it in
// the request saves the timer of a derived context.
func (r *retrier) setDeadline(ctx context.Context) {
	if !r.req.Deadline.IsZero() {
		return
	}
	if deadline, ok := ctx.Deadline(); ok {
		r.req.Deadline = deadline
		return
	}
	r.req.Deadline = time.Now().Add(r.c.cfg.Timeout)
}

// run retries the request until it succeeds, fails permanently or reaches its deadline.
func (r *retrier) run(ctx context.Context) (resp []byte, err error) {
	err = r.retry(ctx, func(ep *endpoint) (err error) {
		resp, err = r.attempt(ctx, ep)
		return err
	})
	return resp, err
}

// retry calls attempt with one endpoint after another, and backs off when all have failed.
func (r *retrier) retry(ctx context.Context, attempt func(*endpoint) error) error {
	r.setDeadline(ctx)
	for {
		ep := r.c.pool.pick(&r.failed)
		if ep != nil {
			var err error
			ep, err = ep.connectToName(ctx, &r.failed, r.req.Deadline)
			if err == nil && r.avoidsBehind {
				ep, err = r.c.pool.search.avoidBehind(ctx, ep, &r.failed, r.req.Deadline)
			}
			if err == nil {
				err = attempt(ep)
			}
			if wasServed := err == nil || errs.Has(err, errs.NotFound); wasServed && r.avoidsBehind {
				r.c.pool.search.noteUse(ep)
			}
			if err == nil || !r.shouldRetry(ep, err) {
				return r.finalError(err)
			}
		}
		if err := r.wait(ctx, ep == nil); err != nil {
			return r.finalError(err)
		}
	}
}

func (r *retrier) attempt(ctx context.Context, ep *endpoint) ([]byte, error) {
	if r.c.closed.Load() {
		return nil, errClosed
	}
	if r.sess != nil {
		r.req.RequestID.Acked = r.sess.acked()
	}
	slot, conn, err := ep.getConn(ctx, r.req.Deadline)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Do(ctx, r.req)
	if err != nil {
		err = slot.dropIfUnusable(conn, err)
		if errs.Has(err, errs.Unavailable) && conn.Err() == nil && !conn.Draining() {
			r.unavailableErr = err
		}
	}
	return resp, err
}

// shouldRetry records why an attempt failed, and reports whether another attempt may succeed.
func (r *retrier) shouldRetry(ep *endpoint, err error) bool {
	code := errs.CodeOf(err)
	if code == errs.OutcomeUnknown {
		r.maybeApplied = true
		if r.large || r.takesEffectEachTime || (r.write && r.sess == nil) { // a retry could crash another server, or act twice
			r.failed.record(ep, err)
			return false
		}
	}

	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		r.lastErr = err
		return false
	}
	if code == errs.DeadlineExceeded {
		// The deadline expired on the server first. It is unknown how far the handler got.
		r.maybeApplied, r.lastErr = true, err
		return false
	}

	// A node without disk space may lag behind, but another node can serve a read.
	if !canFailOver(code) && (r.write || code != errs.StorageFull) {
		return false
	}

	r.lastErr = err
	r.failed.record(ep, err)
	ep.name.refresh()
	return true
}

// canFailOver reports whether a request that failed with code may succeed on another endpoint, or on the
// same one a moment later. That includes a lost connection (outcome_unknown): a read changes nothing, and
// a write is deduplicated by its request ID.
func canFailOver(code errs.Code) bool {
	switch code {
	case errs.Unavailable, errs.ShuttingDown, errs.NoLeader, errs.NotReady, errs.OutcomeUnknown:
		return true
	}
	return false
}

// rejectedBeforeApply reports whether a server can return code without consulting the state machine,
// which deduplicates request IDs. Such an error says nothing about an earlier attempt of the same write.
func rejectedBeforeApply(code errs.Code) bool {
	switch code {
	case errs.TooManyRequests, errs.StorageFull, errs.Canceled, errs.Unauthenticated, errs.Forbidden, errs.ServiceOff, errs.Internal:
		return true
	}
	return canFailOver(code)
}

// wait backs off before the next attempt, unless an untried endpoint is ready. noEndpoint means that none
// was available for the last attempt. An error ends the retries.
func (r *retrier) wait(ctx context.Context, noEndpoint bool) error {
	if !noEndpoint && r.c.pool.hasUntried(&r.failed) {
		return nil
	}
	if r.c.cfg.FailFast {
		if r.failed.reconnectOnce() {
			return nil
		}
		return errDeadline
	}

	// Start a new round, in which every endpoint may be tried again.
	r.failed.newRound()
	pause := backoff.Jitter(backoff.Delay(retryMin, retryMax, r.rounds))
	r.rounds++
	if noEndpoint {
		pause = max(pause, r.c.pool.untilReady())
	}
	pause = min(pause, time.Until(r.req.Deadline))

	if err := r.c.sleep(ctx, pause); err != nil {
		return err
	}
	if !time.Now().Before(r.req.Deadline) {
		return errDeadline
	}
	return nil
}

// errDeadline signals that a request is out of time or attempts. finalError replaces it with a
// description of the failures.
var errDeadline = errors.New("client: deadline exceeded")

// sleep waits for d. It returns an error if ctx ends or the client is closed first.
func (c *Client) sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.ctx.Done():
		return errClosed
	}
}

// finalError converts the error that ended the retries into the error for the caller.
func (r *retrier) finalError(err error) error {
	if err == nil {
		return nil
	}
	if r.c.closed.Load() {
		err = errClosed
	}

	timedOut := err == errDeadline || errors.Is(err, context.DeadlineExceeded) || errs.Has(err, errs.DeadlineExceeded)
	if r.write && r.maybeApplied && (timedOut || rejectedBeforeApply(errs.CodeOf(err))) {
		return errs.New(errs.OutcomeUnknown,
			"the write was sent, but no response arrived%s; it may have taken effect", r.failed.describe(": ")).Wrap(r.cause(err))
	}

	if errors.Is(err, context.Canceled) {
		return errs.From(context.Canceled)
	}
	if r.large && errs.Has(err, errs.OutcomeUnknown) && !timedOut {
		return errs.New(errs.Unavailable,
			"%s; the request is not retried on another server, because it may have caused this one to fail: request fewer keys, or try again",
			errs.From(err).Message).Wrap(err)
	}
	if !timedOut {
		return err
	}

	// A reason given by a server is more useful than the fact that the others are down.
	if r.isServerReason(r.lastErr) {
		return r.lastErr
	}
	for _, f := range r.failed.all {
		if r.isServerReason(f.err) {
			return f.err
		}
	}
	if r.lastErr != nil && len(r.failed.all) == 0 {
		return errs.New(errs.DeadlineExceeded, "no response before the deadline").Wrap(r.cause(err))
	}
	return r.c.noResponseError(&r.failed, r.cause(err))
}

// isServerReason reports whether err is a server's own explanation of why it cannot serve requests.
func (r *retrier) isServerReason(err error) bool {
	switch errs.CodeOf(err) {
	case errs.NoLeader, errs.NotReady, errs.StorageFull:
		return true
	}
	isThrottled := errs.Has(errors.Unwrap(err), errs.TooManyRequests) // at the handshake
	return isThrottled || (err != nil && err == r.unavailableErr)
}

// noResponseError returns the error for a request to which no server responded.
func (c *Client) noResponseError(f *failures, cause error) error {
	c.pool.recordUnreachable(f)
	if len(f.all) == 0 {
		return errs.New(errs.DeadlineExceeded, "no response before the deadline").Wrap(cause)
	}
	return errs.New(errs.Unavailable, "no server responded: %s%s", f.describe(""), f.hint()).With(noServerDetail).Wrap(cause)
}

// noServerDetail marks the errors that ReachedNoServer recognizes.
var noServerDetail = errs.Detail{Field: "endpoints"}

// ReachedNoServer reports whether err has the code unavailable because no server responded, and not
// because a server returned that code.
func ReachedNoServer(err error) bool {
	return errs.Has(err, errs.Unavailable) && slices.Contains(errs.From(err).Details, noServerDetail)
}

// IsDenied reports whether err has the code unauthenticated or forbidden. A server that cannot check a
// credential for now returns a retryable code instead.
func IsDenied(err error) bool {
	return errs.Has(err, errs.Unauthenticated) || errs.Has(err, errs.Forbidden)
}

func (r *retrier) cause(err error) error {
	if err == errDeadline {
		return r.lastErr
	}
	return err
}

// failures records the latest failure of each endpoint, for error messages, and which endpoints were
// tried in the current round.
type failures struct {
	all         []failure
	reconnected bool
}

type failure struct {
	ep    *endpoint
	err   error
	tried bool // in this round
}

func (f *failures) record(ep *endpoint, err error) {
	for i := range f.all {
		if f.all[i].ep == ep {
			f.all[i] = failure{ep, err, true}
			return
		}
	}
	f.all = append(f.all, failure{ep, err, true})
}

func (f *failures) has(ep *endpoint) bool {
	return slices.ContainsFunc(f.all, func(x failure) bool { return x.ep == ep })
}

func (f *failures) tried(ep *endpoint) bool {
	return slices.ContainsFunc(f.all, func(x failure) bool { return x.ep == ep && x.tried })
}

func (f *failures) newRound() {
	for i := range f.all {
		f.all[i].tried = false
	}
}

// reconnectOnce allows one more attempt at the endpoints that returned shutting_down, and reports whether
// there are any. A server that keeps running also returns that code to request a new connection, for
// example after authentication was enabled.
func (f *failures) reconnectOnce() bool {
	if f.reconnected {
		return false
	}
	for i := range f.all {
		if errs.Has(f.all[i].err, errs.ShuttingDown) {
			f.all[i].tried, f.reconnected = false, true
		}
	}
	return f.reconnected
}

// describe returns prefix followed by each endpoint and its error, or "" if there are no failures.
func (f *failures) describe(prefix string) string {
	var b strings.Builder
	for i, x := range f.all {
		if i == 0 {
			b.WriteString(prefix)
		} else {
			b.WriteString("; ")
		}
		msg := "it accepted the stream and then closed it"
		if x.err != nil {
			msg = errs.From(x.err).Message
		}
		if !strings.HasPrefix(msg, x.ep.addr) {
			b.WriteString(x.ep.label() + ": ")
		}
		b.WriteString(msg)
	}
	return b.String()
}

// hint returns advice for the most common failure, in which every endpoint refused the connection. One
// address of a name is enough, because a machine without IPv6 fails in another way for ::1.
func (f *failures) hint() string {
	for _, x := range f.all {
		refused := func(y failure) bool { return y.ep.addr == x.ep.addr && isConnRefused(y.err) }
		if !slices.ContainsFunc(f.all, refused) {
			return ""
		}
	}
	return "; is `nekoq serve` running?"
}

// repeat sends an idempotent change. Its errors are those of a read, since it is as safe to retry, but they say
// if an attempt may have taken effect.
func (c *Client) repeat(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	r := retrier{c: c, req: wire.Request{Method: m, Payload: req}}
	resp, err := r.run(ctx)
	if code := errs.CodeOf(err); r.maybeApplied && !c.closed.Load() && (canFailOver(code) || code == errs.DeadlineExceeded) {
		return nil, errs.From(err).With(unconfirmedDetail)
	}
	return resp, err
}

var unconfirmedDetail = errs.Detail{Field: "request", Help: "it may have taken effect, and is safe to repeat"}

// IsUnconfirmed reports whether err ended an idempotent change that was sent, and may have taken effect.
// Other writes fail with the code outcome_unknown.
func IsUnconfirmed(err error) bool {
	return err != nil && slices.Contains(errs.From(err).Details, unconfirmedDetail)
}
