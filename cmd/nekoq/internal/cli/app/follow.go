package app

import (
	"context"
	"fmt"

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

// followItem returns why the release of an app's item was no success, or "".
func (a *app) followItem(ctx context.Context, apps client.Apps, ref api.AppRef, item manifestapi.ItemRelease) (failure string, err error) {
	start, err := apps.Get(ctx, ref)
	if err != nil {
		return "", err
	}

	number := item.Number
	if !item.IsNew {
		history, err := apps.Releases(ctx, ref)
		if err != nil {
			return "", err
		}
		for _, release := range history {
			if release.Number == number && release.State == api.ReleaseFailed {
				return fmt.Sprintf("release %d failed: %s", number, release.Error), nil
			}
		}

		// A user's rollback or stop is no failure. But new configuration starts a release even after a rollback.
		if start.Latest.State != api.ReleaseRollingOut {
			return "", nil
		}
		number = start.Latest.Number
	}

	// These rollouts would wait for ever.
	switch {
	case start.Latest.State == api.ReleaseRollingOut && start.Blocked != "":
		return fmt.Sprintf("release %d cannot start: %s", number, start.Blocked), nil
	case start.Hosts == 0:
		return fmt.Sprintf("release %d runs nowhere until a host matches", number), nil
	}

	a.Notef("%s: following release %d", shortName(ref), number)
	p := a.newProgress(&start)
	failure, err = p.awaitRelease(ctx, apps, number)
	if failure == "" && err == nil && p.last.Rollout == nil {
		a.Notef("%s: %s", shortName(ref), describeCurrent(&p.last))
	}
	return failure, err
}
