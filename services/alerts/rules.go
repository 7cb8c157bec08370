package alerts

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/url"
	"time"

	"nekoq/internal/latency"
	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// SetRule creates or changes a rule.
func (s *Service) SetRule(ctx context.Context, request *api.Rule) (*api.Rule, error) {
	r := *request
	if err := normalize(&r); err != nil {
		return nil, err
	}
	condition, err := s.condition(r.On)
	if err != nil {
		return nil, err
	}
	if err := auth.Require(ctx, s.deps.Auth, append(condition.Needs(&r), publishDemands(r.Topic)...)); err != nil {
		return nil, err
	}
	if err := s.checkReachable(ctx, &r); err != nil {
		return nil, err
	}

	set := table.SetRule{Definition: table.Definition{
		Name: r.Name, On: r.On, Target: r.Target, Operation: r.Operation, Above: r.Above,
		Window: time.Duration(r.Window), For: time.Duration(r.For),
	}}
	if set.Owner, err = s.deps.Owners.Caller(ctx); err != nil {
		return nil, err
	}
	if set.Destination, err = s.sealDestination(ctx, &r); err != nil {
		return nil, err
	}
	to := replica.Conditional(s.deps.Replica, r.New, r.IfRevision, state.RowByName(table.Rules, "alert rule", r.Name))
	if _, err := replica.Submit(ctx, to, table.KindSetRule, record.Encode(&set)); err != nil {
		return nil, err
	}
	return s.describeRule(&set.Definition, &table.Receiver{Destination: set.Destination, Owner: set.Owner, Watched: set.Definition}), nil
}

func publishDemands(topic string) []auth.Demand {
	if topic == "" {
		return nil
	}
	return []auth.Demand{{Action: auth.Write, Resource: auth.Resource{Service: "mq", Kind: "topic", Name: topic}}}
}

// checkReachable rejects a missing topic, and an address that the settings block.
func (s *Service) checkReachable(ctx context.Context, r *api.Rule) error {
	if r.Topic != "" {
		return s.deps.Topics.Check(ctx, r.Topic)
	}
	if r.Email != "" {
		_, err := s.deps.Email.Recipients("email", r.Email)
		return err
	}

	to, err := url.Parse(r.URL)
	if err != nil {
		return outgoing.RedactError(err)
	}
	return s.deps.Outgoing.CheckURL(to)
}

// GetRule returns a rule.
func (s *Service) GetRule(ctx context.Context, r *api.Ref) (*api.Rule, error) {
	rule, receiver, err := s.getRule(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	return s.describeRule(&rule.Definition, receiver), nil
}

func (s *Service) getRule(ctx context.Context, name string) (rule *table.Rule, receiver *table.Receiver, err error) {
	if err := checkName(name); err != nil {
		return nil, nil, err
	}
	err = replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) error {
		rule, receiver, err = table.GetRule(view, name)
		return err
	})
	return rule, receiver, err
}

// ListRules returns the rules that the caller may read.
func (s *Service) ListRules(ctx context.Context, _ *operation.Empty) (*api.RuleList, error) {
	list, visible := &api.RuleList{Rules: []api.Rule{}}, auth.SightOf(ctx, "alerts", "alert")
	return list, replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) error {
		rules, err := table.ListRules(view)
		if err != nil {
			return err
		}
		for i := range rules {
			receiver, err := table.FindReceiver(view, rules[i].Receiver)
			if err != nil {
				return err
			}
			if visible.Shows(rules[i].Name) {
				list.Rules = append(list.Rules, *s.describeRule(&rules[i].Definition, receiver))
				list.Rules[len(list.Rules)-1].Revision = rules[i].Revision
			}
		}
		return nil
	})
}

// ruleOf returns a rule without its destination.
func ruleOf(d *table.Definition) *api.Rule {
	return &api.Rule{
		Ref: api.Ref{Name: d.Name}, On: d.On, Target: d.Target, Operation: d.Operation, Above: d.Above,
		Window: operation.Duration(d.Window), For: operation.Duration(d.For),
	}
}

// describeRule returns a rule with its secrets hidden.
func (s *Service) describeRule(d *table.Definition, to *table.Receiver) *api.Rule {
	r := ruleOf(d)
	r.Owner, r.Blocked = to.Owner.User, owner.Reason(s.checkOwner(to))
	r.Email, r.Repeat = to.Email, operation.Duration(to.Repeat)
	r.Topic, r.URL = to.Topic, outgoing.Hidden // A URL that cannot be decrypted stays hidden entirely.
	if plain, err := s.deps.Keys.OpenText(urlPurpose(d.Name), to.URL); err == nil {
		r.URL = outgoing.RedactURL(plain)
	}
	if to.Secret != "" {
		r.Secret = outgoing.Hidden
	}
	return r
}

// DeleteRule deletes a rule and resolves its alerts.
func (s *Service) DeleteRule(ctx context.Context, r *api.Ref) (*operation.Empty, error) {
	if err := checkName(r.Name); err != nil {
		return nil, err
	}
	_, err := replica.Submit(ctx, s.deps.Replica, table.KindDeleteRule, record.Encode(&table.DeleteRule{Name: r.Name}))
	return &operation.Empty{}, err
}

// TestRule sends a test notification from this node, in one attempt.
func (s *Service) TestRule(ctx context.Context, r *api.Ref) (*operation.Empty, error) {
	rule, row, err := s.getRule(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	if err := auth.Require(ctx, s.deps.Auth, publishDemands(row.Topic)); err != nil {
		return nil, err
	}

	receiver, err := s.receiverOf(row)
	if err != nil {
		return nil, err
	}
	to, err := s.engine.Open(receiver)
	if err != nil {
		return nil, err
	}

	alert := api.Alert{
		ID: rand.Text(), State: api.Test, Rule: rule.Name, On: rule.On, Target: rule.Target,
		Text: "This is a test of the alert rule " + rule.Name, Started: s.deps.Clock.Now().UTC(),
	}
	latency.BeginWait(ctx) // for the receiver
	if err := s.engine.Sender.Send(ctx, to, notificationOf(&alert, alert.Started)); err != nil {
		// Clients do not retry this code, so the test stays one attempt.
		return nil, errs.New(errs.FailedPrecond, "the test notification was not delivered: %s", cmp.Or(ctx.Err(), err))
	}

	if row.Error != "" {
		// The test has succeeded even if this fails. The next notification then clears the error.
		_, _ = replica.Submit(ctx, s.deps.Replica, table.KindTested, record.Encode(&table.Tested{Receiver: row.ID}))
	}
	return &operation.Empty{}, nil
}
