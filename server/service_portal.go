package server

import (
	"context"

	"nekoq/portal"
)

// portalService has no operations: its pages call those of the others.
var portalService = service{
	name: "portal", toggle: "portal", path: "/portal",
	start: func(_ context.Context, n *node) (running, error) {
		portal.Serve(n.http, n.cfg.Portal)
		return running{}, nil
	},
}
