package apps

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// readForAgent calls fn with the calling host and an app, unless that app was deleted.
func (s *Service) readForAgent(ctx context.Context, ref api.AppRef, incarnation uint64, fn func(*table.Host, *appView) error) error {
	return agents.ReadAsCaller(ctx, &s.Deps, replica.Linearizable, func(view *state.View, host *table.Host) error {
		app, err := s.getIncarnation(view, ref, incarnation)
		if app == nil {
			return err
		}
		return fn(host, app)
	})
}

// getIncarnation returns an app, or nil if it was deleted.
func (s *Service) getIncarnation(view *state.View, ref api.AppRef, incarnation uint64) (*appView, error) {
	app, err := s.getApp(view, ref.String())
	if errs.Has(err, errs.NotFound) || (err == nil && app.Incarnation != incarnation) {
		return nil, nil
	}
	return app, err
}

// ConfirmStep tells the calling host whether it may begin a step now.
func (s *Service) ConfirmStep(ctx context.Context, r *api.StepRef) (*api.Permit, error) {
	var caller *table.Host
	permit := &api.Permit{Wait: true} // if the step is no longer the host's, its stream is about to replace it
	err := s.readForAgent(ctx, r.AppRef, r.Incarnation, func(host *table.Host, app *appView) error {
		place, err := app.place(host)
		if place.run != nil && place.step == r.Step {
			caller = host
		}
		return err
	})
	if err != nil || caller == nil {
		return permit, err
	}

	// The view is taken under the lock, so that a tracker never has to go back to an older one.
	s.confirming.mu.Lock()
	defer s.confirming.mu.Unlock()
	return permit, s.Read(ctx, replica.Stale, func(view *state.View) error {
		app, err := s.getIncarnation(view, r.AppRef, r.Incarnation)
		if app == nil {
			return err
		}
		p, err := s.confirming.of(app.Key).update(app)
		if err != nil {
			return err
		}
		if m := p.find(caller.Name); m != nil && m.HostID == idOf(caller) && !m.idle && m.step == r.Step {
			*permit = decideBegin(p, m, r.Running, s.LeaderTime(view))
		}
		return nil
	})
}

// trackerCache has the trackers of the apps whose hosts have recently confirmed steps on this node.
type trackerCache struct {
	mu   clock.Mutex
	apps map[string]*tracker
}

const maxCachedTrackers = 32

// of returns the tracker of an app. The caller holds mu.
func (c *trackerCache) of(app string) *tracker {
	if c.apps[app] == nil {
		if c.apps == nil || len(c.apps) == maxCachedTrackers {
			c.apps = map[string]*tracker{}
		}
		c.apps[app] = &tracker{}
	}
	return c.apps[app]
}

// runningHook returns the hook that is assigned to a host, or nil.
func (a *appView) runningHook() (*table.Hook, error) {
	release, err := a.release(a.Hook)
	if release == nil {
		return nil, err
	}
	return release.Hook, nil
}

var hookOutcomes = []string{api.OK, api.Failed, api.TimedOut, api.Lost}

// ReportHook claims the before_release command of a release for the calling host, or stores its outcome.
func (s *Service) ReportHook(ctx context.Context, r *api.HookReport) (*api.Permit, error) {
	if r.Claim == "" {
		return nil, errs.Invalid("claim", r.Claim, "a random token")
	}
	if r.Outcome != "" && !slices.Contains(hookOutcomes, r.Outcome) {
		return nil, errs.Invalid("outcome", r.Outcome, "none, or one of "+strings.Join(hookOutcomes, ", "))
	}

	var update *table.UpdateHook
	err := s.readForAgent(ctx, r.AppRef, r.Incarnation, func(host *table.Host, app *appView) (err error) {
		update, err = app.hookUpdate(host, r)
		return err
	})
	if err == nil && update != nil {
		err = s.Submit(platform.AsNode(ctx), table.KindAppHook, update)
	}
	if err != nil {
		return nil, err
	}

	// Only the stored claim decides, because another one may have reached the log first.
	permit := &api.Permit{Refusal: "the command has ended, or is not this host's"}
	return permit, s.readForAgent(ctx, r.AppRef, r.Incarnation, func(host *table.Host, app *appView) error {
		hook, err := app.runningHook()
		if hook != nil && app.Hook == r.Release && hook.Host == idOf(host) && hook.Claim == r.Claim {
			left := hook.Deadline().Sub(s.LeaderTime(app.view))
			*permit = api.Permit{Wait: left <= 0, TimeLeft: operation.Duration(left)} // the next claim finds it too late
		}
		return err
	})
}

// lostHook returns the latest hook that was given up without a report, or nil. It may run until its deadline.
func (a *appView) lostHook() (lost *table.Hook, err error) {
	releases, err := table.Releases(a.view, a.Key)
	for _, release := range releases {
		if release.Hook != nil && release.Hook.IsAssumedLost() {
			lost = release.Hook
		}
	}
	return lost, err
}

// hookUpdate returns the command for a report, or nil if the cluster expects none from the host.
func (a *appView) hookUpdate(host *table.Host, r *api.HookReport) (*table.UpdateHook, error) {
	release, err := a.release(r.Release)
	if errs.Has(err, errs.NotFound) {
		return nil, nil
	}
	if release == nil || release.Hook == nil || release.Hook.Host != idOf(host) {
		return nil, err
	}
	hook := release.Hook
	isLateReport := hook.IsAssumedLost() && r.Outcome != ""
	if a.Hook != r.Release && !isLateReport {
		return nil, nil
	}
	update := &table.UpdateHook{Key: a.Key, Incarnation: a.Incarnation, Release: r.Release, Host: hook.Host, Claim: r.Claim}

	switch {
	case r.Outcome != "":
		secrets, err := a.redactor(release)
		if err != nil {
			return nil, err
		}
		output := secrets.Text(string(r.Output))
		update.Outcome, update.Error = r.Outcome, secrets.Text(r.Error)
		update.Output = strings.ToValidUTF8(output[max(len(output)-api.MaxHookOutputBytes, 0):], "?")
	case !a.service.LeaderTime(a.view).Before(hook.Deadline()):
		update.Error = "the host did not begin the command within before_release.timeout"
	case release.State != api.ReleaseRollingOut:
		update.Error = "the rollout ended before the command began"
	case a.checkBlocked(release) != nil:
		update.Error = "the app was blocked before the command began"
	default:
		return update, nil
	}
	update.Outcome = cmp.Or(update.Outcome, api.Skipped)
	return update, nil
}

// redactor hides the configuration values of a release, if any of them is secret.
func (a *appView) redactor(release *table.Release) (*outgoing.Redactor, error) {
	secrets := &outgoing.Redactor{}
	if !release.Sealed {
		return secrets, nil
	}
	values, err := a.service.configValues(a.Key, release)
	for _, value := range values {
		secrets.Add(value)
	}
	return secrets, err
}
