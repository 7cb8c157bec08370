package apps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// checkRef validates the name of an app, and fills in its area.
func checkRef(ref *api.AppRef) error {
	ref.Area = cmp.Or(ref.Area, api.DefaultArea)
	if strings.ContainsAny(ref.Area, "/\x00") {
		return errs.Invalid("area", ref.Area, "the name of an area")
	}
	return api.CheckName("name", ref.Name)
}

// Apply creates or updates an app.
func (s *Service) Apply(ctx context.Context, r *api.ApplyAppRequest) (*api.AppliedApp, error) {
	if err := checkRef(&r.AppRef); err != nil {
		return nil, err
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	spec := r.WithDefaults()

	var config *resolved
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		if s.Areas().Levels(r.Area) == nil && !view.IsDraft() { // the applier knows a draft's areas
			return errs.New(errs.NotFound, "area: area %q not found; create it first", r.Area).With(errs.Detail{Field: "area", Value: r.Area})
		}
		if err := s.checkClient(ctx, view, r.AppRef); err != nil {
			return err
		}
		if err := s.checkPlatforms(ctx, view, r.Area, &spec); err != nil {
			return err
		}
		if err := s.checkSelector(ctx, view, r.AppRef, &spec); err != nil {
			return err
		}

		config, err = s.resolve(ctx, view, r.Area, &spec, func(d auth.Demand) error { return s.Require(ctx, d.Resource, d.Action) })
		if err != nil {
			return err
		}
		base, err := definingRelease(view, r.AppRef)
		if err != nil {
			return err
		}
		if config.escapedFiles, err = s.judgeFiles(view, r.AppRef.String(), base, &spec, config.values); err != nil {
			return err
		}
		return checkUploads(view, r.AppRef, &spec)
	})
	reason := "applied"
	if replica.Awaits(ctx, err) {
		config = &resolved{}
		reason = reasonIncomplete + errs.From(err).Message
	} else if err != nil {
		return nil, err
	}

	payload, err := s.define(r.AppRef, &spec, config, reason)
	if err != nil {
		return nil, err
	}
	if err := s.requireDelegated(ctx, r.AppRef, &payload.Definition); err != nil {
		return nil, err
	}
	if payload.Owner, err = s.Owners.Caller(ctx); err != nil {
		return nil, err
	}

	if r.IfChanged && !r.New {
		abandoned, err := s.findAbandoned(ctx, r.AppRef, payload)
		if err != nil {
			return nil, err
		}
		if abandoned != nil {
			return s.keep(ctx, r.AppRef, abandoned)
		}
	}

	to := replica.CreateOnly(s.Replica, r.New, state.RowByName(table.Apps, "app", r.AppRef.String()))
	applied, _, err := replica.SubmitFor[table.AppApplied](ctx, to, table.KindAppApply, payload)
	if err != nil {
		return nil, err
	}
	app, err := s.status(ctx, replica.Stale, r.AppRef.String())
	if err != nil {
		return nil, err
	}

	release := app.Latest.Number
	if !applied.Changed && app.Rollout != nil {
		release = app.Rollout.Release
	} else if !applied.Changed {
		release = app.Current
	}
	return &api.AppliedApp{App: *app, Changed: applied.Changed, Release: release}, nil
}

// checkClient lets a client that is too old create an app, but not update one.
func (s *Service) checkClient(ctx context.Context, view *state.View, ref api.AppRef) error {
	tooOld := wire.RequireSupportedClient(ctx, "update an app")
	if tooOld == nil {
		return nil
	}
	if _, err := s.getApp(view, ref.String()); errs.Has(err, errs.NotFound) {
		return nil
	}
	return tooOld
}

// checkUploads anticipates the applier's check of the packages for a draft.
func checkUploads(view *state.View, ref api.AppRef, spec *api.AppSpec) error {
	for _, hash := range slices.Sorted(maps.Values(spec.Package)) {
		if _, found := table.GetPackage(view, ref, hash); !found && view.IsDraft() {
			return errs.New(errs.NotFound, "package: %s not found; replace the hash with a path to upload it", hash).
				With(errs.Detail{Field: "package", Value: hash}).Wrap(replica.ErrAwaited)
		}
	}
	return nil
}

// checkSelector rejects a definition that would take an app off all of its hosts, as a mistyped label does.
func (s *Service) checkSelector(ctx context.Context, view *state.View, ref api.AppRef, spec *api.AppSpec) error {
	app, err := s.getApp(view, ref.String())
	if errs.Has(err, errs.NotFound) || (err == nil && app.Stopped) {
		return nil
	} else if err != nil {
		return err
	}
	hosts, err := allHosts(view)
	if err != nil || slices.ContainsFunc(hosts, func(host *table.Host) bool { return s.selects(ctx, ref.Area, spec, host) }) {
		return err
	}

	instances, err := app.instances(hosts)
	if err != nil || len(instances) == 0 {
		return err
	}
	return errs.New(errs.FailedPrecond,
		"hosts: no host has these labels, so the release would take app %s off all of its hosts; correct them, or stop the app first", ref).
		With(errs.Detail{Field: "hosts"})
}

func (s *Service) selects(ctx context.Context, area string, spec *api.AppSpec, host *table.Host) bool {
	if host.Cluster || !api.HasLabels(host.Labels, spec.Hosts) {
		return false
	}
	if tree := auth.FromContext(ctx).Areas; tree != nil { // the request is a manifest, which may have moved areas
		return host.Area == area || slices.Contains(tree.Levels(host.Area), area)
	}
	return s.Within(host.Area, area)
}

// checkPlatforms rejects a definition that has no package for one of the hosts that it selects.
func (s *Service) checkPlatforms(ctx context.Context, view *state.View, area string, spec *api.AppSpec) error {
	var lacking *table.Host
	err := table.ScanHosts(view, "", func(host *table.Host) bool {
		if len(spec.Package) > 0 && packageFor(spec.Package, host) == "" && s.selects(ctx, area, spec, host) {
			lacking = host
		}
		return lacking == nil
	})
	if lacking == nil {
		return err
	}
	return errs.New(errs.InvalidArgument, "package: host %s is %s, but the app has packages only for %s; add one, or narrow hosts",
		lacking.Name, platformOf(lacking), strings.Join(slices.Sorted(maps.Keys(spec.Package)), ", ")).
		With(errs.Detail{Field: "package", Value: platformOf(lacking)})
}

// RollBack returns an app to a completed release, with the configuration values of that time.
// The caller needs all that the release does, and becomes its owner.
func (s *Service) RollBack(ctx context.Context, r *api.RollbackRequest) (*api.App, error) {
	if err := checkRef(&r.AppRef); err != nil {
		return nil, err
	}

	payload := &table.RollBackApp{Key: r.AppRef.String()}
	err := s.readApp(ctx, replica.Linearizable, payload.Key, func(app *appView) error {
		release, err := app.rollbackTarget(r.Release)
		if err != nil {
			return err
		}
		for _, need := range release.Needs {
			if err := s.Require(ctx, need.Resource, need.Action); err != nil {
				return err
			}
		}
		if err := s.requireDelegated(ctx, r.AppRef, &release.Definition); err != nil {
			return err
		}

		payload.Incarnation, payload.Release = app.Incarnation, release.Number
		if r.Release == 0 {
			payload.IfLatest = app.Latest
		}
		payload.Hashes, _ = app.presentHashes(ctx, release) // an item that is gone does not prevent a rollback
		return nil
	})
	if err != nil {
		return nil, err
	}
	if payload.Owner, err = s.Owners.Caller(ctx); err != nil {
		return nil, err
	}

	to := replica.Conditional(s.Replica, false, r.IfRevision, state.RowByName(table.Apps, "app", payload.Key))
	if _, err := replica.Submit(ctx, to, table.KindAppRollBack, record.Encode(payload)); err != nil {
		return nil, err
	}
	return s.status(ctx, replica.Stale, payload.Key)
}

// rollbackTarget returns the release with a number, or the default for 0.
func (a *appView) rollbackTarget(number uint64) (*table.Release, error) {
	switch {
	case number != 0:
	case a.Rollout != nil && a.Rollout.Kind == table.RolloutRollback: // a second request does not undo the first
		number = a.Rollout.Release
	case a.Rollout != nil:
		number = a.LastGood()
	default:
		releases, err := table.Releases(a.view, a.Key)
		if err != nil {
			return nil, err
		}
		number = table.PreviousRelease(a.App, releases)
	}

	if number == 0 {
		return nil, errs.New(errs.FailedPrecond, "app %s has no earlier completed release; apply another definition, or stop it", a.Key)
	}
	return a.release(number)
}

// presentHashes returns the hashes that the configuration items of a release have now. The error
// is that of the first item that cannot be read; such items are left out.
func (a *appView) presentHashes(ctx context.Context, release *table.Release) (hashes map[string]string, err error) {
	hashes = map[string]string{}
	for _, item := range record.SortedKeys(nil, release.Config) {
		group, key, _ := strings.Cut(item, "/")
		value, failure := a.service.outside.LookupConfig(ctx, a.view, a.Area(), group, key, func(auth.Demand) error { return nil })
		err = cmp.Or(err, failure)
		if failure == nil {
			hashes[item] = value.Hash
		}
	}
	return hashes, err
}

// Promote continues a rollout after its canary.
func (s *Service) Promote(ctx context.Context, r *api.AppRef) (*api.App, error) {
	return s.startProcesses(ctx, table.KindAppPromote, r)
}

// Restart restarts an app in batches, or starts a stopped one.
func (s *Service) Restart(ctx context.Context, r *api.AppRef) (*api.App, error) {
	return s.startProcesses(ctx, table.KindAppRestart, r)
}

// Stop stops an app on all hosts.
func (s *Service) Stop(ctx context.Context, r *api.AppRef) (*api.App, error) {
	if err := checkRef(r); err != nil {
		return nil, err
	}
	return s.submit(ctx, table.KindAppStop, r.String())
}

// Delete stops and deletes an app.
func (s *Service) Delete(ctx context.Context, r *api.AppRef) (*operation.Empty, error) {
	if err := checkRef(r); err != nil {
		return nil, err
	}
	return &operation.Empty{}, s.Submit(ctx, table.KindAppDelete, &table.AppName{Key: r.String()})
}

// startProcesses promotes or restarts an app, unless it is blocked. The owner stays the same.
func (s *Service) startProcesses(ctx context.Context, kind command.Kind, r *api.AppRef) (*api.App, error) {
	if err := checkRef(r); err != nil {
		return nil, err
	}

	err := s.readApp(ctx, replica.Linearizable, r.String(), func(app *appView) error {
		release, err := app.defining()
		if err != nil {
			return err
		}

		if err := app.checkBlocked(release); err != nil {
			return errs.New(errs.Forbidden, "app %s is blocked: %s", app.Key, owner.Reason(err))
		}
		if kind == table.KindAppRestart && !app.Stopped {
			return nil // the same release runs on the same hosts afterwards
		}
		if err := s.requireDelegated(ctx, *r, &release.Definition); err != nil || kind != table.KindAppPromote {
			return err
		}
		return app.checkCanaries()
	})
	if err != nil {
		return nil, err
	}
	return s.submit(ctx, kind, r.String())
}

// checkCanaries rejects a promotion unless all canaries are healthy now. If one fails just afterwards,
// the rollout itself goes no further.
func (a *appView) checkCanaries() error {
	p, err := a.loadProgress()
	if err != nil || p.Phase != table.PhaseAwaitingPromotion || p.obstacle() == "" {
		return err
	}
	return errs.New(errs.FailedPrecond, "release %d of app %s cannot be promoted: %s; wait for the canary to recover, or roll back",
		p.Release, a.Key, p.obstacle())
}

// submit proposes a command, and returns its app afterwards.
func (s *Service) submit(ctx context.Context, kind command.Kind, app string) (*api.App, error) {
	if err := s.Submit(ctx, kind, &table.AppName{Key: app}); err != nil {
		return nil, err
	}
	return s.status(ctx, replica.Stale, app)
}
