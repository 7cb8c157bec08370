package operation

import (
	"cmp"
	"context"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// waiter is a request that can block on purpose, as for a lock or a message.
type waiter interface{ Waits() time.Duration }

// asksToWait reports whether a request may block.
func asksToWait(req any) bool {
	w, ok := req.(waiter)
	return ok && w.Waits() > 0
}

// AwaitsReply reports whether a request that blocks has already had its effect, so that a node that stops must not
// end it as it does a long poll.
func AwaitsReply(req any) bool {
	_, ok := req.(interface{ AwaitsReply() })
	return ok
}

// lifetime is an optional interface of Nodes. The cause of each context is the error for the caller.
type lifetime interface {
	Lifetime() (stopping, removed context.Context)
}

// until returns a context that also ends with end, and then has its cause.
func until(ctx, end context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	detach := context.AfterFunc(end, func() { cancel(context.Cause(end)) })
	return ctx, func() { detach(); cancel(nil) }
}

// withPermit gives an authorized request its auth.Permit, and returns the permissions that it declares.
// Those that its handler checks are added through Granted.
func (g *Gate) withPermit(ctx context.Context, op *Operation, req any) (context.Context, []auth.Demand) {
	p, demands := auth.FromContext(ctx), visibleDemands(ctx, op.needs(req))
	p.Granted = cmp.Or(p.Granted, &auth.Grants{})
	p.Permit = auth.NewPermit(auth.NewContext(ctx, p), g.policy, demands)
	return auth.NewContext(ctx, p), demands
}

// visibleDemands narrows the permissions of a filtered list to the names that it shows.
func visibleDemands(ctx context.Context, demands []auth.Demand) (visible []auth.Demand) {
	for _, d := range demands {
		sight := auth.SightOf(ctx, d.Resource.Service, d.Resource.Kind)
		if sight == nil {
			visible = append(visible, d)
			continue
		}
		for _, names := range sight.Names {
			d.Resource.Name, d.Resource.End = names.From, cmp.Or(names.To, "\xff")
			visible = append(visible, d)
		}
	}
	return visible
}

// whilePermitted runs a call that can wait. It cancels the wait when the caller loses a permission or its
// login, and withholds a result that came after that.
func (g *Gate) whilePermitted(ctx context.Context, op *Operation, req any, call func(context.Context) error) error {
	ctx, demands := g.withPermit(ctx, op, req)
	if w, ok := req.(waiter); ok && w.Waits() <= 0 {
		if err := call(ctx); err != nil || op.Effect >= Write {
			return err
		}
		return denialOf(ctx, ctx)
	}

	followed, stop := g.policy.Follow(ctx, demands)
	defer stop()
	err := call(followed)
	return cmp.Or(denialOf(ctx, followed), err)
}

// denialOf returns why the caller of a request may get nothing more, or nil. followed is from Policy.Follow.
func denialOf(request, followed context.Context) error {
	if followed.Err() != nil && request.Err() == nil {
		return errs.From(context.Cause(followed))
	}
	return auth.FromContext(request).Permit.Check()
}
