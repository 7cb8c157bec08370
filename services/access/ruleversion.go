package access

import (
	"context"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/replica"
)

// checkRuleVersion rejects rules that are too new for the cluster before they are proposed. The appliers would reject
// them too, but an older node with another error code, which it stores in the client's session.
func (st *store) checkRuleVersion(ctx context.Context, rules []policy.Rule) error {
	if accesstable.CheckQueueActions(rules, st.clusterVersion.Load()) == nil {
		return nil
	}

	// The version that this node remembers may be out of date.
	if upgraded, err := st.hasVersion(ctx, replica.Linearizable, clusterversion.QueueActions); upgraded || err != nil {
		return err
	}
	return accesstable.CheckQueueActions(rules, st.clusterVersion.Load())
}
