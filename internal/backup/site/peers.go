package site

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// methodStop is a call between nodes, without arguments or results, that runs confirmStopped.
const methodStop wire.Method = 0x0f98

const (
	stopTimeout = 10 * time.Second // of one call
	stopRetry   = 200 * time.Millisecond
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
		call, cancel := context.WithTimeout(ctx, stopTimeout)
		_, err := g.deps.Nodes.Call(call, node, methodStop, nil)
		cancel()

		switch {
		case err == nil, errs.Has(err, errs.NotFound): // it was removed
			return nil
		case errs.Has(err, errs.FailedPrecond), !sleep.On(ctx, g.deps.Clock, stopRetry):
			return errs.New(errs.Unavailable, "node %s has not stopped serving: %s; try again, or stop that node", node, errs.From(err).Message)
		}
	}
	g.deps.Log.Warn("a node is down and has not confirmed the handover; make sure that no client reaches it", "node", node)
	return nil
}

// ServePeers serves the calls of AwaitStopped.
func (g *Guard) ServePeers(mux *wire.Mux) {
	mux.Unary(methodStop, "site.stop", func(ctx context.Context, _, dst []byte) ([]byte, error) {
		return dst, g.confirmStopped(ctx)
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
