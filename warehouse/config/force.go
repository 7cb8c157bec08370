package config

import (
	"context"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/internal/table"
)

// The option force overrides two checks: that of dependants before a change is proposed, and that of conflicts in the
// applier. The first finds the option in the request's context, and the second in the op.

// forceKey holds the option force of a request that accepts it.
type forceKey struct{}

func acceptsForce(ctx context.Context) bool { return ctx.Value(forceKey{}) != nil }

func isForced(ctx context.Context) bool {
	force, _ := ctx.Value(forceKey{}).(bool)
	return force
}

// withForce returns the context for a request that has the option force. A step of a transaction rejects it, because
// the check of dependants judges all steps together.
func withForce(ctx context.Context, force bool) (context.Context, error) {
	if !replica.IsStep(ctx) {
		return context.WithValue(ctx, forceKey{}, force), nil
	}
	if force {
		return nil, errs.Invalid("force", true, "no force in a transaction; change the item on its own")
	}
	return ctx, nil
}

// markForced tells the applier whether ops may undo other changes. Those of a manifest may, or one user's draft would
// block every later merge.
func markForced(ctx context.Context, v *state.View, ops []table.Op) {
	mayUndo := isForced(ctx) || replica.DraftOf(ctx) != nil
	for i := range ops {
		ops[i].Force = mayUndo && v.ClusterVersion() >= clusterversion.ConfigConflicts
	}
}
