package server

import (
	"context"
	"slices"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// lifetime tells the gates and listeners when the node stops serving. The cause of each context is the
// error for clients, whose code makes them try another node.
type lifetime struct {
	removed, stopping      context.Context // a removal ends both
	markRemoved, beginStop func()
}

func newLifetime(id string) lifetime {
	removed, remove := context.WithCancelCause(context.Background())
	stopping, stop := context.WithCancelCause(removed)
	return lifetime{
		removed: removed, stopping: stopping,
		markRemoved: func() {
			remove(errs.New(errs.ShuttingDown, "node %s was removed from the cluster; use another node", id))
		},
		beginStop: func() { stop(errs.New(errs.ShuttingDown, "node %s is stopping; use another node", id)) },
	}
}

// Lifetime returns the contexts for a gate.
func (l lifetime) Lifetime() (stopping, removed context.Context) { return l.stopping, l.removed }

// checkNotRemoved returns the error for the clients of a removed node.
func (l lifetime) checkNotRemoved() error { return context.Cause(l.removed) }

// isServedWhenRemoved reports whether an operation only describes this process, or confirms a removal.
func isServedWhenRemoved(o *operation.Operation) bool {
	return slices.Contains([]wire.Method{wire.MethodNode, wire.MethodServices, wire.MethodSettings, wire.MethodLog, wire.MethodMemberRemove}, o.Method)
}

// onRemoved stops the node's work as maintenance does. The cluster gives that work to other nodes.
func (n *node) onRemoved() {
	n.markRemoved()
	go maintenanceWiring{n}.changed(true)
}
