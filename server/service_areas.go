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
	register: func(reg *state.Registry, shared byType) {
		registered := areas.Register(reg)
		registered.OnShape(access.AreasReshaped) // permission rules refer to areas
		shared.put(registered)
	},
	start: func(_ context.Context, n *node) (running, error) {
		s, err := areas.New(areas.Deps{Replica: n.replica, Events: n.hub, Auth: n.auth, Logger: n.log}, n.cfg.Areas)
		if err != nil {
			return running{}, err
		}
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Areas) }, operations: s.Operations(),
			watchSubjects: s.Subjects(), attentionRules: s.Rules(), searchFinders: s.Finders(),
		}, nil
	},
}
