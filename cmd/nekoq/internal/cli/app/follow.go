package app

import (
	"context"
	"fmt"
	"slices"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/hosts/api"
	manifestapi "nekoq/manifest/api"
)

// FollowReleases waits for the releases of a manifest's apps, and fails if one of them has failed. It prints to standard
// error only, so that the output of the apply stays one document.
func FollowReleases(ctx context.Context, state *invocation.State, apps client.Apps, releases []manifestapi.ItemRelease) error {
	a := &app{State: state}
	var failed []string
	for _, release := range releases {
		ref := api.AppRef{Area: release.Area, Name: release.Name}
		failure, err := a.followItem(ctx, apps, ref, release)
		if err != nil {
			return err
		}
		if failure != "" {
			failed = append(failed, shortName(ref)+": "+failure)
		}
	}
	if len(failed) == 0 {
		return nil
	}

	// The failures come last, where the reader of a CI log looks for them.
	for _, failure := range failed {
		a.Notef("%s", output.Printable([]byte(failure), 0))
	}
	return exit.Status(exit.Error)
}

// followItem returns why the release of an app's item was no success, or "". A user's rollback or stop before the apply is none.
func (a *app) followItem(ctx context.Context, apps client.Apps, ref api.AppRef, item manifestapi.ItemRelease) (failure string, err error) {
	if !item.IsNew {
		history, err := apps.Releases(ctx, ref)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(history, func(r api.Release) bool {
			return r.Number == item.Number && (r.State == api.ReleaseCompleted || r.State == api.ReleaseSuperseded)
		}) {
			return "", nil
		}
	}

	start, err := apps.Get(ctx, ref)
	if err != nil {
		return "", err
	}
	if start.Blocked != "" && start.Latest.State == api.ReleaseRollingOut { // its rollout is paused
		return fmt.Sprintf("release %d cannot start: %s", item.Number, start.Blocked), nil
	}

	a.Notef("%s: following release %d", shortName(ref), item.Number)
	p := a.newProgress(&start)
	failure, err = p.awaitRelease(ctx, apps, item.Number)
	if failure == "" && err == nil && p.last.Rollout == nil {
		a.Notef("%s: %s", shortName(ref), describeCurrent(&p.last))
	}
	return failure, err
}
