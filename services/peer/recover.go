package peer

import (
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/state"
)

// This file supports offline recovery, which works on the data directory of a stopped node.

// IdentityFile is the name of the file in the data directory that identifies the node.
const IdentityFile = identity.FileName

// MembersIn returns the ID of the cluster to which a state belongs ("" for none), and the IDs of its members.
func MembersIn(r state.Reader) (clusterID string, ids []string, err error) {
	snap, err := table.Read(r)
	if err != nil {
		return "", nil, err
	}
	return snap.ClusterID, snap.Order, nil
}

// BeginNew creates the identity file of a node that recovery has made the first member of a new cluster.
func BeginNew(dataDir, nodeID string) error {
	id, err := identity.Open(dataDir, nodeID)
	if err != nil {
		return err
	}
	return id.Update(func(i *identity.Identity) { i.Phase = identity.Member })
}
