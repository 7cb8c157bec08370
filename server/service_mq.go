package server

import (
	"context"

	"nekoq/configs"
	"nekoq/mq"
	"nekoq/mq/rest"
	"nekoq/services/state"
)

var mqService = service{
	name: "mq", toggle: "mq", needs: []string{compLease},
	register: func(reg *state.Registry, _ parts) { mq.Register(reg) },
	start: func(_ context.Context, a *App) (running, error) {
		s, err := mq.New(mq.Deps{Replica: a.replica, Events: a.hub, Leases: a.leases, Owners: a.owners(), Keys: a.keys, Outgoing: a.outgoing, Clock: a.clock, Logger: a.log, Metrics: a.onScrape, Peers: nodes{a}}, a.cfg.MQ)
		if err != nil {
			return running{}, err
		}
		s.SampleRates()
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.MQ) }, operations: s.Operations(), forms: rest.Forms(), drain: s.Drain,
			finders: s.Finders(), subjects: s.Subjects(), rules: s.Rules(), conditions: s.Conditions(), reseal: s.Reseal,
		}, nil
	},
	doors: []door{natsDoor, grpcDoor},
}
