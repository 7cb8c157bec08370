package table

import "nekoq/services/state"

// clearMembership detaches a restored state from its cluster. The old cluster's members may still be
// running, and must not connect to the new cluster.
func clearMembership(tx *state.Tx, _ *state.Restoration) error {
	for _, t := range []state.TableID{Cluster, Members, Removed, Security, Invitations} {
		var keys [][]byte
		tx.Scan(t, nil, nil, func(k, _ []byte) bool {
			keys = append(keys, k)
			return true
		})
		for _, k := range keys {
			tx.DeleteFound(t, k)
		}
	}
	return nil
}
