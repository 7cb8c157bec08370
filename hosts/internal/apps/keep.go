package apps

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// abandonedRelease is the release of an unchanged definition that the app has left. Applying that definition would
// undo a rollback or a stop, or repeat a failure.
type abandonedRelease struct {
	number   uint64
	reason   string
	takeOver *table.ApplyApp // see takeOverTarget
}

// findAbandoned returns nil if the definition should be applied.
func (s *Service) findAbandoned(ctx context.Context, ref api.AppRef, p *table.ApplyApp) (found *abandonedRelease, err error) {
	err = s.readApp(ctx, replica.Linearizable, ref.String(), func(app *appView) error {
		release, err := app.abandoned(p)
		if release == nil || err != nil {
			return err
		}
		found = &abandonedRelease{number: release.Number, reason: app.whyAbandoned(release)}
		found.takeOver, err = app.takeOverTarget(ctx, p)
		return err
	})
	if errs.Has(err, errs.NotFound) {
		return nil, nil
	}
	return found, err
}

// keep leaves an app as it is, except for its owner.
func (s *Service) keep(ctx context.Context, ref api.AppRef, release *abandonedRelease) (*api.AppliedApp, error) {
	if release.takeOver != nil {
		if err := s.Submit(ctx, table.KindAppApply, release.takeOver); err != nil {
			return nil, err
		}
	}

	app, err := s.status(ctx, replica.Stale, ref.String())
	if err != nil {
		return nil, err
	}
	return &api.AppliedApp{App: *app, Release: release.number, Kept: release.reason}, nil
}

// abandoned returns the newest release of a definition, if that is the one that was last applied, and the app has left it since.
func (a *appView) abandoned(p *table.ApplyApp) (*table.Release, error) {
	releases, err := table.Releases(a.view, a.Key)
	if err != nil || a.LastApplied(releases) != p.SpecHash() {
		return nil, err
	}
	defining, err := a.defining()
	if err != nil {
		return nil, err
	}

	if a.Target() != 0 && defining.Digest == p.Digest { // applying it starts nothing
		return nil, nil
	}
	hasNewConfig := !a.Stopped && a.isNewConfig(p.Hashes)
	if hasNewConfig && bytes.Equal(defining.Spec, p.Spec) { // the leader would start a release anyway
		return nil, nil
	}

	for _, release := range slices.Backward(releases) {
		if !bytes.Equal(release.Spec, p.Spec) {
			continue
		}
		isTarget := release.Number == a.Target() && !a.Stopped
		mayBeFixed := release.State == api.ReleaseFailed && hasNewConfig && release.Digest != p.Digest
		wasNeverTried := strings.HasPrefix(release.Reason, reasonIncomplete)
		if isTarget || mayBeFixed || wasNeverTried {
			break
		}
		return &release, nil
	}
	return nil, nil
}

// isNewConfig reports whether the app has yet to react to one of these values.
func (a *appView) isNewConfig(hashes map[string]string) bool {
	for item, hash := range hashes {
		if a.Config[item] != hash {
			return true
		}
	}
	return false
}

func (a *appView) whyAbandoned(release *table.Release) string {
	switch {
	case release.State == api.ReleaseFailed:
		return fmt.Sprintf("release %d has failed", release.Number)
	case a.Stopped:
		return "it was stopped"
	}
	return fmt.Sprintf("release %d was rolled back", release.Number)
}

// takeOverTarget returns the command that makes the caller the owner of the release that the app runs, as any apply
// does. Otherwise replacing the token of a CI job would block the app. It returns nil if the caller could not deploy it.
func (a *appView) takeOverTarget(ctx context.Context, p *table.ApplyApp) (*table.ApplyApp, error) {
	target, err := a.release(a.Target())
	if target == nil || err != nil || p.Owner.IsZero() {
		return nil, err
	}
	needs := slices.Concat(target.Needs, delegated(refOf(a.App), &target.Definition))
	if slices.ContainsFunc(needs, func(d auth.Demand) bool { return !a.service.May(ctx, d.Resource, d.Action) }) {
		return nil, nil
	}

	return &table.ApplyApp{
		Area: p.Area, Name: p.Name, Owner: p.Owner,
		Definition: table.Definition{Digest: target.Digest, Needs: target.Needs},
		Hashes:     maps.Clone(a.Config),
		IfRevision: a.Revision, // with another target, the digest would start a release
	}, nil
}
