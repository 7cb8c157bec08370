package server

import (
	"context"

	"nekoq/portal"
)

// portalService has no operations: its pages call those of the others.
var portalService = service{
	name: "portal", toggle: "portal", paths: []string{"/portal", "/manual"},
	start: func(_ context.Context, n *node) (running, error) {
		portal.Serve(n.http, n.cfg.Portal)
		return running{}, nil
	},
}
