package alerts

import (
	"cmp"
	"context"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	parallelEvaluations = 8
	evaluationTimeout   = 20 * time.Second
)

// tracker is the leader's in-memory state for one revision of a rule.
type tracker struct {
	table.Rule
	holdsSince map[string]time.Time // when the condition began to hold, for each target that is not firing yet
}

// evaluator holds the trackers of one term of leadership.
type evaluator struct {
	*Service
	trackers map[string]*tracker // by rule
}

// evaluateRules evaluates every rule once. It reports that it is idle if there are none.
func (e *evaluator) evaluateRules(ctx context.Context) (idle bool) {
	if err := e.adoptRules(ctx); err != nil && ctx.Err() == nil {
		e.deps.Logger.Warn("cannot record the owners of alert rules; will retry", "error", err)
	}

	var rules []table.Rule
	err := replica.WithView(ctx, e.deps.Replica, replica.Stale, func(view *state.View) (err error) {
		rules, err = table.ListRules(view)
		return err
	})
	if err != nil {
		if ctx.Err() == nil {
			e.deps.Logger.Warn("cannot read the alert rules", "error", err)
		}
		return false
	}

	e.trackers = e.track(rules, e.trackers)
	e.evaluateAll(ctx, e.trackers)
	return len(rules) == 0
}

// track returns a tracker for each rule, and discards the state of changed and deleted rules.
func (s *Service) track(rules []table.Rule, old map[string]*tracker) map[string]*tracker {
	trackers := make(map[string]*tracker, len(rules))
	for _, rule := range rules {
		t := old[rule.Name]
		if t == nil || t.Revision != rule.Revision {
			t = &tracker{Rule: rule}
		}
		trackers[rule.Name] = t
	}

	for name := range old {
		if trackers[name] != old[name] {
			s.failures.Delete(name)
			s.missing.Delete(name)
		}
	}
	return trackers
}

// evaluateAll evaluates the rules concurrently, and keeps their errors for the console.
func (s *Service) evaluateAll(ctx context.Context, trackers map[string]*tracker) {
	var group errgroup.Group
	group.SetLimit(parallelEvaluations)
	for name, t := range trackers {
		group.Go(func() error {
			err := s.evaluate(ctx, t)
			if err == nil || ctx.Err() != nil {
				s.failures.Delete(name)
				return nil
			}

			s.metrics.failedEvaluations.Inc()
			if _, wasFailing := s.failures.Swap(name, truncate(err.Error())); !wasFailing {
				s.deps.Logger.Warn("cannot evaluate an alert rule", "rule", name, "error", err)
			}
			return nil
		})
	}
	_ = group.Wait() // The goroutines return no errors.
}

// evaluate updates the alerts of one rule and queues its reminders, unless its owner is blocked.
func (s *Service) evaluate(ctx context.Context, t *tracker) error {
	err := replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error {
		_, receiver, err := table.GetRule(view, t.Name)
		if err != nil {
			return err
		}
		ctx = owner.NewContext(ctx, receiver.Owner)

		if err := s.checkOwner(receiver); err != nil {
			return err
		}

		// Notifications stay with their URL, so none may be queued for one that lacks its secret.
		url, _ := s.deps.Keys.OpenText(urlPurpose(t.Name), receiver.URL) // deliveries report a lost key
		return outgoing.RequireSecrets(url)
	})
	if errs.Has(err, errs.Forbidden) || errs.Has(err, errs.NotFound) { // The owner lacks a permission, or the rule was just deleted.
		t.holdsSince = nil
		s.missing.Delete(t.Name)
		return nil
	} else if err != nil {
		return err
	}

	// An alert keeps firing while its rule cannot be measured, so reminders do not depend on that.
	measureErr := s.measure(ctx, t)
	remindErr := s.remind(ctx, t.Name)
	return cmp.Or(measureErr, remindErr)
}

// remind queues the notifications of alerts whose silence has ended or whose reminder is due.
func (s *Service) remind(ctx context.Context, rule string) error {
	var due []table.Alert
	err := replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) (err error) {
		due, err = table.ListDue(view, rule, s.deps.Clock.Now())
		return err
	})
	if len(due) > 0 {
		_, err = replica.Submit(ctx, s.deps.Replica, table.KindRemind, record.Encode(&table.Remind{Rule: rule}))
	}
	return err
}

// measure reads the condition of a rule, and writes to the log only if an alert fires or is resolved.
func (s *Service) measure(ctx context.Context, t *tracker) error {
	ctx, cancel := context.WithTimeout(ctx, evaluationTimeout)
	defer cancel()

	condition, err := s.condition(t.On)
	if err != nil {
		return err
	}
	rule := ruleOf(&t.Definition)
	reading, err := condition.Measure(ctx, rule)
	if err != nil {
		return err
	}
	s.noteTarget(t.Name, rule, reading)

	var firing []table.Alert
	err = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) (err error) {
		firing, err = table.ListFiring(view, t.Name)
		return err
	})
	if err != nil {
		return err
	}

	if next := t.decide(reading, firing, s.deps.Clock.Now()); len(next.Fire)+len(next.Resolve) > 0 {
		_, err = replica.Submit(ctx, s.deps.Replica, table.KindTransition, record.Encode(&next))
	}
	return err
}

// decide returns the alerts that a reading fires and resolves.
func (t *tracker) decide(reading Reading, firing []table.Alert, now time.Time) table.Transition {
	next := table.Transition{Rule: t.Name, Revision: t.Revision}
	unmeasured := map[string]*table.Alert{} // of the firing targets that have not appeared in the reading yet
	for i := range firing {
		unmeasured[firing[i].Target] = &firing[i]
	}

	holdsSince := map[string]time.Time{}
	for _, m := range reading.Targets {
		alert, isFiring := unmeasured[m.Target]
		delete(unmeasured, m.Target)
		since, held := t.holdsSince[m.Target]

		switch {
		case m.Unknown || math.IsNaN(m.Value) || math.IsInf(m.Value, 0):
			if held {
				holdsSince[m.Target] = since
			}
		case m.Holds && !isFiring:
			if !held {
				since = now
			}
			holdsSince[m.Target] = since
			if now.Sub(since) >= t.For {
				next.Fire = append(next.Fire, table.Observation{Target: m.Target, Value: m.Value, Text: truncate(m.Text)})
			}
		case !m.Holds && isFiring && (m.CannotResolve == nil || !m.CannotResolve(alert.Text)):
			next.Resolve = append(next.Resolve, table.Observation{Target: m.Target, Value: m.Value, Text: truncate(m.Text)})
		}
	}
	t.holdsSince = holdsSince

	for i := range firing {
		if target := firing[i].Target; reading.Complete && unmeasured[target] != nil {
			next.Resolve = append(next.Resolve, table.Observation{Target: target, Text: truncate(target + " no longer exists")})
		}
	}

	capacity := max(api.MaxFiring-len(firing)+len(next.Resolve), 0)
	next.Fire = next.Fire[:min(len(next.Fire), capacity)]
	return next
}
