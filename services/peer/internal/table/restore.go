package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/state"
)

// clearMembership detaches a restored state from its cluster. The old cluster's members may still be
// running, and must not connect to the new cluster.
func clearMembership(tx *state.Tx, _ *state.Restoration) error {
	for _, t := range []state.TableID{Cluster, Members, Removed, Security, Invitations} {
		statetable.DeleteRange(tx, t, nil, nil)
	}
	return nil
}
