package server

import (
	"context"

	"nekoq/scheduling"
	"nekoq/server/system"
	"nekoq/services/auth"
	"nekoq/services/maintenance"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/state"
)

var maintenanceService = service{
	name: "maintenance", needs: []string{compSystem},
	register: func(reg *state.Registry, _ parts) { maintenance.Register(reg) },
	start: func(ctx context.Context, a *App) (running, error) {
		m := a.maintenance
		m.Attach(ctx, maintenance.Deps{Replica: a.replica, Events: a.hub, Cluster: a.system.Cluster, Rest: a.rest, Log: a.log})
		return running{operations: m.Operations(), rules: m.Rules(), drain: m.Stop}, nil
	},
}

// rest is told when this node takes no new work any more, and when it does again.
func (a *App) rest(on bool) {
	if s := Find[*scheduling.Service](a); s != nil {
		s.Rest(on)
	}
	if on { // clients of the native door go elsewhere by themselves
		a.native.server.Reconnect(func(auth.Principal) bool { return true })
	}
	select {
	case a.rested <- struct{}{}:
	default:
	}
}

// maintained is the membership with what is known of maintenance.
type maintained struct {
	system.Cluster
	maintenance *maintenance.Service
}

func (m maintained) Status(ctx context.Context) (peerapi.Cluster, error) {
	status, err := m.Cluster.Status(ctx)
	m.maintenance.Mark(ctx, &status)
	return status, err
}
