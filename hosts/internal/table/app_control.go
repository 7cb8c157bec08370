package table

import (
	"fmt"
	"strings"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// AppName is the payload of the commands that only name an app.
type AppName struct{ Key string }

// Fields is the stored form.
func (p *AppName) Fields(c *record.Codec) { c.String(&p.Key) }

func onApp(apply func(tx *state.Tx, app *App) error) state.Applier {
	return statetable.Decoded(func(tx *state.Tx, p AppName) ([]byte, error) {
		app, err := GetApp(tx, p.Key)
		if err != nil {
			return nil, err
		}
		return nil, apply(tx, app)
	})
}

func promoteApp(tx *state.Tx, app *App) error {
	switch r := app.Rollout; {
	case r == nil || r.Phase == PhaseBatches:
		return errs.New(errs.FailedPrecond, "app %s has no release that awaits promotion", app.Key)
	case r.Phase != PhaseAwaitingPromotion:
		return errs.New(errs.FailedPrecond, "release %d of app %s has no healthy canary yet; wait for the state %s",
			r.Release, app.Key, api.AppAwaitingPromotion)
	}

	app.Rollout.Phase = PhaseBatches
	noteApp(tx, app, "promote", fmt.Sprintf("release %d", app.Rollout.Release))
	putApp(tx, app)
	return nil
}

// RollBackApp returns an app to a completed release.
type RollBackApp struct {
	Key         string
	Incarnation uint64
	Release     uint64
	Hashes      map[string]string // of the present values of the release's configuration items
	Owner       owner.Owner       // replaces that of the release, unless it is zero
	IfLatest    uint64            // unless 0, the app's latest release when Release was chosen as the default
}

// Fields is the stored form.
func (p *RollBackApp) Fields(c *record.Codec) {
	c.String(&p.Key)
	c.Uint(&p.Incarnation)
	c.Uint(&p.Release)
	c.StringMap(&p.Hashes)
	if c.Since(clusterversion.Owners, !p.Owner.IsZero() || p.IfLatest != 0) {
		p.Owner.Fields(c)
	}
	if c.Since(clusterversion.ConditionalRollback, p.IfLatest != 0) {
		c.Uint(&p.IfLatest)
	}
}

func applyRollBack(tx *state.Tx, p RollBackApp) ([]byte, error) {
	app, err := GetApp(tx, p.Key)
	if err != nil {
		return nil, err
	}
	if app.Incarnation != p.Incarnation {
		return nil, errs.New(errs.Conflict, "app %s was deleted and created again during the request", app.Key)
	}
	if p.IfLatest != 0 && p.IfLatest != app.Latest {
		return nil, errs.New(errs.Conflict, "app %s got release %d during the request; check it, and roll back again", app.Key, app.Latest)
	}
	release, err := GetRelease(tx, app.Key, p.Release)
	if err != nil {
		return nil, err
	}
	if release.State != api.ReleaseCompleted {
		return nil, errs.New(errs.FailedPrecond,
			"release: release %d of app %s has not completed (it is %s); choose a completed one, or apply its definition again",
			p.Release, app.Key, strings.ReplaceAll(release.State, "_", " ")).With(errs.Detail{Field: "release"})
	}

	runsTarget := app.Rollout == nil && !app.Stopped
	isRollingBack := app.Rollout != nil && app.Rollout.Kind == RolloutRollback
	if app.Target() == p.Release && (runsTarget || isRollingBack) {
		return nil, nil
	}

	if !p.Owner.IsZero() {
		release.Owner = p.Owner
		release.Revoked = nil
		putRelease(tx, app.Key, release)
	}
	if err := supersede(tx, app); err != nil {
		return nil, err
	}
	releases, err := Releases(tx, app.Key)
	if err != nil {
		return nil, err
	}
	app.rememberConfig(p.Hashes, releases)
	app.Failure = ""
	app.Fallback = 0
	if p.Release != app.Current && upgraded(tx) {
		app.Fallback = p.Release
	}
	beginRollout(tx, app, RolloutRollback, p.Release)
	noteApp(tx, app, "rollback", fmt.Sprintf("to release %d", p.Release))
	publishApp(tx, app)
	return nil, nil
}

func restartApp(tx *state.Tx, app *App) error {
	if r := app.Rollout; r != nil && r.Kind != RolloutRestart {
		return errs.New(errs.FailedPrecond, "app %s is moving to release %d; wait for that rollout to end, or stop the app first",
			app.Key, r.Release)
	}
	if app.Current == 0 {
		return errs.New(errs.FailedPrecond, "app %s has no completed release; apply its definition again", app.Key)
	}

	beginRollout(tx, app, RolloutRestart, app.Current)
	if app.Stopped { // nothing runs, so all hosts start at once
		app.Stopped = false
		app.Step = app.Rollout.Step
	}
	app.Failure = ""
	noteApp(tx, app, "restart", "")
	publishApp(tx, app)
	return nil
}

func stopApp(tx *state.Tx, app *App) error {
	if app.Stopped && app.Rollout == nil {
		return nil
	}
	if err := supersede(tx, app); err != nil {
		return err
	}
	if err := deletePins(tx, app, nil); err != nil {
		return err
	}

	app.Stopped = true
	app.Held = false
	app.Failure = ""
	app.Current = app.LastGood()
	app.Fallback = 0
	noteApp(tx, app, "stop", "")
	publishApp(tx, app)
	return nil
}

// deleteApp leaves the instances to the next report of each host. They carry the incarnation, so
// that a new app of the same name ignores them.
func deleteApp(tx *state.Tx, app *App) error {
	deleteOwned(tx, AppReleases, app.Key)
	deleteOwned(tx, AppPins, app.Key)
	tx.Delete(Apps, []byte(app.Key))

	tx.Emit(TopicApps, []byte(app.Key), AppEvent{Deleted: true})
	noteApp(tx, app, state.Deleted, "")
	WakeAgents(tx)
	return nil
}
