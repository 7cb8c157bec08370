package alerts

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"nekoq/internal/share"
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
		return replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error {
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
	firing  map[string]int  // by rule
	failing map[string]bool // the rules whose notifications are being retried
	losing  map[string]bool // the rules whose last notification was given up
	pending int
}

// summarize reads the summary. It ignores errors, because reading fails only while the node stops.
func (s *Service) summarize(ctx context.Context) summary {
	sum := summary{firing: map[string]int{}, failing: map[string]bool{}, losing: map[string]bool{}}
	_ = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error {
		receivers, err := table.ListReceivers(view)
		for _, r := range receivers {
			pending := table.CountPending(view, r.ID)
			sum.pending += pending
			sum.firing[r.Rule] = table.CountFiring(view, r.Rule)
			switch {
			case r.Error == "":
			case pending > 0:
				sum.failing[r.Rule] = true
			default:
				sum.losing[r.Rule] = true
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
	codeTargetMissing   = "alert_target_missing"
)

// Rules returns the console's checks for alerts. Their notices name no target but the rule's own, because a reader
// may not be allowed to see the others.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		{Code: codeFiring, Judge: s.firingNotices},
		{Code: codeDeliveryFailing, Judge: s.deliveryNotices},
		{Code: codeDeliveryFailing, Judge: s.unboundTopicNotices},
		{Code: codeRuleFailing, Judge: s.evaluationNotices},
		{Code: codeTargetMissing, Judge: s.missingTargetNotices},
		{Code: owner.Code, Judge: s.blockedNotices},
		s.limitRule("alert rules", "Delete rules, or watch all targets with one rule", table.CountRules),
		s.limitRule("alert destinations", "Fix the endpoints of changed and deleted rules, or wait for alerts.retry_for", table.CountReceivers),
		s.limitRule("silences", "Delete silences, or match more with *", func(r state.Reader) (*table.Holdings, error) {
			return table.CountSilences(r, s.deps.Clock.Now())
		}),
	}
}

// limitRule warns of a limit that users share.
func (s *Service) limitRule(items, remedy string, count func(state.Reader) (*table.Holdings, error)) console.Rule {
	measure := func(ctx context.Context) (usage share.Usage) {
		_ = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error {
			holdings, err := count(view)
			if err == nil {
				usage = holdings.Usage()
			}
			return err
		})
		return usage
	}
	return console.SharedLimit{Name: "limit of " + items, Items: items, Remedy: remedy, Link: page, Usage: measure}.Rule()
}

func ruleLink(rule string) string { return page + "/rules?filter=" + url.QueryEscape("name:"+rule) }

func notice(code, rule, predicate, remedy string) console.Notice {
	return console.Notice{
		Code: code, Severity: console.Warn, Subject: "alert " + rule,
		Text: "Alert rule " + rule + " " + predicate, Remedy: remedy, Link: ruleLink(rule), Source: api.RuleResource(rule),
	}
}

// symptoms describes a firing rule by its condition: for one target, and for several.
var symptoms = map[string][2]string{
	api.ErrorRate:       {"a service has too many errors", "%d services have too many errors"},
	api.P99:             {"a service responds too slowly", "%d services respond too slowly"},
	api.Backlog:         {"a queue has too large a backlog", "%d queues have too large a backlog"},
	api.DeadLetters:     {"a queue has dead letters", "%d queues have dead letters"},
	api.OldestMessage:   {"a queue has a message that is too old", "%d queues have messages that are too old"},
	api.PipelineFailed:  {"a pipeline has failed", "%d pipelines have failed"},
	api.PipelineStalled: {"a pipeline is stalled", "%d pipelines are stalled"},
	api.HostOffline:     {"a host is offline", "%d hosts are offline"},
	api.Disk:            {"a disk is too full", "%d disks are too full"},
	api.CrashLoop:       {"an app keeps crashing", "%d apps keep crashing"},
	api.Rollback:        {"the rollout of an app has failed", "the rollouts of %d apps have failed"},
	api.BackupFailed:    {"a backup has failed", "%d backups have failed"},
}

func (s *Service) firingNotices(ctx context.Context) (notices []console.Notice) {
	_ = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error { // it fails only while the node stops
		rules, err := table.ListRules(view)
		for i := 0; err == nil && i < len(rules); i++ {
			var firing []table.Alert
			if firing, err = table.ListFiring(view, rules[i].Name); len(firing) > 0 {
				notices = append(notices, firingNotice(firing))
			}
		}
		return err
	})
	return notices
}

// firingNotice describes the alerts of one rule.
func firingNotice(firing []table.Alert) console.Notice {
	oldest := slices.MinFunc(firing, func(a, b table.Alert) int { return a.Started.Compare(b.Started) })
	symptom := symptoms[oldest.On][0]
	if len(firing) > 1 {
		symptom = fmt.Sprintf(symptoms[oldest.On][1], len(firing))
	}
	if len(firing) >= api.MaxFiring {
		symptom += ". That is the limit of a rule, so more may be affected"
	}

	n := notice(codeFiring, oldest.Rule, "is firing, because "+symptom, "Review the alert, then fix its cause or silence it")
	n.Since, n.Link = oldest.Started.UTC().Truncate(time.Second), page
	return n
}

func (s *Service) deliveryNotices(ctx context.Context) (notices []console.Notice) {
	add := func(rule, predicate, remedy string) {
		n := notice(codeDeliveryFailing, rule, predicate, remedy)
		n.Link = page
		notices = append(notices, n)
	}

	const remedy = "Read the alert's delivery error, and fix the recipients, the endpoint, the topic or the SMTP settings"
	sum := s.summarize(ctx)
	for rule := range sum.losing {
		add(rule, "has lost its last notification", remedy+"; then test the rule")
	}
	for rule := range sum.failing {
		if !sum.losing[rule] {
			add(rule, "cannot deliver its notifications", remedy)
		}
	}
	return notices
}

// unboundTopicNotices reports the rules whose topic accepts their notifications, and passes them to no queue.
func (s *Service) unboundTopicNotices(ctx context.Context) (notices []console.Notice) {
	if s.deps.DropsMessages == nil {
		return nil
	}

	var receivers []table.Receiver
	_ = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) (err error) { // it fails only while the node stops
		receivers, err = table.ListReceivers(view)
		return err
	})

	for _, r := range receivers {
		if r.Topic != "" && s.deps.DropsMessages(ctx, r.Topic) {
			predicate := "loses its notifications, because no queue is bound to the topic " + r.Topic
			notices = append(notices, notice(codeDeliveryFailing, r.Rule, predicate, "Bind a queue to the topic, or change the rule's destination"))
		}
	}
	return notices
}

func (s *Service) evaluationNotices(context.Context) (notices []console.Notice) {
	for rule, reason := range s.failures.Range {
		text := "cannot be evaluated: " + reason.(string)
		notices = append(notices, notice(codeRuleFailing, rule.(string), text, "Fix the cause, or delete the rule"))
	}
	return notices
}
