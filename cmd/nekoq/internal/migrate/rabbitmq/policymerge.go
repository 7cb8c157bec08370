package rabbitmq

import (
	"context"
	"maps"
	"slices"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
)

// checkCrossings keeps the policies of one side from reaching queues of the other, unless the operator accepts that.
// Even one without limits can displace a policy with a dead-letter exchange.
func (s *source) checkCrossings(ctx context.Context, run *migrate.Run, snap *snapshot, p *plan) error {
	arriving := map[string][]api.Definition{}
	for _, d := range p.differences {
		arriving[vhost.Of(d.Name)] = append(arriving[vhost.Of(d.Name)], d.Definition)
	}

	crossed := false
	for _, host := range slices.Sorted(maps.Keys(snap.policies)) {
		if !s.merge && len(arriving[host]) == 0 {
			continue
		}
		diff, err := comparePolicies(ctx, run, host, snap.policies[host])
		if err != nil {
			return err
		}
		crossed = reportCrossings(run.Report, diff.foreign, arriving[host], "NekoQ", "RabbitMQ") || crossed

		if s.merge && len(diff.set) > 0 {
			resident, err := objectsIn(ctx, run, host)
			if err != nil {
				return err
			}
			resident = slices.DeleteFunc(resident, func(d api.Definition) bool { return p.owns(keyOf(d)) })
			crossed = reportCrossings(run.Report, diff.set, resident, "RabbitMQ", "NekoQ") || crossed
		}
	}

	if crossed && run.Mode != migrate.DryRun {
		return run.CheckRisks()
	}
	return nil
}

// reportCrossings names the first queue that each policy matches.
func reportCrossings(report *migrate.Report, policies []api.Policy, objects []api.Definition, from, to string) (found bool) {
	for _, p := range policies {
		i := slices.IndexFunc(objects, func(d api.Definition) bool {
			if d.Kind != api.QueueDefinition || p.ApplyTo == "exchanges" {
				return false
			}
			matches, err := rabbitpolicy.Match(p.Pattern, vhost.Local(d.Name))
			return matches || err != nil
		})
		if i >= 0 {
			found = true
			report.Risk(policyType, vhost.Join(p.VirtualHost, p.Name), "it is %s's, but also matches %s's queue %q, whose messages it may drop; "+
				"narrow its pattern, or choose another virtual host with --into", from, to, vhost.Local(objects[i].Name))
		}
	}
	return found
}
