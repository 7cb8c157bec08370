package apps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/leader"
	"nekoq/internal/statetable"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

const (
	// Agents enforce update.deadline. The leader fails a host that stays silent for reportGrace
	// longer, by when a dead one has long been marked offline.
	reportGrace = time.Minute
	// retryAfter is the pause after a failed proposal, and recheckAfter the time between looks at deadlines.
	retryAfter   = 250 * time.Millisecond
	recheckAfter = 5 * time.Second
)

// controller drives rollouts and follows configuration for one term.
type controller struct {
	*Service
	elected time.Time
	// trackers has the apps with a rollout, a hook or held hosts. A new leader starts their waits
	// over, because hosts could not report while there was none.
	trackers map[string]*tracker
	waiting  map[string]bool // the apps that have a deadline to check
}

// work is what has changed since the leader last looked.
type work struct {
	rollouts, config bool // of all apps
	hosts            bool
	apps             map[string]bool // true if the app itself has changed, false if only its instances
}

func (w *work) addAll() { w.rollouts, w.config = true, true }

func (w *work) add(events []watch.Event, missed bool) {
	if missed {
		w.addAll()
	}
	for _, e := range events {
		switch e.Topic {
		case table.TopicApps:
			w.apps[string(e.Key)] = w.apps[string(e.Key)] || !e.Data.(table.AppEvent).Report
		case table.TopicHosts:
			w.hosts = true
		default:
			w.addAll() // areas select hosts too
		}
	}
}

// proposal is a command of the leader.
type proposal struct {
	app     string
	kind    command.Kind
	payload record.Fields
	outcome string // of the rollout, if the command decides it
	reason  string
}

// lead runs on the leader. It sleeps while nothing changes and no rollout waits for a host.
func (s *Service) lead(ctx context.Context, _ uint64) {
	ctx = platform.AsNode(ctx)
	defer s.alerts.blocked.Clear()

	l := &controller{Service: s, elected: s.Clock.Now(), trackers: map[string]*tracker{}}
	pending := &work{rollouts: true, config: true, apps: map[string]bool{}}
	loop := leader.Loop{Clock: s.Clock, Events: s.Events, Changed: s.Owners.Changed}
	for _, topic := range []watch.Topic{table.TopicApps, table.TopicHosts, s.outside.ConfigTopic, s.outside.AreaTopic} {
		loop.Subscriptions = append(loop.Subscriptions, leader.Subscription{Topic: topic, Handle: pending.add, Buffer: watch.DefaultBuffer})
	}

	loop.Run(ctx, func(w leader.Wakeup) leader.Next {
		if w.Changed {
			pending.addAll()
		}
		ok := l.round(ctx, pending)
		*pending = work{apps: map[string]bool{}}

		switch {
		case !ok:
			pending.addAll()
			return leader.Sleep(retryAfter)
		case len(l.waiting) > 0:
			return leader.WaitAtMost(recheckAfter)
		default:
			return leader.Wait()
		}
	})
}

// round proposes the next step of each app that has one. It returns false if it must be repeated.
func (l *controller) round(ctx context.Context, w *work) (ok bool) {
	proposals, err := replica.Read(ctx, l.Replica, replica.Stale, func(view *state.View) []*proposal { return l.plan(ctx, view, w) })
	if ok = err == nil; !ok && ctx.Err() == nil {
		l.Logger.Warn("apps: cannot read the state; will retry", "error", err)
	}

	for _, p := range proposals {
		err := l.Submit(ctx, p.kind, p.payload)
		switch {
		case err == nil && p.outcome != "":
			l.rollouts.WithLabelValues(p.outcome).Inc()
			l.Logger.Info("apps: rollout "+p.outcome, "app", p.app, "reason", p.reason)
		case err == nil, errs.Has(err, errs.RevisionMismatch), errs.Has(err, errs.NotFound): // the event of that change follows
		case ctx.Err() != nil:
			return false
		default:
			l.Logger.Debug("apps: a step of a rollout failed; will retry", "app", p.app, "error", err)
			ok = false
		}
	}
	return ok
}

// dueApps returns the keys of the apps that a round must look at, in order.
func (l *controller) dueApps(view *state.View, w *work) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(w.apps)), maps.Keys(l.waiting))
	if w.rollouts || w.hosts {
		keys = slices.AppendSeq(keys, maps.Keys(l.trackers))
	}
	if w.rollouts || w.config {
		keys = append(keys, statetable.Keys(view, table.Apps, nil, nil, func(key []byte) string { return string(key) })...)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (l *controller) plan(ctx context.Context, view *state.View, w *work) (proposals []*proposal) {
	keys := l.dueApps(view, w)
	l.waiting = map[string]bool{}

	for _, key := range keys {
		a, err := l.getApp(view, key)
		if err != nil {
			if !errs.Has(err, errs.NotFound) {
				l.Logger.Error("apps: cannot read an app", "app", key, "error", err)
			}
			l.alerts.blocked.Delete(key)
			delete(l.trackers, key)
			continue
		}

		var p *proposal
		if w.config || w.apps[key] {
			if p = a.recordRevoked(); p == nil {
				p = l.followConfig(ctx, a)
			}
		}
		if p != nil || (a.Rollout == nil && !a.Held && a.Hook == 0) {
			delete(l.trackers, key)
		} else if p, err = l.advance(a); err != nil {
			l.Logger.Error("apps: cannot continue a rollout", "app", key, "error", err) // the other apps go on
		}

		if p != nil {
			proposals = append(proposals, p)
		}
	}
	return proposals
}

// advance returns the next step for an app, nil for none.
func (l *controller) advance(a *appView) (*proposal, error) {
	l.trackers[a.Key] = cmp.Or(l.trackers[a.Key], &tracker{})
	p, err := l.trackers[a.Key].update(a)
	if err != nil {
		return nil, err
	}

	now := l.Clock.Now()
	if err := p.markOverdue(now.Add(-p.deadline-reportGrace), a.longestGrace); err != nil {
		return nil, err
	}
	p.hookOverdue = p.hook != nil && now.Sub(p.hook.Deadline()) > reportGrace && now.Sub(l.elected) > reportGrace
	p.lostHookOverdue = p.lostHook != nil && now.Sub(p.lostHook.Deadline()) > reportGrace

	d := decide(p)
	if a.isPaused() && d.Action != table.AdvanceLoseHook {
		d = decision{}
	}
	if d.Action == 0 { // otherwise the waits last until the next decision, which follows the step
		if p.await(d, now) || p.hook != nil || p.lostHookMayRun() {
			l.waiting[a.Key] = true
		}
		return nil, nil
	}

	d.Key, d.Revision = a.Key, a.Revision
	outcome := map[table.AdvanceAction]string{table.AdvanceComplete: "completed", table.AdvanceFail: "failed"}[d.Action]
	return &proposal{app: a.Key, kind: d.Action.Kind(), payload: &d.Advance, outcome: outcome, reason: d.Reason}, nil
}

// followConfig returns a new release if configuration that the app names has changed. What
// prevents one becomes an alert, and the app runs on with the values that it has.
func (l *controller) followConfig(ctx context.Context, a *appView) *proposal {
	payload, err := a.reconfigure(ctx)
	if err != nil {
		l.alerts.blocked.Store(a.Key, errs.From(err).Message)
		return nil
	}

	l.alerts.blocked.Delete(a.Key)
	if payload == nil {
		return nil
	}
	return &proposal{app: a.Key, kind: table.KindAppApply, payload: payload}
}

func (a *appView) reconfigure(ctx context.Context) (*table.ApplyApp, error) {
	if len(a.Config) == 0 || (a.Stopped && a.Rollout == nil) {
		return nil, nil
	}
	base, err := a.defining()
	if err != nil {
		return nil, err
	}
	if a.checkBlocked(base) != nil {
		return nil, nil // that has an alert of its own
	}

	hashes, err := a.presentHashes(ctx, base)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(hashes, func(item, hash string) bool { return a.Config[item] == hash })
	if len(hashes) == 0 {
		return nil, nil
	}

	// Whoever may write an item could make it refer to any secret. So a release that nobody
	// applied gets only what the author of its definition was allowed to read.
	spec, err := specOf(base)
	if err != nil {
		return nil, err
	}
	config, err := a.service.resolve(ctx, a.view, a.Area(), &spec, func(d auth.Demand) error {
		if slices.Contains(base.Needs, d) {
			return nil
		}
		return errs.New(errs.Forbidden, "it now contains the secret %s, which release %d did not; apply the app as a user who may read that",
			d.Resource.Name, base.Number)
	})
	if err != nil {
		return nil, err
	}
	config.needs = base.Needs
	if config.escapedFiles, err = a.service.judgeFiles(a.view, a.Key, base, &spec, config.values); err != nil {
		return nil, err
	}

	payload, err := a.service.define(refOf(a.App), &spec, config, "configuration changed: "+strings.Join(record.SortedKeys(nil, hashes), ", "))
	if err != nil {
		return nil, err
	}
	payload.IfRevision = a.Revision
	payload.Owner = a.ownerOf(base)
	return payload, nil
}
