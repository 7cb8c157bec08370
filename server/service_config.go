package server

import (
	"context"

	"nekoq/configs"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	"nekoq/warehouse/config/rest"
)

var configService = service{
	name: "config", toggle: "warehouse", needs: []string{areasService.name},
	register: func(reg *state.Registry, shared parts) { config.Register(reg, find[*areas.Registered](shared)) },
	start: func(ctx context.Context, a *App) (running, error) {
		s, err := config.New(config.Deps{Replica: a.replica, Events: a.hub, Keys: a.keys, Auth: a.auth, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry}, a.cfg.Config)
		if err != nil {
			return running{}, err
		}
		// The drain withdraws the report of who listens here, which needs the consensus.
		return running{instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Config) }, operations: s.Operations(), subjects: s.Subjects(), finders: s.Finders(), forms: rest.Forms(), drain: s.Stop, reseal: s.Reseal}, s.Start(ctx)
	},
}
