package table

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The commands of apps.
const (
	KindAppApply     command.Kind = 0x6020 // ApplyApp; the result is AppApplied
	KindAppPromote   command.Kind = 0x6021 // AppName
	KindAppRollBack  command.Kind = 0x6022 // RollBackApp
	KindAppRestart   command.Kind = 0x6023 // AppName
	KindAppStop      command.Kind = 0x6024 // AppName
	KindAppDelete    command.Kind = 0x6025 // AppName
	KindAppAdvance   command.Kind = 0x6026 // Advance
	KindAppReport    command.Kind = 0x6027 // ReportInstances
	KindAppRevoke    command.Kind = 0x6028 // RevokeFromRelease
	KindAppHook      command.Kind = 0x6029 // UpdateHook
	KindAppAdvanceV3 command.Kind = 0x602a // Advance, with an action of clusterversion.AgentProtocol
)

func registerApps(reg *state.Registry, areas Areas) {
	reg.Table(Apps, "apps")
	statetable.Versioned(reg, Apps, func(x *App) any { return x.Revision })
	reg.Table(AppReleases, "app_releases")
	reg.Table(AppPins, "app_pins")
	reg.Table(AppInstances, "app_instances")
	reg.Table(AppReports, "app_reports")
	reg.Table(AppRestores, "app_restores")

	reg.Handle(KindAppApply, "app_apply", clusterversion.Hosts, statetable.WithCommand(func(tx *state.Tx, cmd *command.Command, p ApplyApp) ([]byte, error) {
		return applyApp(tx, cmd, p, areas)
	}))
	reg.Handle(KindAppPromote, "app_promote", clusterversion.Hosts, onApp(promoteApp))
	reg.Handle(KindAppRollBack, "app_rollback", clusterversion.Hosts, statetable.Decoded(applyRollBack))
	reg.Handle(KindAppRestart, "app_restart", clusterversion.Hosts, onApp(restartApp))
	reg.Handle(KindAppStop, "app_stop", clusterversion.Hosts, onApp(stopApp))
	reg.Handle(KindAppDelete, "app_delete", clusterversion.Hosts, onApp(deleteApp))
	reg.Handle(KindAppAdvance, "app_advance", clusterversion.Hosts, statetable.Decoded(applyAdvance))
	reg.Handle(KindAppReport, "app_report", clusterversion.Hosts, statetable.Decoded(applyInstanceReport))
	reg.Handle(KindAppRevoke, "app_revoke", clusterversion.Owners, statetable.Decoded(applyRevoke))
	reg.Handle(KindAppHook, "app_hook", clusterversion.AgentProtocol, statetable.Decoded(applyUpdateHook))
	reg.Handle(KindAppAdvanceV3, "app_advance_v3", clusterversion.AgentProtocol, statetable.Decoded(applyAdvance))
	statetable.OnClockBack(reg, AppReleases, func(r *Release, _, now int64) {
		if h := r.Hook; h != nil && h.State == api.Running && h.Started.UnixNano() > now {
			h.Started = time.Unix(0, now).UTC()
		}
	})
	state.Payload[ApplyApp](reg, KindAppApply)
	state.Payload[RollBackApp](reg, KindAppRollBack)
	reg.Audited(KindAppApply, KindAppPromote, KindAppRollBack, KindAppRestart, KindAppStop, KindAppDelete)
	reg.Essential(KindAppStop, KindAppDelete, KindAppRevoke)
	reg.Unaudited("only the outcome of a rollout matters later, and the applier records it explicitly", KindAppAdvance, KindAppAdvanceV3)
	reg.Unaudited("the release keeps the outcome, and the applier records the start explicitly", KindAppHook)
	reg.Unaudited("hosts report the state of processes", KindAppReport)
	reg.Unaudited("it follows from a change of users or roles, which is audited", KindAppRevoke)
	reg.OnRestored(loseUnfinishedHooks)
	reg.OnRestored(skipReleases)

	areas.AddUser("apps", func(r state.Reader, area string) (used bool) {
		_ = ScanApps(r, area, "", func(*App) (bool, error) { used = true; return false, nil })
		return used
	})
}

// ApplyApp starts a release, unless the app has this definition already.
type ApplyApp struct {
	Area, Name string
	Definition
	Hashes      map[string]string // of the configuration values, by GROUP/KEY
	IfRevision  uint64            // if not 0, the app must have this revision
	Owner       owner.Owner
	HookTimeout int64 // 0 if the definition has no before_release
}

// Fields is the stored form.
func (p *ApplyApp) Fields(c *record.Codec) {
	c.String(&p.Area)
	c.String(&p.Name)
	p.Definition.Fields(c)
	c.StringMap(&p.Hashes)
	c.Uint(&p.IfRevision)
	if c.Since(clusterversion.Owners, !p.Owner.IsZero() || p.HookTimeout != 0) {
		p.Owner.Fields(c)
	}
	if c.Since(clusterversion.AgentProtocol, p.HookTimeout != 0) {
		c.Int(&p.HookTimeout)
	}
}

// AppApplied is the result of ApplyApp.
type AppApplied struct{ Changed bool }

// Fields is the stored form.
func (a *AppApplied) Fields(c *record.Codec) { c.Bool(&a.Changed) }

func applyApp(tx *state.Tx, cmd *command.Command, p ApplyApp, areas Areas) ([]byte, error) {
	app, err := appToApply(tx, &p, areas)
	if err != nil {
		return nil, err
	}
	releases, err := Releases(tx, app.Key)
	if err != nil {
		return nil, err
	}

	configChanged := app.rememberConfig(p.Hashes, releases)
	appliedChanged := tx.AtLeastVersion(clusterversion.AppliedDefinitions) && app.rememberApplied(&p, releases)
	if i := slices.IndexFunc(releases, func(r Release) bool { return r.Number == app.Target() && r.Digest == p.Digest }); i >= 0 {
		if takeOver(tx, app, &releases[i], &p) {
			publishApp(tx, app)
		} else if configChanged || appliedChanged {
			tx.Note(state.Note{})
			putApp(tx, app)
		}
		return record.Encode(&AppApplied{}), nil
	}

	skipped, err := lastSkippedRelease(tx, app)
	if err != nil {
		return nil, err
	}
	if err := supersede(tx, app); err != nil {
		return nil, err
	}
	app.Latest = max(app.Latest, skipped) + 1
	release := &Release{
		Number:     app.Latest,
		Actor:      cmd.Actor,
		Created:    txTime(tx),
		Definition: p.Definition,
		State:      api.ReleaseRollingOut,
		Owner:      p.Owner,
	}
	if p.HookTimeout != 0 {
		release.Hook = &Hook{State: api.Queued, Timeout: p.HookTimeout}
	}
	putRelease(tx, app.Key, release)
	if err := pruneReleases(tx, app, releases); err != nil {
		return nil, err
	}

	app.Failure = ""
	beginRollout(tx, app, RolloutRelease, app.Latest)
	noteApp(tx, app, state.SetAction(app.Latest > 1), fmt.Sprintf("release %d", app.Latest))
	publishApp(tx, app)
	return record.Encode(&AppApplied{Changed: true}), nil
}

// takeOver gives a release to the user who has applied it unchanged, and reports whether that changed it.
// Its needs become those that this user was checked for: an item may have ceased to refer to a secret.
func takeOver(tx *state.Tx, app *App, release *Release, p *ApplyApp) bool {
	if !release.Owner.TakeOver(tx, p.Owner, "app", app.Key) {
		if p.Owner.IsZero() || slices.Equal(release.Needs, p.Needs) {
			return false
		}
		tx.Note(state.Note{})
	}

	release.Needs = p.Needs
	release.Revoked = nil
	putRelease(tx, app.Key, release)
	return true
}

// appToApply checks an ApplyApp, and returns its app, which may be a new one.
func appToApply(tx *state.Tx, p *ApplyApp, areas Areas) (*App, error) {
	if !areas.Exists(tx, p.Area) {
		return nil, errs.New(errs.NotFound, "area: area %q not found", p.Area).With(errs.Detail{Field: "area", Value: p.Area})
	}
	for _, platform := range record.SortedKeys(nil, p.Packages) {
		if _, ok := GetPackage(tx, api.AppRef{Area: p.Area, Name: p.Name}, p.Packages[platform]); !ok {
			return nil, errs.New(errs.NotFound, "package.%s: package %s not found; upload it for this app first", platform, p.Packages[platform]).
				With(errs.Detail{Field: "package." + platform, Value: p.Packages[platform]})
		}
	}

	key := p.Area + "/" + p.Name
	if p.IfRevision != 0 {
		return getAppAt(tx, key, p.IfRevision)
	}
	if app, err := statetable.Get[App](tx, Apps, []byte(key)); app != nil {
		return app, err
	}

	if apps := TallyApps(tx, levelsIn(tx, areas)); !apps.allows(tx, p.Area, 1) {
		return nil, errs.New(errs.QuotaExceeded, "name: too many apps: %s, which is the maximum; delete one first", apps.Usage()).
			With(errs.Detail{Field: "name", Value: p.Name, Limit: strconv.Itoa(api.MaxApps) + " apps"})
	}
	return &App{Key: key, Incarnation: tx.Next()}, nil
}

// getAppAt returns an app if it has not changed since the leader read it.
func getAppAt(r state.Reader, key string, revision uint64) (*App, error) {
	app, err := GetApp(r, key)
	if err == nil && app.Revision != revision {
		return nil, errs.New(errs.RevisionMismatch, "app %s has changed since revision %d", key, revision)
	}
	return app, err
}

// rememberConfig updates Config, and reports whether it has changed. It keeps the items of the
// completed release, to which the app may return.
func (a *App) rememberConfig(hashes map[string]string, releases []Release) bool {
	config := map[string]string{}
	for i := range releases {
		if releases[i].Number != a.Current && releases[i].Number != a.Fallback {
			continue
		}
		for _, item := range record.SortedKeys(nil, releases[i].Config) {
			config[item] = a.Config[item]
		}
	}
	maps.Copy(config, hashes)

	changed := !maps.Equal(config, a.Config)
	a.Config = config
	return changed
}

// rememberApplied updates Applied, and reports whether LastApplied has changed.
func (a *App) rememberApplied(p *ApplyApp, releases []Release) bool {
	last := a.LastApplied(releases)
	a.Applied = p.SpecHash()
	if p.IfRevision != 0 { // the command derives from a stored release
		a.Applied = last
	}
	return a.Applied != last
}

// PreviousRelease returns the number of the release that the current one replaced, 0 for none. If an
// earlier version has not stored that, it is the last completed one before it.
func PreviousRelease(app *App, releases []Release) (number uint64) {
	for i := range releases {
		if r := &releases[i]; r.Number < app.Current && r.State == api.ReleaseCompleted {
			number = r.Number
		} else if r.Number == app.Current && r.Previous != 0 {
			return r.Previous
		}
	}
	return number
}

// pruneReleases makes room for one more release. However many releases fail, the completed one and
// the one before it stay.
func pruneReleases(tx *state.Tx, app *App, releases []Release) error {
	if len(releases) < api.KeptReleases {
		return nil
	}

	needed := []uint64{app.Current, PreviousRelease(app, releases), app.Fallback, app.Hook}
	oldest := releases[slices.IndexFunc(releases, func(r Release) bool { return !slices.Contains(needed, r.Number) })].Number
	tx.Delete(AppReleases, ReleaseKey(app.Key, oldest))
	return deletePins(tx, app, func(pin *Pin) bool { return pin.Release == oldest })
}

// PackagesInUse returns the hashes of the packages that any kept release names, and of those
// that a current, previous or rolling release names.
func PackagesInUse(r state.Reader) (all, recent map[string]bool) {
	all = map[string]bool{}
	recent = map[string]bool{}
	_ = ScanApps(r, "", "", func(app *App) (bool, error) {
		releases, _ := Releases(r, app.Key) // a damaged row fails every other use of its app
		isRecent := map[uint64]bool{app.Current: true, app.Target(): true, app.Fallback: true, PreviousRelease(app, releases): true}
		_ = ScanPins(r, app.Key, func(_ string, pin *Pin) {
			isRecent[pin.Release] = true
			isRecent[pin.Kept] = true
		})

		for i := range releases {
			for _, platform := range record.SortedKeys(nil, releases[i].Packages) {
				hash := releases[i].Packages[platform]
				all[hash] = true
				if isRecent[releases[i].Number] {
					recent[hash] = true
				}
			}
		}
		return true, nil
	})
	return all, recent
}

func putApp(tx *state.Tx, app *App) {
	app.Revision = tx.Next()
	tx.Put(Apps, []byte(app.Key), record.Encode(app))
	tx.Emit(TopicApps, []byte(app.Key), AppEvent{})
}

// publishApp is putApp for a change that may concern any host.
func publishApp(tx *state.Tx, app *App) {
	putApp(tx, app)
	WakeAgents(tx)
}

func putRelease(tx *state.Tx, app string, release *Release) {
	tx.Put(AppReleases, ReleaseKey(app, release.Number), record.Encode(release))
}

func noteApp(tx *state.Tx, app *App, action, detail string) {
	tx.Note(state.Note{Kind: "app", Name: []byte(app.Key), Action: action, Detail: detail})
}

func txTime(tx *state.Tx) time.Time { return time.Unix(0, tx.Time()).UTC() }
