package site

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// The calls between nodes. They have no arguments.
const (
	// methodStop runs confirmStopped, and has no result.
	methodStop wire.Method = 0x0f98
	// methodPromotion returns PromotionSeenAt in Unix nanoseconds, or nothing for the zero time.
	methodPromotion wire.Method = 0x0f99
)

const (
	callTimeout = 10 * time.Second
	callRetry   = 200 * time.Millisecond
)

// AwaitStopped returns once no member confirms writes outside the log, except for members that are down.
// The replicated mode must already reject writes.
func (g *Guard) AwaitStopped(ctx context.Context) error {
	if err := g.confirmStopped(ctx); err != nil {
		return err
	}
	for _, node := range g.deps.Others() {
		if err := g.awaitNode(ctx, node); err != nil {
			return err
		}
	}
	return nil
}

func (g *Guard) awaitNode(ctx context.Context, node string) error {
	for !g.deps.IsDown(node) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		_, err := g.deps.Nodes.Call(call, node, methodStop, nil)
		cancel()

		switch {
		case err == nil, errs.Has(err, errs.NotFound): // it was removed
			return nil
		case errs.Has(err, errs.FailedPrecond), !sleep.On(ctx, g.deps.Clock, callRetry):
			return errs.New(errs.Unavailable, "node %s has not stopped serving: %s; try again, or stop that node", node, errs.From(err).Message)
		}
	}
	g.deps.Log.Warn("a node is down and has not confirmed the handover; make sure that no client reaches it", "node", node)
	return nil
}

// FirstPromotionSeen returns the earliest PromotionSeenAt of the members that are not down, or the zero time.
func (g *Guard) FirstPromotionSeen(ctx context.Context) (time.Time, error) {
	first := g.PromotionSeenAt()
	for _, node := range g.deps.Others() {
		seenAt, err := g.promotionSeenBy(ctx, node)
		if err != nil {
			return time.Time{}, err
		}

		isEarlier := !seenAt.IsZero() && seenAt.Before(first)
		if first.IsZero() || isEarlier {
			first = seenAt
		}
	}
	return first, nil
}

// promotionSeenBy asks a node until it responds or counts as down.
func (g *Guard) promotionSeenBy(ctx context.Context, node string) (time.Time, error) {
	for !g.deps.IsDown(node) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		response, err := g.deps.Nodes.Call(call, node, methodPromotion, nil)
		cancel()

		switch {
		case err == nil && len(response) > 0:
			var nanos uint64
			err := record.DecodeUints("the time of a promotion", response, &nanos)
			return time.Unix(0, int64(nanos)), err
		case err == nil, errs.Has(err, errs.NotFound): // a removed node is not found
			return time.Time{}, nil
		case !sleep.On(ctx, g.deps.Clock, callRetry):
			return time.Time{}, errs.New(errs.Unavailable,
				"node %s does not say whether it has seen a promotion: %s; try again, or stop that node", node, errs.From(err).Message)
		}
	}
	g.deps.Log.Warn("a node is down and cannot say whether it has seen a promotion", "node", node)
	return time.Time{}, nil
}

// ServePeers serves the calls of AwaitStopped and FirstPromotionSeen.
func (g *Guard) ServePeers(mux *wire.Mux) {
	mux.Unary(methodStop, "site.stop", func(ctx context.Context, _, dst []byte) ([]byte, error) {
		return dst, g.confirmStopped(ctx)
	})
	mux.Unary(methodPromotion, "site.promotion", func(_ context.Context, _, dst []byte) ([]byte, error) {
		if seenAt := g.PromotionSeenAt(); !seenAt.IsZero() {
			dst = record.AppendUints(dst, uint64(seenAt.UnixNano()))
		}
		return dst, nil
	})
}

// confirmStopped catches up with the leader, and returns nil if this node has stopped serving durably.
func (g *Guard) confirmStopped(ctx context.Context) error {
	if _, err := replica.Read(ctx, g.deps.Replica, replica.Linearizable, (*state.View).Index); err != nil {
		return err
	}
	if m := g.refresh().Mode; IsServing(m) {
		return errs.New(errs.FailedPrecond, "the cluster's mode is %s, so no handover is in progress", m)
	}
	return g.deps.Machine.Flush(ctx)
}
