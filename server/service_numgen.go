package server

import (
	"context"

	"nekoq/configs"
	"nekoq/numgen"
	"nekoq/numgen/rest"
	"nekoq/services/state"
)

var numgenService = service{
	name: "numgen", toggle: "numgen",
	register: func(reg *state.Registry, _ parts) { numgen.Register(reg) },
	start: func(ctx context.Context, a *App) (running, error) {
		s, err := numgen.New(numgen.Deps{Replica: a.replica, Events: a.hub, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry}, a.cfg.Numgen)
		if err != nil {
			return running{}, err
		}
		// The drain gives leases and unused numbers back, which needs the consensus.
		return running{instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Numgen) }, operations: s.Operations(), subjects: s.Subjects(), rules: s.Rules(), finders: s.Finders(), forms: rest.Forms(a.cfg.Numgen.MaxBatch), stepForms: rest.StepForms(), drain: s.Stop}, s.Start(ctx)
	},
}
