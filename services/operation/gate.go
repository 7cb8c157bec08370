package operation

import (
	"context"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// Gate is the one way from a door to the functions: it checks the declared limits of a request,
// asks the authorizer, reads and makes the tokens of list pages, and sends requests to the node that
// they name.
type Gate struct {
	authz auth.Authorizer    // nil allows everything, and spares the names of the resources
	rules auth.Policy        // authz, if its rules can change; else nil
	authn auth.Authenticator // authz, if it is one; else nil
	pages Pages
	nodes Nodes // nil answers every request here
	admit admission
}

// admission is what Nodes may have too: it refuses what this node does not take now.
type admission interface{ Admit(o *Operation) error }

// NewGate makes the gate of a door. authz may be nil, which allows everything.
func NewGate(authz auth.Authorizer, pages Pages) *Gate {
	if _, all := authz.(auth.AllowAll); all {
		authz = nil
	}
	rules, _ := authz.(auth.Policy)
	authn, _ := authz.(auth.Authenticator)
	return &Gate{authz: authz, rules: rules, authn: authn, pages: pages}
}

// Allow asks for every demand of the request, a pointer to o.Request.
func (g *Gate) Allow(ctx context.Context, o *Operation, q any) error {
	if g.admit != nil {
		if err := g.admit.Admit(o); err != nil {
			return err
		}
	}
	if g.authz == nil || g.rules != nil && g.rules.IsOff() {
		return nil
	}
	return auth.Ask(ctx, g.authz, o.needs(q))
}

// judgements is how often a request is judged again because the rules changed on its way.
const judgements = 5

// verdict is what a request was allowed by.
type verdict struct {
	ctx     context.Context // with the guard of a write, and with what a list may show
	guarded bool
	version any  // of the rules, nil where they can't change
	part    bool // of a list: its caller may see a part of it
}

// judge asks for what a request needs, and notes by which rules it is allowed.
func (g *Gate) judge(ctx context.Context, o *Operation, q any) (v verdict, err error) {
	v.ctx = ctx
	if g.rules == nil {
		return v, g.Allow(ctx, o, q)
	}

	// The guard and the version come first: a change after them is seen.
	if o.Effect < Write {
		v.version = g.rules.Version()
	} else if guard := g.rules.Guard(); guard != nil {
		p := auth.FromContext(ctx)
		p.Guard = guard
		v.ctx, v.guarded = auth.NewContext(ctx, p), true
	}

	if o.Partial && !g.rules.IsOff() {
		if sights := g.see(ctx, o.needs(q)); sights != nil {
			v.ctx, v.part = auth.WithSight(v.ctx, sights), true
			return v, nil
		}
	}
	return v, g.Allow(ctx, o, q)
}

// see gives what of a list its caller may see; nil where it is nothing of a kind.
func (g *Gate) see(ctx context.Context, demands []auth.Demand) (sights []*auth.Sight) {
	p := auth.FromContext(ctx)
	for _, d := range demands {
		if g.authz.Allow(ctx, p, d.Action, d.Resource) == nil {
			continue
		}
		names := g.rules.See(p, d)
		if len(names) == 0 {
			return nil
		}
		sights = append(sights, &auth.Sight{Service: d.Resource.Service, Kind: d.Resource.Kind, Names: names})
	}
	return sights
}

// underRules has do carry a request out, and gives its result only if the rules that allowed it
// still stand: those of a write when its turn came in the log, those of a read when it was
// answered. What was read may be newer than this node's rules were at first. If they changed, the
// request is judged again. do gets the context to do it in, and whether a list shows a part.
func (g *Gate) underRules(ctx context.Context, o *Operation, q any, do func(ctx context.Context, part bool) error) error {
	if err := o.shape.Check(q); err != nil {
		return err
	}

	if g.waitsOnLogin(ctx, o) {
		return g.whileLoggedIn(ctx, o, q, func(ctx context.Context) error { return g.judgeAndDo(ctx, o, q, do) })
	}
	return g.judgeAndDo(ctx, o, q, do)
}

func (g *Gate) judgeAndDo(ctx context.Context, o *Operation, q any, do func(ctx context.Context, part bool) error) error {
	for try := 1; ; try++ {
		v, err := g.judge(ctx, o, q)
		if err != nil {
			return err
		}
		if o.Effect == Write {
			v.ctx = command.WithOnce(v.ctx)
		}
		err = do(v.ctx, v.part)

		switch {
		case v.guarded:
			if err == nil || try == judgements || !g.rules.Outdated(err) {
				return err
			}
		case v.version == nil || v.version == g.rules.Version():
			return err
		case !v.part:
			if refused := g.Allow(ctx, o, q); refused != nil {
				return refused
			}
			return err
		case try == judgements:
			return errs.New(errs.Unavailable, "users and roles changed repeatedly during the request; try again")
		}
	}
}

// Do carries out a request, a pointer to o.Request, and gives a pointer to o.Answer.
func (g *Gate) Do(ctx context.Context, o *Operation, q any) (a any, err error) {
	err = g.underRules(ctx, o, q, func(ctx context.Context, part bool) (err error) {
		if a, err = g.carryOut(ctx, o, q); err != nil {
			return err
		}
		if err := cover(ctx, o, a); err != nil {
			return err
		}
		g.note(ctx, o, q)
		if shown, ok := a.(parted); ok && part {
			shown.part().Filtered = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

// note has the audit keep who has called an operation that asks for it. The node that answered does.
func (g *Gate) note(ctx context.Context, o *Operation, q any) {
	if o.Noted == "" || g.authz == nil || g.elsewhere(o, q) != "" {
		return
	}
	service, what, _ := strings.Cut(o.Name, ".")
	d := auth.Demand{Resource: auth.Resource{Service: service, Kind: what}}
	if demands := o.needs(q); len(demands) > 0 {
		d = demands[0]
	}
	d.Action = auth.Action(o.Noted)
	auth.Note(g.authz, auth.FromContext(ctx), d, nil)
}

func (g *Gate) carryOut(ctx context.Context, o *Operation, q any) (any, error) {
	if o.Long {
		if begin, ok := ctx.Value(beginKey{}).(Begin); ok {
			if err := begin(o, o.needs(q)); err != nil {
				return nil, err
			}
		}
	}

	p, paged := q.(pager)
	if paged {
		if err := p.page().bound(g.pages); err != nil {
			return nil, err
		}
	}
	if node := g.elsewhere(o, q); node != "" {
		return g.callNode(ctx, node, o, q)
	}
	if !paged {
		return o.do(ctx, q)
	}

	scope, err := p.page().open(o, q)
	if err != nil {
		return nil, err
	}
	a, err := o.do(ctx, q)
	if err != nil {
		return nil, err
	}
	if n, ok := a.(nexter); ok {
		n.next().seal(scope)
	}
	return a, nil
}

// Open begins a stream.
func (g *Gate) Open(ctx context.Context, o *Operation, q any) (Messages, error) {
	if err := o.shape.Check(q); err != nil {
		return nil, err
	}

	var version any // before the first look, so that a change after it is seen
	if g.rules != nil {
		version = g.rules.Version()
	}
	if err := g.Allow(ctx, o, q); err != nil {
		return nil, err
	}

	open := o.open
	if node := g.elsewhere(o, q); node != "" {
		open = func(ctx context.Context, q any) (Messages, error) { return g.openNode(ctx, node, o, q) }
	}
	if g.rules == nil {
		return open(ctx, q)
	}
	g.note(ctx, o, q)

	// Who may read now may not for ever.
	f := &followed{gate: g, opened: ctx, version: version, demands: o.needs(q)}
	f.allowed, f.stop = g.rules.Follow(ctx, f.demands)
	m, err := open(ctx, q)
	if err != nil {
		f.stop()
		return nil, err
	}
	f.Messages = m

	if s, ok := m.(demanding); ok && len(s.Demands()) > 0 {
		f.stop()
		f.demands = slices.Concat(f.demands, s.Demands())
		f.allowed, f.stop = g.rules.Follow(ctx, f.demands)
	}
	return f, nil
}

// followed is a stream that ends when its reader may not read it any more.
type followed struct {
	Messages
	gate    *Gate
	opened  context.Context // of whom it is
	demands []auth.Demand
	version any             // of the rules by which it was judged last
	allowed context.Context // ends with the reader's rights, half a second later at most
	stop    func()

	// The reader's context, mostly the same for all messages, and one that ends with either.
	reader, both context.Context
	cancel       context.CancelCauseFunc
	forget       func() bool // that both ends with allowed
}

func (f *followed) Next(ctx context.Context) (any, error) {
	if ctx != f.reader {
		f.release()
		f.reader = ctx
		f.both, f.cancel = context.WithCancelCause(ctx)
		cancel := f.cancel
		f.forget = context.AfterFunc(f.allowed, func() { cancel(context.Cause(f.allowed)) })
	}

	// What came in the same moment as the loss of the rights is not for the reader any more, nor is
	// an answer that nothing came.
	m, err := f.Messages.Next(f.both)
	if refused := f.check(); refused != nil {
		return nil, refused
	}
	return m, err
}

// check refuses who may not read any more. It costs a comparison unless the rules changed.
func (f *followed) check() error {
	if f.allowed.Err() != nil && f.opened.Err() == nil {
		return errs.From(context.Cause(f.allowed))
	}
	version := f.gate.rules.Version()
	if version == f.version {
		return nil
	}
	if !f.gate.rules.IsOff() {
		if err := auth.Ask(f.opened, f.gate.authz, f.demands); err != nil {
			return err
		}
	}
	f.version = version
	return nil
}

func (f *followed) release() {
	if f.cancel != nil {
		f.forget()
		f.cancel(nil)
	}
}

func (f *followed) Close() {
	f.Messages.Close()
	f.release()
	f.stop()
}

// Typed gives the function behind the gate as the declaration types it, for a door that
// has a form of its own for an operation.
func Typed[Q, A any](g *Gate, c *Call[Q, A], o *Operation) func(ctx context.Context, q *Q) (*A, error) {
	if o.Name != c.Name {
		panic("operation " + o.Name + " is not " + c.Name)
	}
	return func(ctx context.Context, q *Q) (*A, error) {
		a, err := g.Do(ctx, o, q)
		if err != nil {
			return nil, err
		}
		return a.(*A), nil
	}
}

// TypedStream is Typed for streams.
func TypedStream[Q, M any](g *Gate, s *Stream[Q, M], o *Operation) func(ctx context.Context, q *Q) (Source[M], error) {
	if o.Name != s.Name {
		panic("operation " + o.Name + " is not " + s.Name)
	}
	return func(ctx context.Context, q *Q) (Source[M], error) {
		m, err := g.Open(ctx, o, q)
		if err != nil {
			return nil, err
		}
		return typed[M]{m}, nil
	}
}

// typed gives the messages of a stream as its declaration has them.
type typed[M any] struct{ Messages }

func (t typed[M]) Next(ctx context.Context) (*M, error) {
	m, err := t.Messages.Next(ctx)
	if err != nil {
		return nil, err
	}
	return m.(*M), nil
}

// Present implements what a Source of states may have.
func (t typed[M]) Present() *M {
	m, _ := t.Messages.Present().(*M)
	return m
}

// Owned is a source that a form reads by itself.
type Owned[S any] struct {
	Source S
	// Context is the reader's, and ends too when the reader may not read any more: waits go under it.
	Context context.Context
	// Check refuses who may not read any more. It comes before each answer, also before one that
	// nothing has changed.
	Check func() error
	// Release lets go of what Context holds.
	Release func()
}

// Own gives the source that the service itself opened, for a form that needs more of it than Next.
func Own[S, M any](ctx context.Context, src Source[M]) Owned[S] {
	own := Owned[S]{Context: ctx, Check: func() error { return nil }, Release: func() {}}
	opened := Messages(nil)
	if t, ok := src.(typed[M]); ok {
		opened = t.Messages
	}
	if f, ok := opened.(*followed); ok {
		bounded, cancel := context.WithCancelCause(ctx)
		forget := context.AfterFunc(f.allowed, func() { cancel(context.Cause(f.allowed)) })
		own.Context, own.Release, own.Check = bounded, func() { forget(); cancel(nil) }, f.check
		opened = f.Messages
	}
	if m, ok := opened.(messages[M]); ok {
		src = m.Source
	}
	own.Source = src.(S)
	return own
}
