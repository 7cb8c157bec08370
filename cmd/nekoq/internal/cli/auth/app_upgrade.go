package auth

import (
	"context"
	"fmt"
	"slices"

	"nekoq/client"
	"nekoq/internal/clusterversion"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/errs"
)

// needsNewerCluster reports whether the cluster has rejected the role because it does not know publish and consume yet.
// A node of an older release takes such a rule for a syntax error.
func (p *appPlan) needsNewerCluster(err error) bool {
	if err == nil {
		return false
	}

	rules, _ := policy.ParseAll("rules", p.Rules) // appNeeds.rules has made or validated them
	first := slices.IndexFunc(rules, func(r policy.Rule) bool { return r.NamesQueueAction })
	if first < 0 {
		return false
	}
	isAboutRule := func(d errs.Detail) bool { return d.Field == fmt.Sprintf("rules[%d]", first) }
	return errs.Has(err, errs.VersionTooOld) || slices.ContainsFunc(errs.From(err).Details, isAboutRule)
}

// applyToOlderCluster plans again, and keeps write where the old role has it, so that a script that repeats the
// command still works during an upgrade. It never grants write on another queue.
func (a *app) applyToOlderCluster(ctx context.Context, c *client.Client, p *appPlan, n appNeeds, old *api.Role) error {
	if old != nil {
		moveNames(&n.enqueue, &n.enqueueWithWrite, namesIn(old.Rules, "allow write queue/", ""))
		moveNames(&n.consume, &n.consumeWithWrite, namesIn(old.Rules, "allow read,write queue/", ""))
	}
	if err := p.planRole(n, old); err != nil {
		return err
	}

	err := p.apply(ctx, c)
	if p.needsNewerCluster(err) {
		return errs.New(errs.VersionTooOld, "--enqueue and --consume grant the actions publish and consume, which need cluster version %d; "+
			"finish the upgrade, or allow purging too with --rule 'allow write queue/NAME' (read,write for a consumer); nothing was changed",
			clusterversion.QueueActions)
	}
	if err == nil {
		a.Notef("the role keeps write on its queues; run this command again when the cluster has version %d", clusterversion.QueueActions)
	}
	return err
}

// moveNames moves those of the names that one list has to another.
func moveNames(from, to *[]string, names []string) {
	rest := without(*from, names)
	*to = slices.Concat(*to, without(*from, rest))
	*from = rest
}
