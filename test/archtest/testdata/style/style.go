// Package style has a violation on each line with a comment, and accepted code on the others.
package style

import (
	"cmp"
	"os"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/services/state"
)

func firstErrors(err, closeErr error, name string) {
	_ = cmp.Or(err, os.Remove(name))             // eager call, also by its name
	_ = cmp.Or[error](closeErr, os.Remove(name)) // eager call, also by its name
	_ = cmp.Or(os.Chdir(name), os.Remove(name))  // eager call
	_ = cmp.Or(err, closeErr)
	_ = cmp.Or(os.Remove(name), err)
	_ = cmp.Or(name, os.TempDir())
}

func versions(tx *state.Tx, registry *state.Registry, codec *record.Codec, needed uint32) {
	const since = 3
	_ = tx.ClusterVersion() >= 2              // bare version
	_ = since > tx.ClusterVersion()           // bare version
	_ = tx.AtLeastVersion(since)              // bare version
	_ = codec.Since(4, true)                  // bare version
	_ = state.ErrVersionTooOld("hosts", 2, 1) // bare version
	registry.OnUpgrade(4, nil)                // bare version
	registry.Handle(7, "new", 4, nil)         // bare version
	registry.Handle(7, "old", 1, nil)
	_ = tx.AtLeastVersion(clusterversion.Hosts)
	_ = tx.ClusterVersion() < needed
}

func floor(tx *state.Tx, view *state.View) {
	_ = view.ClusterVersion() >= clusterversion.Hosts            // settled version
	_ = state.ErrVersionTooOld("hosts", clusterversion.Hosts, 1) // settled version
	_ = view.ClusterVersion() >= clusterversion.Latest
	_ = tx.AtLeastVersion(clusterversion.Hosts)
}
