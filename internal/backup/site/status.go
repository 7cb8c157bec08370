package site

import (
	"context"
	"time"

	"nekoq/services/console"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Resume ends the hold of a restored copy.
func (g *Guard) Resume(ctx context.Context, _ *operation.Empty) (*api.Resumed, error) {
	if _, err := replica.Read(ctx, g.deps.Replica, replica.Linearizable, (*state.View).Index); err != nil {
		return nil, err
	}
	switch m := g.refresh().Mode; {
	case IsActive(m):
		return &api.Resumed{}, nil
	case !IsServing(m):
		return nil, m.CheckWritable() // the client tries its other endpoints
	}

	cmd := state.SetSite(state.SiteHeld, state.SiteActive)
	if _, err := replica.Submit(ctx, g.deps.Replica, cmd.Kind, cmd.Payload); err != nil {
		return nil, err
	}
	g.refresh() // for the caller's next request
	return &api.Resumed{WasHeld: true}, nil
}

// Rules returns the console rules that report a cluster that is not active.
func (g *Guard) Rules() []console.Rule {
	return []console.Rule{
		g.rule(func(m state.SiteMode) bool { return m == state.SiteHeld }, console.Notice{
			Code: "cluster_held", Severity: console.Warn, Subject: "cluster", Link: console.Link("cluster", ""),
			Text:   "The cluster is a restored copy, and runs no jobs, webhooks, pipelines, rollouts, alerts or uploads",
			Remedy: "If this copy replaces the original cluster, stop that one, and then resume this one. For a drill, leave it held",
		}),
		g.rule(func(m state.SiteMode) bool { return !IsServing(m) }, console.Notice{
			Code: "cluster_handed_over", Severity: console.Bad, Subject: "cluster", Link: console.Link("cluster", ""),
			Text:   "The cluster has given way to its standby, and serves no clients",
			Remedy: "Use the new site, or undo the handover if the standby was not promoted",
		}),
	}
}

func (g *Guard) rule(applies func(state.SiteMode) bool, notice console.Notice) console.Rule {
	return console.Rule{Code: notice.Code, Judge: func(context.Context) []console.Notice {
		site := g.refresh()
		n := notice
		if !applies(site.Mode) {
			return nil
		}
		if site.Since != 0 {
			n.Since = time.Unix(0, site.Since).UTC().Truncate(time.Second)
		}
		return []console.Notice{n}
	}}
}
