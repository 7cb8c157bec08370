package server

import (
	"context"
	"time"

	"nekoq/configs"
	"nekoq/naming"
	"nekoq/naming/rest"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

var namingService = service{
	name: "naming", toggle: "naming",
	// Draining saves the instances, which may fill half of the memory.
	drainTimeout: 2 * time.Minute,

	register: func(reg *state.Registry, _ parts) { naming.Register(reg) },
	ready:    func(ctx context.Context, a *App) error { return Find[*naming.Service](a).Ready(ctx) },
	start: func(ctx context.Context, a *App) (running, error) {
		deps := naming.Deps{
			NodeID: a.cfg.Node.ID, Replica: a.replica, Events: a.hub, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry, Folder: a.dataDir, Disk: a.disk,
			Levels: func(area string) []string { return areas.Present(a.replica).Levels(area) }, AreaTopic: areas.Topic, Outgoing: a.outgoing, Auth: a.auth,
			Hosts: hostsForDiscovery{a},
		}
		if a.peers != nil {
			deps.Peers, deps.PeerCalls = a.peers, a.peers.Mux()
		}
		s, err := naming.New(deps, a.cfg.Naming)
		if err != nil {
			return running{}, err
		}
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Naming) }, operations: s.Operations(), forms: rest.Forms(), drain: s.Drain,
			finders: s.Finders(), subjects: s.Subjects(), rules: s.Rules(),
		}, s.Start(ctx)
	},
	doors: []door{dnsDoor, consulDoor, pushDoor},
}
