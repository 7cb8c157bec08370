package apps

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// appView is an app in one view of the state. It reads each release at most once.
type appView struct {
	*table.App
	service  *Service
	view     *state.View
	releases map[uint64]*table.Release
	specs    map[uint64]*api.AppSpec
	grace    *time.Duration  // the result of longestGrace
	within   map[string]bool // by the area of a host: whether it is within the app's
}

func (s *Service) viewOf(view *state.View, app *table.App) *appView {
	return &appView{App: app, service: s, view: view, releases: map[uint64]*table.Release{}, specs: map[uint64]*api.AppSpec{}, within: map[string]bool{}}
}

func (s *Service) getApp(view *state.View, key string) (*appView, error) {
	app, err := table.GetApp(view, key)
	if err != nil {
		return nil, err
	}
	return s.viewOf(view, app), nil
}

// readApp calls fn with an app, or fails with not_found.
func (s *Service) readApp(ctx context.Context, c replica.Consistency, key string, fn func(*appView) error) error {
	return s.Read(ctx, c, func(view *state.View) error {
		app, err := s.getApp(view, key)
		if err != nil {
			return err
		}
		return fn(app)
	})
}

// release returns a release of the app, and nil for the number 0.
func (a *appView) release(number uint64) (*table.Release, error) {
	if release, ok := a.releases[number]; ok || number == 0 {
		return release, nil
	}
	release, err := table.GetRelease(a.view, a.Key, number)
	if err != nil {
		return nil, err
	}
	a.releases[number] = release
	return release, nil
}

// spec is specOf, but decodes each release at most once. The caller must not change the result.
func (a *appView) spec(release *table.Release) (*api.AppSpec, error) {
	if spec := a.specs[release.Number]; spec != nil {
		return spec, nil
	}
	spec, err := specOf(release)
	if err == nil {
		a.specs[release.Number] = &spec
	}
	return &spec, err
}

// defining returns the release that defines the app now: the one that it runs or is moving to,
// and else the newest.
func (a *appView) defining() (*table.Release, error) { return a.release(cmp.Or(a.Target(), a.Latest)) }

// placement is what an app wants of a host.
type placement struct {
	selected bool // the host has the app, even if it runs nothing
	targeted bool // the defining release selects the host

	run, stage *table.Release
	current    *table.Release // the completed release, if it selects the host
	kept       *table.Release // see table.KeptRelease
	pin        table.Pin      // zero for none
	step       uint64
	mayUndo    bool
	hook       bool // the host is to run the hook of stage
}

// place returns what the app wants of a host. A host only ever gets releases whose own selector
// matches it, so a change of its labels or area takes their secrets away at once.
func (a *appView) place(host *table.Host) (p placement, err error) {
	if _, known := a.within[host.Area]; !known {
		a.within[host.Area] = a.service.Within(host.Area, a.Area())
	}
	if host.Cluster || !a.within[host.Area] {
		return p, nil
	}
	selecting := func(number uint64) *table.Release {
		release, failure := a.release(number)
		err = cmp.Or(err, failure)
		if release == nil || !api.HasLabels(host.Labels, release.Selector) {
			return nil
		}
		return release
	}
	pin, err := table.FindPin(a.view, a.Key, idOf(host))
	if err != nil {
		return p, err
	}

	target := selecting(cmp.Or(a.Target(), a.Latest))
	p.current, p.targeted = selecting(a.Current), target != nil
	if p.current != nil && !a.Stopped {
		p.run, p.step = p.current, a.Step
	}

	// A rollback ends a release at once on the hosts that only that release selects.
	isRollback := a.Rollout != nil && a.Rollout.Kind == table.RolloutRollback
	if pin != nil && (p.targeted || !isRollback) {
		if pinned := selecting(pin.Release); pinned != nil {
			p.run, p.step = pinned, pin.Step
		} else if pin.Release == 0 {
			p.run, p.step = nil, 0
		}
	}

	if pin != nil {
		p.pin = *pin
		p.kept = selecting(table.KeptRelease(a.view, a.App, host.Name, pin))
	}

	p.mayUndo = a.mayUndo(&p)
	if r := a.Rollout; r != nil && r.Kind == table.RolloutRelease && p.step != r.Step && !host.Maintenance {
		p.stage = target
	}

	// A host keeps the app until its hook has ended, so that no change interrupts a migration.
	hooked, failure := a.release(a.Hook)
	hasHook := hooked != nil && hooked.Hook.Host == idOf(host)
	p.hook = hasHook && p.stage == hooked
	p.selected = p.targeted || p.current != nil || p.run != nil || hasHook
	return p, cmp.Or(err, failure)
}

// mayUndo reports whether a host whose step fails returns to what it ran. It does unless the step is itself a way back.
func (a *appView) mayUndo(p *placement) bool {
	switch {
	case p.run == nil:
		return false
	case a.Rollout != nil && p.step == a.Rollout.Step:
		return a.Rollout.Kind == table.RolloutRelease
	case p.step != p.pin.Step:
		return true
	}
	return p.run.State != api.ReleaseCompleted || (p.kept != nil && p.kept != p.run && !p.pin.Moved.IsZero())
}

// allows reports whether one of the releases that the host runs, stages or may return to matches.
func (p *placement) allows(match func(*table.Release) bool) bool {
	releases := []*table.Release{p.run, p.stage, p.current, p.kept}
	return slices.ContainsFunc(releases, func(r *table.Release) bool { return r != nil && match(r) })
}

// eachPlacement calls fn for the apps of an area ("" for all) that select a host, until it returns false.
func (s *Service) eachPlacement(view *state.View, host *table.Host, area string, fn func(*appView, *placement) bool) error {
	return table.ScanApps(view, area, "", func(app *table.App) (bool, error) {
		a := s.viewOf(view, app)
		p, err := a.place(host)
		return err == nil && (!p.selected || fn(a, &p)), err
	})
}

// instance is an app on a host that it selects.
type instance struct {
	placement
	host   *table.Host
	report *table.Instance
}

// instances returns the app on each of the hosts that it selects.
func (a *appView) instances(hosts []*table.Host) (all []instance, err error) {
	for _, host := range hosts {
		i := instance{host: host}
		if i.placement, err = a.place(host); err != nil {
			return nil, err
		}
		if !i.selected {
			continue
		}
		if i.report, err = table.GetInstance(a.view, a.App, host.Name); err != nil {
			return nil, err
		}
		all = append(all, i)
	}
	return all, nil
}

// crashLoopRestarts is the number of restarts from which a crashing instance is in a crash loop.
const crashLoopRestarts = 3

// crashLoop describes the crash loop of an instance, or returns "".
func crashLoop(report *table.Instance) string {
	if report.State != api.InstanceCrashing || report.Restarts < crashLoopRestarts {
		return ""
	}
	return fmt.Sprintf("the process keeps crashing (%d restarts): %s", report.Restarts, report.Message)
}

func idOf(host *table.Host) table.HostID {
	return table.HostID{Name: host.Name, Enrolment: host.Revision}
}

func allHosts(r state.Reader) (hosts []*table.Host, err error) {
	err = table.ScanHosts(r, "", func(host *table.Host) bool {
		hosts = append(hosts, host)
		return true
	})
	return hosts, err
}

func specOf(release *table.Release) (spec api.AppSpec, err error) {
	if err = json.Unmarshal(release.Spec, &spec); err != nil {
		err = fmt.Errorf("decoding release %d: %w", release.Number, err)
	}
	return spec, err
}

func refOf(app *table.App) api.AppRef { return api.AppRef{Area: app.Area(), Name: app.Name()} }

// packageFor returns the hash of the package for a host's platform, "" for none.
func packageFor(packages map[string]string, host *table.Host) string {
	return cmp.Or(packages[platformOf(host)], packages[api.AnyPlatform])
}

func platformOf(host *table.Host) string { return (*api.Facts)(&host.Facts).Platform() }
