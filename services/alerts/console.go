package alerts

import (
	"context"
	"fmt"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// page is the portal page of alerts.
const page = "/portal/alerts"

// Subjects adds rules and their alerts to the stream of changes: "alerts" for all, "alerts:NAME" for one rule.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind:  "alerts",
		Needs: func(name string) []auth.Demand { return api.GetRule.Needs(&api.Ref{Name: name}) },
		Events: func(name string) (console.Events, error) {
			if name != "" && checkName(name) != nil {
				return console.Events{}, errs.Invalid("of", "alerts:"+name, "alerts, or alerts:NAME")
			}
			return console.Events{
				Filter: watch.Filter{Topic: table.Topic, Start: []byte(name)},
				Change: func(e *watch.Event) (console.NamedChange, bool) {
					return console.NamedChange{Name: string(e.Key), Deleted: e.Data.(bool)}, true
				},
			}, nil
		},
	}}
}

// Finders adds rules to the search, by name.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "alerts", Find: func(ctx context.Context, q *console.Query) error {
		return s.read(ctx, replica.Stale, func(view *state.View) error {
			rules, err := table.ListRules(view)
			for i := 0; err == nil && i < len(rules) && q.Go([]byte(rules[i].Name)); i++ {
				ref := api.Ref{Name: rules[i].Name}
				if rank := q.Match(ref.Name); rank != console.None {
					q.Found(console.Found{Name: ref.Name, Snippet: rules[i].On, Rank: rank, Link: page, Needs: api.GetRule.Needs(&ref)})
				}
			}
			return err
		})
	}}}
}

// summary is the state of the rules on this node.
type summary struct {
	firing  map[string]int    // by rule
	failing map[string]string // the errors of receivers with pending notifications, by rule
	pending int
}

// summarize reads the summary. It ignores errors, because reading fails only while the node stops.
func (s *Service) summarize(ctx context.Context) summary {
	sum := summary{firing: map[string]int{}, failing: map[string]string{}}
	_ = s.read(ctx, replica.Stale, func(view *state.View) error {
		receivers, err := table.ListReceivers(view)
		for _, r := range receivers {
			pending := table.CountPending(view, r.ID)
			sum.pending += pending
			sum.firing[r.Rule] = table.CountFiring(view, r.Rule)
			if r.Error != "" && pending > 0 {
				sum.failing[r.Rule] = r.Error
			}
		}
		return err
	})
	return sum
}

// The codes of the console's notices.
const (
	codeFiring          = "alert_firing"
	codeDeliveryFailing = "alert_delivery_failing"
	codeRuleFailing     = "alert_rule_failing"
)

// Rules returns the console's checks for alerts. Their notices name no targets, because a reader may not
// be allowed to see those.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		{Code: codeFiring, Judge: s.firingNotices},
		{Code: codeDeliveryFailing, Judge: s.deliveryNotices},
		{Code: codeRuleFailing, Judge: s.evaluationNotices},
		{Code: owner.Code, Judge: s.blockedNotices},
	}
}

func notice(code, rule, text, remedy string) console.Notice {
	return console.Notice{Code: code, Severity: console.Warn, Subject: "alert " + rule, Text: text, Remedy: remedy, Link: page}
}

func (s *Service) firingNotices(ctx context.Context) (notices []console.Notice) {
	for rule, firing := range s.summarize(ctx).firing {
		text := fmt.Sprintf("Firing alerts: %d", firing)
		if firing >= api.MaxFiring {
			text += ". That is the limit of a rule, so more targets may be affected"
		}
		if firing > 0 {
			notices = append(notices, notice(codeFiring, rule, text, "Run nekoq alert show "+rule))
		}
	}
	return notices
}

func (s *Service) deliveryNotices(ctx context.Context) (notices []console.Notice) {
	for rule := range s.summarize(ctx).failing {
		notices = append(notices, notice(codeDeliveryFailing, rule, "Notifications cannot be delivered",
			"Read the error in nekoq alert list, and fix the endpoint, the topic or the SMTP settings"))
	}
	return notices
}

func (s *Service) evaluationNotices(context.Context) (notices []console.Notice) {
	for rule, reason := range s.failures.Range {
		text := "The rule cannot be evaluated: " + reason.(string)
		notices = append(notices, notice(codeRuleFailing, rule.(string), text, "Fix the cause, or delete the rule"))
	}
	return notices
}
