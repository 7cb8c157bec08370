package apps

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/internal/leader"
	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Get returns an app with its instances.
func (s *Service) Get(ctx context.Context, r *api.AppRef) (*api.App, error) {
	if err := checkRef(r); err != nil {
		return nil, err
	}
	return s.status(ctx, replica.Linearizable, r.String())
}

func (s *Service) status(ctx context.Context, c replica.Consistency, key string) (out *api.App, err error) {
	err = s.readApp(ctx, c, key, func(app *appView) error {
		hosts, err := allHosts(app.view)
		if err != nil {
			return err
		}
		out, err = app.describe(hosts)
		return err
	})
	return out, err
}

// maxPageBytes ends a page of apps early if their definitions are large.
const maxPageBytes = 4 << 20

// List returns a page of apps.
func (s *Service) List(ctx context.Context, r *api.ListAppsRequest) (*api.AppList, error) {
	page, size := &api.AppList{Apps: []api.App{}}, 0
	sight := auth.SightOf(ctx, "hosts", "app")
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		hosts, err := allHosts(view)
		if err != nil {
			return err
		}

		return table.ScanApps(view, r.Area, string(r.Cursor()), func(app *table.App) (bool, error) {
			if !sight.Shows(app.Key) {
				return true, nil
			}
			if r.IsFull(len(page.Apps)) || size > maxPageBytes {
				page.GoOnAt([]byte(app.Key))
				return false, nil
			}

			a := s.viewOf(view, app)
			out, err := a.describe(hosts)
			if err != nil {
				return false, err
			}
			if r.Host == "" || slices.ContainsFunc(out.Instances, func(i api.Instance) bool { return i.Host == r.Host }) {
				out.Instances = nil
				page.Apps = append(page.Apps, *out)
				size += len(a.releases[app.Latest].Spec)
			}
			return true, ctx.Err()
		})
	})
	return page, err
}

// Releases returns the kept releases of an app.
func (s *Service) Releases(ctx context.Context, r *api.AppRef) (*api.ReleaseList, error) {
	if err := checkRef(r); err != nil {
		return nil, err
	}

	list := &api.ReleaseList{}
	err := s.readApp(ctx, replica.Linearizable, r.String(), func(app *appView) error {
		releases, err := table.Releases(app.view, app.Key)
		for i := len(releases) - 1; i >= 0 && err == nil; i-- {
			var release api.Release
			release, err = describeRelease(&releases[i])
			list.Releases = append(list.Releases, release)
		}
		return err
	})
	return list, err
}

func describeRelease(r *table.Release) (api.Release, error) {
	spec, err := specOf(r)
	return api.Release{
		Number: r.Number, Spec: spec, Config: r.Config, State: r.State, Reason: r.Reason,
		Error: r.Error, Pending: r.Pending, Actor: r.Actor, Created: r.Created, BeforeRelease: describeHook(r.Hook),
	}, err
}

func describeHook(h *table.Hook) *api.HookRun {
	if h == nil {
		return nil
	}
	return &api.HookRun{State: h.State, Host: h.Host.Name, Started: h.Started, Finished: h.Finished, Error: h.Error, Output: h.Output}
}

func (a *appView) describe(hosts []*table.Host) (*api.App, error) {
	latest, err := a.release(a.Latest)
	if err != nil {
		return nil, err
	}
	defining, err := a.defining()
	if err != nil {
		return nil, err
	}
	instances, err := a.instances(hosts)
	if err != nil {
		return nil, err
	}

	out := &api.App{AppRef: refOf(a.App), State: stateOf(a.App), Current: a.Current, Failure: a.Failure, Hosts: len(instances), Revision: a.Revision}
	out.Owner, out.Blocked = a.ownerOf(defining).User, owner.Reason(a.checkBlocked(defining))
	if out.Latest, err = describeRelease(latest); err != nil {
		return nil, err
	}

	for i := range instances {
		instance := instances[i].describe()
		out.Instances = append(out.Instances, instance)
		if instance.Online && instance.State == api.InstanceHealthy {
			out.Healthy++
		}
	}
	if a.Rollout != nil {
		out.Rollout, err = a.describeRollout(instances)
		if a.Rollout.Stuck != "" {
			out.Failure = stuckRollback + a.Rollout.Stuck
		}
	}
	return out, err
}

func (i *instance) describe() api.Instance {
	r := i.report
	out := api.Instance{Host: i.host.Name, Online: i.host.Online, Maintenance: i.host.Maintenance, InstanceState: api.InstanceState{
		State: cmp.Or(r.State, api.InstancePending), Release: r.Release, PID: r.PID, Port: r.Port, Started: r.Started,
		Restarts: r.Restarts, Message: cmp.Or(r.Message, r.StepError),
	}}
	out.Wanted = numberOf(i.run)
	if i.pin.Held && i.pin.Failure != "" {
		out.Message = keptMessage(&i.pin)
	}
	return out
}

// keptMessage explains why a host that has missed a rollout does not catch up.
func keptMessage(pin *table.Pin) string {
	return fmt.Sprintf("keeps release %d, because the current one failed there: %s", pin.Release, pin.Failure)
}

const stuckRollback = "the rollback is failing, and keeps trying: "

func (a *appView) describeRollout(instances []instance) (*api.Rollout, error) {
	p, err := a.progress(instances)
	if err != nil {
		return nil, err
	}

	out := &api.Rollout{Release: p.Release, Phase: api.PhaseCanary, Started: p.Started, Note: decide(p).note}
	out.Updated = count(filter(p.all(), func(m *member) bool { return m.moved && m.done }))
	switch p.Phase {
	case table.PhaseStaging:
		out.Phase = api.PhaseStaging
	case table.PhaseBatches:
		out.Phase = api.PhaseBatches
	}
	if p.Stuck != "" {
		out.Note = stuckRollback + p.Stuck
	} else if a.Failure != "" {
		out.Note = a.Failure
	} else if a.isPaused() {
		out.Note = "paused while the app is blocked"
	}
	return out, nil
}

func stateOf(app *table.App) string {
	switch r := app.Rollout; {
	case r != nil && r.Kind == table.RolloutRollback:
		return api.AppRollingBack
	case r != nil && r.Phase == table.PhaseAwaitingPromotion:
		return api.AppAwaitingPromotion
	case r != nil:
		return api.AppRollingOut
	case app.Stopped:
		return api.AppStopped
	case app.Current == 0:
		return api.AppFailed
	}
	return api.AppRunning
}

// Watch sends an app at once, and again after each change. It ends with not_found when the app is deleted.
func (s *Service) Watch(ctx context.Context, r *api.AppRef) (operation.Source[api.App], error) {
	if err := checkRef(r); err != nil {
		return nil, err
	}

	w := &appWatch{service: s, key: r.String(), changed: leader.NewSignal()}
	for _, filter := range []watch.Filter{{Topic: table.TopicApps, Start: []byte(w.key)}, {Topic: table.TopicHosts}} {
		w.followers = append(w.followers, watch.FollowNotify(s.Events, filter, 1, w.changed.Notify))
	}

	var err error
	if w.first, err = s.status(ctx, replica.Linearizable, w.key); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

type appWatch struct {
	service     *Service
	key         string
	followers   []*watch.Follower
	changed     leader.Signal // receives when there may be new events
	first, last *api.App
}

func (w *appWatch) Next(ctx context.Context) (*api.App, error) {
	if w.last == nil {
		w.last = w.first
		return w.last, nil
	}

	return longpoll.Until(ctx, func(ctx context.Context) (*api.App, longpoll.Wait, error) {
		// A status lists every host, so changes of a large app share one: 5,000 hosts get two a second.
		if pause := time.Duration(w.last.Hosts/100) * 10 * time.Millisecond; pause > 0 && !w.service.Sleep(ctx, pause) {
			return nil, nil, ctx.Err()
		}

		permissions := w.service.Owners.Changed()
		if err := w.drain(); err != nil {
			return nil, nil, err
		}
		app, err := w.service.status(ctx, replica.Stale, w.key)
		if err != nil {
			return nil, nil, err
		}

		if reflect.DeepEqual(app, w.last) {
			return nil, longpoll.Either(w.changed, permissions), nil
		}
		w.last = app
		return app, nil, nil
	})
}

// drain discards the events so far.
func (w *appWatch) drain() error {
	for _, f := range w.followers {
		for {
			events, missed, err := f.Poll()
			if err != nil {
				return err
			}
			if len(events) == 0 && !missed {
				break
			}
		}
	}
	return nil
}

func (w *appWatch) Close() {
	for _, f := range w.followers {
		f.Close()
	}
}
