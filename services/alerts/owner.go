package alerts

import (
	"context"
	"slices"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// checkOwner returns an error unless the owner of a receiver could set its rule now.
func (s *Service) checkOwner(r *table.Receiver) error {
	if r.Owner.IsZero() {
		return nil
	}
	rule := ruleOf(&r.Watched)
	condition, err := s.condition(rule.On)
	if err != nil {
		return err
	}
	return s.deps.Owners.Check(r.Owner, slices.Concat(api.SetRule.Needs(rule), condition.Needs(rule), publishDemands(r.Topic))...)
}

// blockedNotices reports the rules that their owners may no longer run. Reading fails only while the node stops.
func (s *Service) blockedNotices(ctx context.Context) (notices []console.Notice) {
	_ = s.read(ctx, replica.Stale, func(view *state.View) error {
		receivers, err := table.ListReceivers(view)
		for _, r := range receivers {
			if err := s.checkOwner(&r); errs.Has(err, errs.Forbidden) && !isRetired(view, &r) {
				notices = append(notices, owner.Notice("alert "+r.Rule, page, err))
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
