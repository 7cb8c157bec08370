package server

import (
	"context"

	"nekoq/manifest"
	"nekoq/services/state"
)

// manifestService applies and exports the definitions of all other services, through their operations.
var manifestService = service{
	name:     "manifest",
	register: func(reg *state.Registry, _ byType) { manifest.Register(reg) },
	start: func(_ context.Context, n *node) (running, error) {
		s := manifest.New(manifest.Deps{
			Replica: n.replica, Gate: n.newGate(), Auth: n.auth, Owners: n.owners, Keys: n.keys, Clock: n.clock,
			Operations: n.catalog.operations,
		})
		return running{operations: s.Operations()}, nil
	},
}
