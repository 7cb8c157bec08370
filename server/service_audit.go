package server

import (
	"context"

	"nekoq/configs"
	"nekoq/services/audit"
	"nekoq/services/audit/rest"
	"nekoq/services/state"
)

var auditService = service{
	name:     "audit",
	register: func(reg *state.Registry, _ parts) { audit.Register(reg) },
	start: func(_ context.Context, a *App) (running, error) {
		s := audit.New(audit.Deps{Replica: a.replica, Clock: a.clock, Logger: a.log}, a.cfg.Audit)
		a.access.OnNoted(s.Note)

		// It ends before the replica does, so that what was seen last is written.
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.Run(ctx)
		}()
		return running{
			instance: s, operations: s.Operations(), forms: rest.Forms(), subjects: s.Subjects(),
			reload: func(c *configs.Config) { s.SetConfig(c.Audit) },
			drain: func(ctx context.Context) error {
				cancel()
				select {
				case <-done:
				case <-ctx.Done():
				}
				return nil
			},
		}, nil
	},
}
