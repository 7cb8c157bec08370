package operation

import (
	"context"
	"strings"

	"nekoq/internal/latency"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// Gate is the only path from a listener to the handlers. It checks a request's declared limits,
// authorizes it, decodes and encodes page tokens, and forwards requests that name another node.
type Gate struct {
	authz  auth.Authorizer    // nil allows everything without computing the required permissions
	policy auth.Policy        // authz, if its rules can change at run time; otherwise nil
	authn  auth.Authenticator // authz, if it also authenticates; otherwise nil
	pages  Pages
	nodes  Nodes // nil serves every request locally
	admit  admission

	stopping context.Context // ends the calls that wait; a listener ends its streams itself when it drains
	removed  context.Context // ends the streams, which would never see another change
}

// admission is an optional interface of Nodes. It rejects operations that this node does not accept at the moment.
type admission interface{ Admit(op *Operation) error }

// NewGate returns a gate for a listener. A nil authz allows everything.
func NewGate(authz auth.Authorizer, pages Pages) *Gate {
	if _, all := authz.(auth.AllowAll); all {
		authz = nil
	}
	policy, _ := authz.(auth.Policy)
	authn, _ := authz.(auth.Authenticator)
	return &Gate{authz: authz, policy: policy, authn: authn, pages: pages, stopping: context.Background(), removed: context.Background()}
}

// accept rejects a request that this node does not admit, or that exceeds its declared limits. It runs
// once, before anything else, so a request that has begun outlasts the start of maintenance.
func (g *Gate) accept(op *Operation, req any) error {
	if g.admit != nil {
		if err := g.admit.Admit(op); err != nil {
			return err
		}
	}
	return op.shape.Check(req)
}

// Allow checks every permission that req, a pointer to op.Request, requires.
func (g *Gate) Allow(ctx context.Context, op *Operation, req any) error {
	if g.authz == nil || (g.policy != nil && g.policy.IsOff()) {
		return nil
	}
	return auth.Ask(ctx, g.authz, op.needs(req))
}

// maxAuthorizeAttempts limits how often a request is tried when users or roles keep changing while it runs.
// Concurrent changes, such as many revocations at once, each restart the others.
const maxAuthorizeAttempts = 50

// authorization records the policy under which a request was allowed.
type authorization struct {
	ctx      context.Context // carries a write's guard and a list's visible names
	guarded  bool
	version  any  // the policy version of a read; nil if the policy cannot change
	filtered bool // the caller may see only part of the list
}

// authorize checks a request's permissions and records the policy that allowed it.
func (g *Gate) authorize(ctx context.Context, op *Operation, req any) (granted authorization, err error) {
	granted.ctx = ctx
	if g.policy == nil {
		return granted, g.Allow(ctx, op, req)
	}

	// Take the guard or the version before checking, so that a concurrent change of the policy is detected.
	if op.Effect < Write {
		granted.version = g.policy.Version()
	} else if guard := g.policy.Guard(); guard != nil {
		p := auth.FromContext(ctx)
		p.Guard = guard
		granted.ctx, granted.guarded = auth.NewContext(ctx, p), true
	}

	if op.Partial && !g.policy.IsOff() {
		if visible := g.visibleNames(ctx, op.needs(req)); visible != nil {
			granted.ctx, granted.filtered = auth.WithSight(granted.ctx, visible), true
			return granted, nil
		}
	}
	return granted, g.Allow(ctx, op, req)
}

// visibleNames returns the names that the caller may list, for each permission that it holds only in
// part. It returns nil if the caller holds all permissions in full, or if one of them matches nothing.
func (g *Gate) visibleNames(ctx context.Context, demands []auth.Demand) (visible []*auth.Sight) {
	p := auth.FromContext(ctx)
	for _, d := range demands {
		if g.authz.Allow(ctx, p, d.Action, d.Resource) == nil {
			continue
		}
		names := g.policy.See(p, d)
		if len(names) == 0 {
			return nil
		}
		visible = append(visible, &auth.Sight{Service: d.Resource.Service, Kind: d.Resource.Kind, Names: names})
	}
	return visible
}

// runAuthorized validates and authorizes a request, and calls do. filtered is true if the caller may see
// only part of a list.
func (g *Gate) runAuthorized(ctx context.Context, op *Operation, req any, do func(ctx context.Context, filtered bool) error) error {
	if err := g.accept(op, req); err != nil {
		return err
	}

	if !asksToWait(req) {
		return g.authorizeAndRun(ctx, op, req, do)
	}

	latency.BeginWait(ctx)
	if AwaitsReply(req) {
		return g.authorizeAndRun(ctx, op, req, do)
	}

	// A result that is ready when the node stops is still returned, because it may hold messages or a lock.
	ctx, cancel := until(ctx, g.stopping)
	defer cancel()
	err := g.authorizeAndRun(ctx, op, req, do)
	if g.stopping.Err() != nil && errs.CodeOf(err) == errs.Canceled {
		return context.Cause(g.stopping)
	}
	return err
}

// authorizeAndRun returns the result of do only if the policy that allowed the request still holds: for a
// write when its command is applied, for a read when the response is ready. A read needs the second check
// because its data may be newer than the policy that this node had at first. If the policy changed, the
// request is authorized again.
func (g *Gate) authorizeAndRun(ctx context.Context, op *Operation, req any, do func(ctx context.Context, filtered bool) error) error {
	for attempt := 1; ; attempt++ {
		granted, err := g.authorize(ctx, op, req)
		if err != nil {
			return err
		}
		if op.Effect == Write {
			granted.ctx = command.WithOnce(granted.ctx)
		}
		if op.waits && g.policy != nil {
			err = g.whilePermitted(granted.ctx, op, req, func(ctx context.Context) error { return do(ctx, granted.filtered) })
			granted.version = nil // it has checked again, and a second attempt would restart the wait
		} else {
			err = do(granted.ctx, granted.filtered)
		}

		switch {
		case granted.guarded:
			if err == nil || attempt == maxAuthorizeAttempts || !g.policy.Outdated(err) {
				return err
			}
		case granted.version == nil || granted.version == g.policy.Version():
			return err
		case !granted.filtered:
			if denied := g.Allow(ctx, op, req); denied != nil {
				return denied
			}
			return err
		case attempt == maxAuthorizeAttempts:
			return errs.New(errs.Unavailable, "users and roles changed repeatedly during the request; try again")
		}
	}
}

// Do executes req, a pointer to op.Request, and returns a pointer to op.Answer.
func (g *Gate) Do(ctx context.Context, op *Operation, req any) (resp any, err error) {
	err = g.runAuthorized(ctx, op, req, func(ctx context.Context, filtered bool) (err error) {
		if resp, err = g.dispatch(ctx, op, req); err != nil {
			return err
		}
		if err := reserveResponse(ctx, op, resp); err != nil {
			return err
		}
		g.audit(ctx, op, req)
		if list, ok := resp.(filterable); ok && filtered {
			list.part().Filtered = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// audit records a call of an operation that sets Noted. A forwarded request is recorded by the node that serves it.
func (g *Gate) audit(ctx context.Context, op *Operation, req any) {
	if op.Noted == "" || g.authz == nil || g.remoteNode(op, req) != "" {
		return
	}
	service, kind, _ := strings.Cut(op.Name, ".")
	d := auth.Demand{Resource: auth.Resource{Service: service, Kind: kind}}
	if demands := op.needs(req); len(demands) > 0 {
		d = demands[0]
	}
	d.Action = auth.Action(op.Noted)
	auth.Note(g.authz, auth.FromContext(ctx), d, nil)
}

// dispatch runs the handler, or forwards the request to the node that it names. For lists it converts
// between page tokens and cursors.
func (g *Gate) dispatch(ctx context.Context, op *Operation, req any) (any, error) {
	if op.Long {
		if begin, ok := ctx.Value(beginKey{}).(Begin); ok {
			if err := begin(op, op.needs(req)); err != nil {
				return nil, err
			}
		}
	}

	p, paged := req.(pagedRequest)
	if paged {
		if err := p.page().resolveLimit(g.pages); err != nil {
			return nil, err
		}
	}
	if node := g.remoteNode(op, req); node != "" {
		return g.callNode(ctx, node, op, req)
	}
	if !paged {
		return op.do(ctx, req)
	}

	scope, err := p.page().decodeToken(op, req)
	if err != nil {
		return nil, err
	}
	resp, err := op.do(ctx, req)
	if err != nil {
		return nil, err
	}
	if n, ok := resp.(pagedResponse); ok {
		n.next().encodeToken(scope)
	}
	return resp, nil
}

// Open validates and authorizes a request, and opens its stream.
func (g *Gate) Open(ctx context.Context, op *Operation, req any) (Messages, error) {
	if err := g.accept(op, req); err != nil {
		return nil, err
	}

	if err := g.Allow(ctx, op, req); err != nil {
		return nil, err
	}

	latency.BeginWait(ctx)
	open := op.open
	if node := g.remoteNode(op, req); node != "" {
		open = func(ctx context.Context, req any) (Messages, error) { return g.openNode(ctx, node, op, req) }
	}
	if g.policy == nil {
		return open(ctx, req)
	}
	g.audit(ctx, op, req)

	// Permissions can be revoked while the stream is open, so watch them.
	ctx, demands := g.withPermit(ctx, op, req)
	asMember, cancel := until(ctx, g.removed)
	permitted, unfollow := g.policy.Follow(asMember, demands)
	f := &authorizedStream{openCtx: ctx, permissionCtx: permitted, stop: func() { unfollow(); cancel() }}
	m, err := open(f.permissionCtx, req)
	if err != nil {
		f.stop()
		return nil, err
	}
	f.Messages = m

	if s, ok := m.(extraDemander); ok {
		for _, d := range s.Demands() {
			auth.FromContext(ctx).Granted.Add(d.Action, d.Resource)
		}
	}
	return f, nil
}

// authorizedStream is a stream that ends when its reader loses a required permission.
type authorizedStream struct {
	Messages
	openCtx       context.Context // has the permit
	permissionCtx context.Context // ends within half a second after a permission is lost, or the node is removed
	stop          func()

	// mergedCtx ends with readerCtx or permissionCtx. It is cached, because a reader usually passes the
	// same context to every Next.
	readerCtx, mergedCtx context.Context
	cancel               context.CancelCauseFunc
	stopPropagation      func() bool // detaches mergedCtx from permissionCtx
}

func (f *authorizedStream) Next(ctx context.Context) (any, error) {
	if ctx != f.readerCtx {
		f.release()
		f.readerCtx = ctx
		f.mergedCtx, f.cancel = context.WithCancelCause(ctx)
		cancel := f.cancel
		f.stopPropagation = context.AfterFunc(f.permissionCtx, func() { cancel(context.Cause(f.permissionCtx)) })
	}

	// Check after waiting. Once a permission is lost, the reader must get neither a message nor the
	// information that there was none.
	m, err := f.Messages.Next(f.mergedCtx)
	if denied := f.reauthorize(); denied != nil {
		return nil, denied
	}
	return m, err
}

// reauthorize returns an error if the reader has lost a permission.
func (f *authorizedStream) reauthorize() error { return denialOf(f.openCtx, f.permissionCtx) }

func (f *authorizedStream) release() {
	if f.cancel != nil {
		f.stopPropagation()
		f.cancel(nil)
	}
}

func (f *authorizedStream) Close() {
	f.Messages.Close()
	f.release()
	f.stop()
}

// Typed returns a typed function that runs op through the gate. It is for listeners that serve the
// operation in a format of their own.
func Typed[Q, A any](g *Gate, c *Call[Q, A], op *Operation) func(ctx context.Context, req *Q) (*A, error) {
	if op.Name != c.Name {
		panic("operation " + op.Name + " is not " + c.Name)
	}
	return func(ctx context.Context, req *Q) (*A, error) {
		resp, err := g.Do(ctx, op, req)
		if err != nil {
			return nil, err
		}
		return resp.(*A), nil
	}
}

// TypedStream is Typed for streams.
func TypedStream[Q, M any](g *Gate, s *Stream[Q, M], op *Operation) func(ctx context.Context, req *Q) (Source[M], error) {
	if op.Name != s.Name {
		panic("operation " + op.Name + " is not " + s.Name)
	}
	return func(ctx context.Context, req *Q) (Source[M], error) {
		m, err := g.Open(ctx, op, req)
		if err != nil {
			return nil, err
		}
		return typedSource[M]{m}, nil
	}
}

// typedSource restores the message type of Messages.
type typedSource[M any] struct{ Messages }

func (t typedSource[M]) Next(ctx context.Context) (*M, error) {
	m, err := t.Messages.Next(ctx)
	if err != nil {
		return nil, err
	}
	return m.(*M), nil
}

// Present implements the optional method of Source.
func (t typedSource[M]) Present() *M {
	m, _ := t.Messages.Present().(*M)
	return m
}

// Owned is a service's own source, unwrapped by Own. Its user must enforce the permissions with Context and Check.
type Owned[S any] struct {
	Source S
	// Context ends with the reader's context, or when the reader loses a permission. Use it for all waits.
	Context context.Context
	// Check returns an error if the reader has lost a permission. Call it before every response,
	// including one that reports no change.
	Check func() error
	// Release frees the resources of Context.
	Release func()
}

// Own unwraps the source that the service opened, for a listener that needs more methods than Next.
func Own[S, M any](ctx context.Context, src Source[M]) Owned[S] {
	own := Owned[S]{Context: ctx, Check: func() error { return nil }, Release: func() {}}
	inner := Messages(nil)
	if t, ok := src.(typedSource[M]); ok {
		inner = t.Messages
	}
	if f, ok := inner.(*authorizedStream); ok {
		own.Context, own.Release = until(ctx, f.permissionCtx)
		own.Check = f.reauthorize
		inner = f.Messages
	}
	if m, ok := inner.(untypedSource[M]); ok {
		src = m.Source
	}
	own.Source = src.(S)
	return own
}
