package pipelines

import (
	"context"

	"nekoq/internal/share"
	"nekoq/pipelines/internal/table"
	"nekoq/services/console"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// limitRules warn of the limits that the owners of pipelines share.
func limitRules(s *Service) []console.Rule {
	const page = "/portal/pipelines"
	return []console.Rule{
		console.SharedLimit{
			Name: "limit of pipelines", Items: "pipelines", Link: page,
			Remedy: "Delete the pipelines that are not needed",
			Usage:  func(ctx context.Context) share.Usage { return pipelineUsage(ctx, s.deps.Replica) },
		}.Rule(),
		console.SharedLimit{
			Name: "capacity of a runtime", Items: "tasks of the fullest runtime", Link: page,
			Remedy: "Start another runtime, or lower parallel in the largest pipelines",
			Usage:  usageOnLeader(s, func(l *coordinator) share.Usage { return l.fullest }),
		}.Rule(),
		console.SharedLimit{
			Name: "limit of pipeline probes", Items: "checks, trials and verifications of pipelines", Link: page,
			Remedy: "End the commands that wait, or start the runtime that they wait for",
			Usage:  usageOnLeader(s, (*coordinator).probeUsage),
		}.Rule(),
	}
}

func pipelineUsage(ctx context.Context, from replica.Viewer) (usage share.Usage) {
	_ = replica.WithView(ctx, from, replica.Stale, func(view *state.View) (err error) {
		usage, err = table.Usage(view)
		return err
	})
	return usage
}

// usageOnLeader calls measure with the coordinator locked. Other nodes than the leader report nothing.
func usageOnLeader(s *Service, measure func(*coordinator) share.Usage) func(context.Context) share.Usage {
	return func(context.Context) share.Usage {
		l := s.leader.Load()
		if l == nil {
			return share.Usage{}
		}

		l.mu.Lock()
		defer l.mu.Unlock()
		return measure(l)
	}
}
