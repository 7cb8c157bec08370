package apps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

var instanceStates = []string{
	api.InstancePending, api.InstanceStarting, api.InstanceHealthy, api.InstanceUnhealthy, api.InstanceCrashing, api.InstanceStopped,
}

// Report stores the state of the calling host's apps. It ignores apps that are not the host's,
// because a report may cross the message that takes one away.
func (s *Service) Report(ctx context.Context, r *api.InstanceReports) (*operation.Empty, error) {
	reports := make(map[string]*api.InstanceReport, len(r.Instances))
	for i := range r.Instances {
		report := &r.Instances[i]
		if !slices.Contains(instanceStates, report.State) {
			return nil, errs.Invalid("state", report.State, "one of "+strings.Join(instanceStates, ", "))
		}
		reports[report.AppRef.String()] = report
	}

	var payload *table.ReportInstances
	err := agents.ReadAsCaller(ctx, &s.Deps, replica.Linearizable, func(view *state.View, host *table.Host) error {
		if len(reports) == 0 && !table.HasInstances(view, host.Name) {
			return nil
		}

		payload = &table.ReportInstances{Host: idOf(host), Sequence: r.Sequence}
		for _, key := range record.SortedKeys(nil, reports) {
			var p placement
			app, err := s.getIncarnation(view, reports[key].AppRef, reports[key].Incarnation)
			if app != nil {
				p, err = app.place(host)
			}
			if err != nil {
				return err
			}
			if p.selected {
				payload.Instances = append(payload.Instances, storedInstance(key, reports[key]))
			}
		}
		return nil
	})
	if err == nil && payload != nil {
		err = s.Submit(platform.AsNode(ctx), table.KindAppReport, payload)
	}
	return &operation.Empty{}, err
}

func storedInstance(app string, r *api.InstanceReport) table.Instance {
	return table.Instance{
		App: app, Incarnation: r.Incarnation, State: r.State, Release: r.Release, PID: r.PID, Port: r.Port, Restarts: r.Restarts,
		Started: r.Started, Message: r.Message, Step: r.Step, StepDone: r.StepDone,
		StepError: r.StepError, Staged: r.Staged, StageError: r.StageError,
	}
}

// Token returns the access token with which one of the calling host's apps calls a service that it uses.
func (s *Service) Token(ctx context.Context, r *api.AppTokenRequest) (*api.AppToken, error) {
	err := agents.ReadAsCaller(ctx, &s.Deps, replica.Stale, func(view *state.View, host *table.Host) error {
		return s.checkLent(view, host, r.AppRef, onService(auth.Read, cmp.Or(r.Area, api.DefaultArea), r.Service))
	})
	if err != nil {
		return nil, err
	}

	token, life, err := s.outside.IssueToken(ctx, r.AppRef.String(), r.Service)
	return &api.AppToken{Token: token, ExpiresIn: operation.Duration(life)}, err
}

// HostHasPackage reports whether one of a host's apps needs a package on that host.
func (s *Service) HostHasPackage(view *state.View, host *table.Host, hash string) bool {
	return hash != "" && s.hostHas(view, host, "", func(_ *appView, p *placement) bool {
		return p.allows(func(r *table.Release) bool { return packageFor(r.Packages, host) == hash })
	})
}

// HostMay reports whether a host's apps give it a permission: to register them in discovery,
// to resolve the services that they use, or to send their traces and logs.
func (s *Service) HostMay(view *state.View, host *table.Host, action auth.Action, r auth.Resource) bool {
	area, service, _ := strings.Cut(r.Name, "/")
	switch demand := (auth.Demand{Action: action, Resource: r}); demand {
	case writeTelemetry(r.Name):
		return s.hostMayWriteTelemetry(view, host, r.Name)
	case onService(auth.Read, area, service):
		return s.hostHas(view, host, area, func(a *appView, p *placement) bool { return p.allows(a.lends(demand)) })
	case onService(auth.Write, area, service):
		// This suffices to deregister. To list an instance, discovery also calls CheckInstance.
		return s.hostServes(view, host, r.Name) || s.departures.has(idOf(host), r.Name, s.Clock.Now())
	}
	return false
}

// hostServes reports whether a host has a release of an app that is a service.
func (s *Service) hostServes(view *state.View, host *table.Host, key string) bool {
	app, err := s.getApp(view, key)
	if err != nil {
		return false
	}
	p, err := app.place(host)
	return err == nil && p.selected && p.allows(isService)
}

// CheckInstance returns a forbidden error unless a host may be listed in discovery for an app.
func (s *Service) CheckInstance(view *state.View, host *table.Host, app api.AppRef) error {
	return s.checkLent(view, host, app, onService(auth.Write, app.Area, app.Name))
}

// checkLent returns a forbidden error unless an app lends a permission to a host.
func (s *Service) checkLent(view *state.View, host *table.Host, ref api.AppRef, d auth.Demand) error {
	app, err := s.getApp(view, ref.String())
	if err == nil {
		if p, err := app.place(host); err != nil || p.allows(app.lends(d)) {
			return err
		}
	} else if !errs.Has(err, errs.NotFound) {
		return err
	}
	return errs.New(errs.Forbidden,
		"host %s may not %s %s/%s for app %s: it has no release that needs this and whose owner may do it; see `nekoq app status`",
		host.Name, d.Action, d.Resource.Kind, d.Resource.Name, ref)
}

// hostMayWriteTelemetry reports whether an app of this name in any area lets a host send its telemetry.
// That includes a stopped or failed app, whose last output may not have been sent yet.
func (s *Service) hostMayWriteTelemetry(view *state.View, host *table.Host, name string) (found bool) {
	err := table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
		if app.Name() != name {
			return true, nil
		}
		a := s.viewOf(view, app)
		defining, err := a.defining()
		if err != nil {
			return false, err
		}

		p, err := a.place(host)
		lends := a.lends(writeTelemetry(name))
		found = p.allows(lends) || (p.targeted && lends(defining))
		return !found, err
	})
	return found && err == nil
}

// hostHas reports whether one of a host's apps in an area ("" for all) matches.
func (s *Service) hostHas(view *state.View, host *table.Host, area string, match func(*appView, *placement) bool) (found bool) {
	err := s.eachPlacement(view, host, area, func(a *appView, p *placement) bool {
		found = match(a, p)
		return !found
	})
	return found && err == nil
}

func isService(r *table.Release) bool { return r.Service }

// deregisterWithin is how long a host keeps its permission on a service that it has lost.
const deregisterWithin = time.Minute

// departures are the apps that hosts on this node have just lost. Such a host must still be able to
// deregister its instance.
type departures struct {
	mu    sync.Mutex
	until map[departure]time.Time
	swept time.Time
}

type departure struct {
	host table.HostID
	app  string
}

func (d *departures) add(host table.HostID, app string, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.until == nil {
		d.until = map[departure]time.Time{}
	}
	if now.Sub(d.swept) > deregisterWithin {
		d.swept = now
		maps.DeleteFunc(d.until, func(_ departure, until time.Time) bool { return until.Before(now) })
	}
	d.until[departure{host, app}] = now.Add(deregisterWithin)
}

func (d *departures) has(host table.HostID, app string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Before(d.until[departure{host, app}])
}
