package server

import (
	"context"

	"nekoq/server/system"
	"nekoq/services/auth"
	"nekoq/services/lifecycle"
	"nekoq/services/maintenance"
	"nekoq/services/state"
)

const compMaintenance = "maintenance"

var maintenanceService = service{
	name: compMaintenance, needs: []string{compSystem},
	register: func(reg *state.Registry, _ byType) { maintenance.Register(reg) },
	start: func(ctx context.Context, n *node) (running, error) {
		m := n.maintenance
		deps := maintenance.Deps{
			Replica: n.replica, Events: n.hub, Cluster: n.system.Cluster, Rest: maintenanceWiring{n}.changed, Log: n.log,
			CheckData: system.StreamSource(streamHealth{n}.list).CheckMaintenance,
		}
		if n.isCluster() {
			deps.SuccessorRank = n.peers.SuccessorRank
		}
		m.Attach(ctx, deps)
		return running{operations: m.Operations(), attentionRules: m.Rules(), drain: m.Stop}, nil
	},
	// This component watches the maintenance state, and fails readiness while the node is in maintenance.
	late: func(n *node, _ stages) lifecycle.Component {
		return lifecycle.Component{
			Name: "admission", Needs: []string{compMaintenance, compConsensus}, Start: n.maintenance.Start, Ready: n.maintenance.Ready,
		}
	},
}

type maintenanceWiring struct{ *node }

// changed is called when this node enters or leaves maintenance.
func (w maintenanceWiring) changed(on bool) {
	for _, s := range w.catalog.all() {
		if s.onMaintenance != nil {
			s.onMaintenance(on)
		}
	}
	if on { // the clients choose another node when they reconnect
		w.clientPort.Reconnect(func(auth.Principal) bool { return true })
	}
}
