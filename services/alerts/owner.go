package alerts

import (
	"context"
	"maps"
	"slices"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/engine"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/audit"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// receiverOf describes a stored receiver to the engine. If it has an owner, the service that supplies
// its condition must be enabled, because only that service knows which permissions the owner needs.
func (s *Service) receiverOf(row *table.Receiver) (*engine.Receiver, error) {
	r := &engine.Receiver{Owner: row.Owner, Decrypt: func() (notify.Destination, error) { return s.decryptDestination(row) }}
	if row.Owner.IsZero() {
		return r, nil
	}

	rule := ruleOf(&row.Watched)
	condition, err := s.condition(rule.On)
	if err != nil {
		return nil, err
	}
	r.Needs = slices.Concat(api.SetRule.Needs(rule), condition.Needs(rule), publishDemands(row.Topic))
	return r, nil
}

// checkOwner returns an error unless the owner of a receiver could set its rule now.
func (s *Service) checkOwner(row *table.Receiver) error {
	r, err := s.receiverOf(row)
	if err != nil {
		return err
	}
	return s.engine.CheckOwner(r)
}

// blockedNotices reports the rules that their owners may no longer run. Reading fails only while the node stops.
func (s *Service) blockedNotices(ctx context.Context) (notices []console.Notice) {
	_ = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error {
		receivers, err := table.ListReceivers(view)
		for _, r := range receivers {
			if err := s.checkOwner(&r); errs.Has(err, errs.Forbidden) && !isRetired(view, &r) {
				notices = append(notices, owner.Notice("alert "+r.Rule, ruleLink(r.Rule), err).About(api.RuleResource(r.Rule)))
			}
		}
		return err
	})
	return notices
}

// isRetired reports whether the rule of a receiver was deleted or has another destination now.
func isRetired(view *state.View, r *table.Receiver) bool {
	rule, _, err := table.GetRule(view, r.Rule)
	return err != nil || rule.Receiver != r.ID
}

// adoptRules gives each rule from before clusterversion.Owners to the user whom the audit log names as its author.
func (s *Service) adoptRules(ctx context.Context) error {
	var rules, actors map[uint64]string // by revision
	err := replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) (err error) {
		if rules, err = findUnadopted(view); err == nil && len(rules) > 0 {
			actors, err = audit.Actors(view, "alert", slices.Collect(maps.Keys(rules)))
		}
		return err
	})
	if err != nil {
		return err
	}

	for revision, name := range rules {
		adopt := table.Adopt{Rule: name, Owner: owner.Owner{}.OrActor(actors[revision])}
		if _, err := replica.Submit(ctx, s.deps.Replica, table.KindAdopt, record.Encode(&adopt)); err != nil {
			return err
		}
	}
	return nil
}

// findUnadopted returns the names of the rules whose owner can and must be recorded, by their revision.
func findUnadopted(view *state.View) (map[uint64]string, error) {
	rules, err := table.ListRules(view)
	if err != nil {
		return nil, err
	}

	names := map[uint64]string{}
	for _, rule := range rules {
		receiver, err := table.FindReceiver(view, rule.Receiver)
		if err != nil {
			return nil, err
		}
		if !receiver.IsOwnerRecorded() {
			names[rule.Revision] = rule.Name
		}
	}
	return names, nil
}
