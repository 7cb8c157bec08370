package server

import (
	"context"

	"nekoq/internal/backup/site"
	"nekoq/services/grpclistener"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// siteService holds a restored copy, and turns away the clients of a cluster that was handed over.
var siteService = service{
	name: "site",
	start: func(_ context.Context, n *node) (running, error) {
		return running{
			operations: []*operation.Operation{api.Resume.Do(n.site.Resume)}, attentionRules: n.site.Rules(), peerCalls: n.site.ServePeers,
		}, nil
	},
	late: func(n *node, _ stages) lifecycle.Component {
		return lifecycle.Component{
			Name: "site-mode", Needs: []string{compConsensus}, Ready: func(context.Context) error { return n.site.CheckServing() },
		}
	},
}

type siteWiring struct{ *node }

// guard starts to enforce the mode, and returns the replica that the services must use in place of r.
func (w siteWiring) guard(r replica.Replica) replica.Replica {
	w.site.Attach(site.Deps{
		Replica: r, Machine: w.machine, Events: w.hub, Nodes: w.cluster, Others: w.cluster.Others, Clock: w.clock, Log: w.log,
		ClusterID: w.cluster.id, DataDir: w.dir.Path,
		IsDown: func(node string) bool { return w.peers.Silence(node) > w.cfg.Cluster.Peer.DeadAfter },
	})
	w.site.OnChange(w.redirectClients)
	w.suspendGRPC(w.site.Mode())
	w.background.run(w.site.Run)
	return w.site.Replica()
}

// redirectClients ends the connections and streams of a cluster that stops serving, which would never see another change.
func (w siteWiring) redirectClients(from, to state.SiteMode) {
	w.suspendGRPC(to)
	if !site.IsServing(from) || site.IsServing(to) {
		return
	}
	w.http.EndWaits(to.CheckWritable())
	w.inbound.Door(compConsul).CloseConnections()
	for _, c := range systemWiring(w).connections() {
		c.Redirect(func(*api.Client) bool { return true })
	}
}

// suspendGRPC takes a cluster that does not serve out of the rotation of clients that know both sites.
func (w siteWiring) suspendGRPC(mode state.SiteMode) {
	for _, name := range []string{compEtcd, grpclistener.Name} {
		w.inbound.Door(name).SetSuspended(!site.IsServing(mode))
	}
}

// admitListener rejects new work on the listeners that have no gate.
func (n *node) admitListener() error {
	if err := n.checkServing(); err != nil {
		return err
	}
	return n.maintenance.AdmitListener()
}

// checkCurrent returns an error if this node no longer learns of changes, so that even its stale reads must end.
func (n *node) checkCurrent() error {
	if err := n.checkNotRemoved(); err != nil {
		return err
	}
	return n.checkServing()
}

// checkServing returns an error while the data is too old to serve, and after a handover.
func (n *node) checkServing() error {
	if err := n.machine.CheckFloor(); err != nil {
		return err
	}
	return n.site.CheckServing()
}
