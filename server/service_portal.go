package server

import (
	"context"

	"nekoq/portal"
	"nekoq/services/state"
)

// portalService has no operations: its pages call those of the others.
var portalService = service{
	name: "portal", toggle: "portal", path: "/portal",
	register: func(*state.Registry, parts) {},
	start: func(_ context.Context, a *App) (running, error) {
		portal.Serve(a.http, a.cfg.Portal)
		return running{}, nil
	},
}
