package server

import (
	"context"

	"nekoq/configs"
	"nekoq/services/access"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

var areasService = service{
	name: "areas", toggle: "warehouse",
	register: func(reg *state.Registry, shared parts) {
		registered := areas.Register(reg)
		registered.OnShape(access.AreasReshaped) // rules name areas
		shared.provide(registered)
	},
	start: func(_ context.Context, a *App) (running, error) {
		s, err := areas.New(areas.Deps{Replica: a.replica, Events: a.hub, Auth: a.auth, Logger: a.log}, a.cfg.Areas)
		if err != nil {
			return running{}, err
		}
		return running{instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Areas) }, operations: s.Operations(), subjects: s.Subjects(), finders: s.Finders()}, nil
	},
}
