package server

import (
	"context"

	"nekoq/mq/broker"
	"nekoq/server/system"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// streamChecks serves the checks of /readyz with which an orchestrator waits for copies of streams.
type streamChecks struct {
	*node
	copies *system.Copies
}

func newStreamChecks(n *node) streamChecks {
	// The node's parts do not exist yet, so the functions look them up.
	return streamChecks{n, &system.Copies{
		NodeID:  n.cfg.Node.ID,
		Streams: streamHealth{n}.list,
		Status:  func(ctx context.Context) (api.Cluster, error) { return withModes{n.peers, n}.Status(ctx) },
		Clock:   n.clock,
		Go:      func(fn func(context.Context)) { n.background.run(fn) },
	}}
}

func (c streamChecks) check(ctx context.Context, name string) error {
	hasCopies := c.isCluster() && instance[*broker.Door](c.node) != nil
	switch name {
	case "streams":
		if err := c.graph.Ready(ctx); err != nil || !hasCopies {
			return err
		}
		return c.copies.Ready(ctx)
	case "stop":
		if !hasCopies {
			return nil
		}
		return c.copies.CheckStop(ctx)
	}
	return errs.Invalid("Nekoq-Check", name, "streams or stop")
}
