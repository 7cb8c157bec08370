package client

import (
	"context"
	"errors"
	"io"
	"iter"

	"nekoq/hosts/api"
	"nekoq/services/errs"
)

// The types of apps.
type (
	App        = api.App
	AppRef     = api.AppRef
	AppSpec    = api.AppSpec
	AppRelease = api.Release
)

// Apps manages programs that agents keep running on hosts. Upload their packages with
// Client.Packages first.
type Apps struct{ c *Client }

// Apps returns the API of apps and releases.
func (c *Client) Apps() Apps { return Apps{c} }

// Apply creates or updates an app. A changed definition starts a release, which Wait follows.
func (a Apps) Apply(ctx context.Context, app AppRef, spec AppSpec) (api.AppliedApp, error) {
	return value(Call(ctx, a.c, &api.ApplyApp, &api.ApplyAppRequest{AppRef: app, AppSpec: spec}))
}

// List returns the apps of an area without their instances. An empty area means all areas.
func (a Apps) List(ctx context.Context, area string) ([]App, error) {
	r := api.ListAppsRequest{Area: area}
	return appendPages(ctx, a.c, []App{}, &api.ListApps, &r, &r.Page, func(l *api.AppList) ([]App, string) {
		return l.Apps, l.NextPageToken
	})
}

// Get returns an app with its rollout and instances.
func (a Apps) Get(ctx context.Context, app AppRef) (App, error) {
	return value(Call(ctx, a.c, &api.GetApp, &app))
}

// Watch yields an app at once and after each change. It ends after the first error.
func (a Apps) Watch(ctx context.Context, app AppRef) iter.Seq2[App, error] {
	return func(yield func(App, error) bool) {
		stream, err := Watch(ctx, a.c, &api.WatchApp, func() *AppRef { return &app })
		if err != nil {
			yield(App{}, err)
			return
		}
		defer stream.Close()

		for {
			state, err := value(stream.Next(ctx))
			if errors.Is(err, io.EOF) {
				err = errs.New(errs.NotFound, "app %s was deleted", app)
			}
			if !yield(state, err) || err != nil {
				return
			}
		}
	}
}

// Wait follows a release until it has an outcome or awaits promotion, and returns it. A release
// that did not complete is not an error: check its State. progress may be nil.
func (a Apps) Wait(ctx context.Context, app AppRef, release uint64, progress func(App)) (AppRelease, error) {
	for state, err := range a.Watch(ctx, app) {
		if err != nil {
			return AppRelease{}, err
		}
		if progress != nil {
			progress(state)
		}

		if state.Latest.Number != release {
			break
		}
		if state.Latest.State != api.ReleaseRollingOut || state.State == api.AppAwaitingPromotion {
			return state.Latest, nil
		}
	}

	releases, err := a.Releases(ctx, app)
	if err != nil {
		return AppRelease{}, err
	}
	for _, r := range releases {
		if r.Number == release {
			return r, nil
		}
	}
	return AppRelease{}, errs.New(errs.NotFound, "app %s has no release %d", app, release)
}

// Releases returns the history of an app, newest first.
func (a Apps) Releases(ctx context.Context, app AppRef) ([]AppRelease, error) {
	list, err := value(Call(ctx, a.c, &api.ListReleases, &app))
	return list.Releases, err
}

// Promote continues a rollout after its canary.
func (a Apps) Promote(ctx context.Context, app AppRef) (App, error) {
	return value(Call(ctx, a.c, &api.PromoteApp, &app))
}

// Rollback returns to an earlier release. If release is 0, a running rollback keeps its target, any other
// rollout returns to the last completed release, and an app without a rollout returns to the completed
// release before the current one.
func (a Apps) Rollback(ctx context.Context, app AppRef, release uint64) (App, error) {
	return value(Call(ctx, a.c, &api.RollBackApp, &api.RollbackRequest{AppRef: app, Release: release}))
}

// Restart restarts an app in batches, or starts a stopped one.
func (a Apps) Restart(ctx context.Context, app AppRef) (App, error) {
	return value(Call(ctx, a.c, &api.RestartApp, &app))
}

// Stop stops an app on all hosts.
func (a Apps) Stop(ctx context.Context, app AppRef) (App, error) {
	return value(Call(ctx, a.c, &api.StopApp, &app))
}

// Delete stops an app and deletes it with its history.
func (a Apps) Delete(ctx context.Context, app AppRef) error {
	_, err := Call(ctx, a.c, &api.DeleteApp, &app)
	return err
}

// Logs reads the logs of an app from its hosts.
func (a Apps) Logs(ctx context.Context, r api.LogsRequest) ([]api.HostLog, error) {
	logs, err := value(Call(ctx, a.c, &api.GetAppLogs, &r))
	return logs.Hosts, err
}
