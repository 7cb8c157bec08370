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
	register: func(reg *state.Registry, _ byType) { numgen.Register(reg) },
	start: func(ctx context.Context, n *node) (running, error) {
		deps := numgen.Deps{
			Replica: n.replica, Events: n.hub, Clock: n.clock, Logger: n.log, Metrics: n.metrics, Auth: n.auth,
			Peers: n.cluster, UploadsBackups: n.cfg.Backup.URL != "",
		}
		s, err := numgen.New(deps, n.cfg.Numgen)
		if err != nil {
			return running{}, err
		}
		// Stop runs in the drain, because it needs the replica to return leases and unused IDs.
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Numgen) }, operations: s.Operations(),
			watchSubjects: s.Subjects(), attentionRules: s.Rules(), searchFinders: s.Finders(), forms: rest.Forms(s.MaxBatch),
			stepForms: rest.StepForms(), peerCalls: s.ServePeers, drain: s.Stop,
		}, s.Start(ctx)
	},
}
