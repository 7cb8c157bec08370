package server

import (
	"context"

	"nekoq/configs"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	"nekoq/warehouse/config/rest"
)

var configService = service{
	name: "config", toggle: "warehouse", needs: []string{areasService.name},
	register: func(reg *state.Registry, shared byType) { config.Register(reg, mustGet[*areas.Registered](shared)) },
	start: func(ctx context.Context, n *node) (running, error) {
		s, err := config.New(config.Deps{
			Replica: n.replica, Events: n.hub, Keys: n.keys, Auth: n.auth, Clock: n.clock, Logger: n.log, Metrics: n.metrics,
		}, n.cfg.Config)
		if err != nil {
			return running{}, err
		}
		instance[*areas.Service](n).CheckChangesWith(s.Checker())

		// Stop runs in the drain, because it needs the replica to withdraw the report of this node's watchers.
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Config) }, operations: s.Operations(),
			watchSubjects: s.Subjects(), attentionRules: s.Rules(), searchFinders: s.Finders(), forms: rest.Forms(),
			drain: s.Stop, reseal: []reseal.Source{s.Reseal},
		}, s.Start(ctx)
	},
}
