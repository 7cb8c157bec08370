package server

import (
	"context"

	"nekoq/configs"
	"nekoq/internal/wake"
	"nekoq/services/audit"
	"nekoq/services/audit/rest"
	"nekoq/services/state"
	"nekoq/warehouse"
)

var auditService = service{
	name:     "audit",
	register: func(reg *state.Registry, _ byType) { audit.Register(reg) },
	start: func(_ context.Context, n *node) (running, error) {
		s := audit.New(audit.Deps{Replica: n.replica, Clock: n.clock, Logger: n.log, KeyRevisionAt: warehouse.KeyRevisionAt}, n.cfg.Audit)
		n.access.OnNoted(s.Note)

		// The loop ends in the drain, while the replica can still store the last records.
		loop := newBackground()
		loop.run(s.Run)
		return running{
			instance: s, operations: s.Operations(), forms: rest.Forms(), watchSubjects: s.Subjects(),
			reload: func(c *configs.Config) { s.SetConfig(c.Audit) },
			drain: func(ctx context.Context) error {
				loop.cancel()
				_ = wake.WaitGroup(ctx, &loop.wg)
				return nil
			},
		}, nil
	},
}
