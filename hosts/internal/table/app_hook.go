package table

import (
	"fmt"
	"strings"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Hook is the one run of a release's before_release command.
//
// The leader assigns it to a host. That host's agent claims it with a random token that it keeps only in
// memory until the start, and the first claim alone is accepted. So no crash or lost disk repeats the command.
type Hook struct {
	State             string // api.HookRun.State
	Timeout           int64
	Host              HostID
	Claim             string    // until settle clears it
	Started, Finished time.Time // Started is the time of the assignment
	Error, Output     string
}

// Fields is the stored form.
func (h *Hook) Fields(c *record.Codec) {
	c.String(&h.State)
	c.Int(&h.Timeout)
	h.Host.Fields(c)
	c.String(&h.Claim)
	c.Time(&h.Started)
	c.Time(&h.Finished)
	c.String(&h.Error)
	c.String(&h.Output)
}

// Deadline returns when the assigned hook times out.
func (h *Hook) Deadline() time.Time { return h.Started.Add(time.Duration(h.Timeout)) }

// IsAssumedLost reports whether the hook has begun, and was given up without a report from its host.
func (h *Hook) IsAssumedLost() bool { return h.State == api.Lost && h.Claim != "" }

// settle records that the host has nothing more to report.
func (h *Hook) settle(tx *state.Tx) {
	if tx.AtLeastVersion(clusterversion.LateResults) {
		h.Claim = ""
	}
}

// UpdateHook claims a hook, or with an Outcome ends it. It has no effect unless the hook is running on the
// host, or was assumed to be lost there.
type UpdateHook struct {
	Key                    string
	Incarnation, Release   uint64
	Host                   HostID
	Claim                  string
	Outcome, Error, Output string
}

// Fields is the stored form.
func (p *UpdateHook) Fields(c *record.Codec) {
	c.String(&p.Key)
	c.Uint(&p.Incarnation)
	c.Uint(&p.Release)
	p.Host.Fields(c)
	for _, s := range []*string{&p.Claim, &p.Outcome, &p.Error, &p.Output} {
		c.String(s)
	}
}

func applyUpdateHook(tx *state.Tx, p UpdateHook) ([]byte, error) {
	app, err := statetable.Get[App](tx, Apps, []byte(p.Key))
	if err != nil || app == nil || app.Incarnation != p.Incarnation {
		return nil, err
	}
	if app.Hook != p.Release {
		return nil, applyLateHook(tx, app, &p)
	}
	release, err := GetRelease(tx, app.Key, p.Release)
	if err != nil || release.Hook.Host != p.Host {
		return nil, err
	}

	switch hook := release.Hook; {
	case hook.Claim != "" && hook.Claim != p.Claim:
		hook.settle(tx) // an agent ends what is left of the command before it claims it
		err = endHook(tx, app, release, api.Lost, "the agent restarted"+mayHaveRun)
	case p.Outcome != "":
		hook.Output = p.Output
		hook.settle(tx)
		err = endHook(tx, app, release, p.Outcome, p.Error)
	case hook.Claim == "":
		hook.Claim = p.Claim
		putRelease(tx, app.Key, release)
		noteApp(tx, app, "run", fmt.Sprintf("before_release of release %d on host %s", release.Number, p.Host.Name))
	default:
		return nil, nil
	}
	putApp(tx, app)
	return nil, err
}

// applyLateHook replaces the assumed outcome of a hook. Its release stays failed, because it was rolled back.
func applyLateHook(tx *state.Tx, app *App, p *UpdateHook) error {
	if p.Outcome == "" || !tx.AtLeastVersion(clusterversion.LateResults) {
		return nil
	}
	release, err := statetable.Get[Release](tx, AppReleases, ReleaseKey(app.Key, p.Release))
	if err != nil || release == nil || release.Hook == nil {
		return err
	}
	hook := release.Hook
	if !hook.IsAssumedLost() || hook.Host != p.Host || hook.Claim != p.Claim {
		return nil
	}

	// The failure of the release has quoted the assumption.
	correction := "the host reported the outcome " + p.Outcome + " only after the release had failed"
	if app.Failure == fmt.Sprintf("release %d failed: %s", release.Number, release.Error) {
		app.Failure = strings.Replace(app.Failure, hook.Error, correction, 1)
	}
	release.Error = strings.Replace(release.Error, hook.Error, correction, 1)

	hook.State = p.Outcome
	hook.settle(tx)
	hook.Error = p.Error
	hook.Output = p.Output
	hook.Finished = txTime(tx)
	putRelease(tx, app.Key, release)
	noteApp(tx, app, "revise", fmt.Sprintf("before_release of release %d on host %s: %s", release.Number, p.Host.Name, p.Outcome))
	putApp(tx, app)
	return nil
}

func assignHook(tx *state.Tx, app *App, hosts []HostID) error {
	release, err := GetRelease(tx, app.Key, app.Rollout.Release)
	if err != nil {
		return err
	}
	if app.Hook != 0 || len(hosts) != 1 || release.Hook == nil || release.Hook.State != api.Queued {
		return errs.New(errs.FailedPrecond, "release %d of app %s has no command to assign", release.Number, app.Key)
	}

	app.Hook = release.Number
	release.Hook = &Hook{State: api.Running, Timeout: release.Hook.Timeout, Host: hosts[0], Started: txTime(tx)}
	putRelease(tx, app.Key, release)
	WakeAgent(tx, hosts[0].Name)
	return nil
}

const mayHaveRun = "; the command may have taken effect, and is not repeated"

// loseHook ends the running hook without a report.
func loseHook(tx *state.Tx, app *App, why string) error {
	release, err := GetRelease(tx, app.Key, app.Hook)
	if err != nil {
		return err
	}
	if release.Hook.Claim == "" {
		return endHook(tx, app, release, api.Skipped, why+"; the command did not begin")
	}
	return endHook(tx, app, release, api.Lost, why+mayHaveRun)
}

// endHook stores the outcome of a hook. Any but ok fails its release, unless that was superseded.
func endHook(tx *state.Tx, app *App, release *Release, outcome, why string) error {
	hook := release.Hook
	app.Hook = 0
	hook.State = outcome
	hook.Error = why
	hook.Finished = txTime(tx)
	putRelease(tx, app.Key, release)
	WakeAgents(tx)

	if outcome == api.OK || release.State != api.ReleaseRollingOut {
		return nil
	}
	why = "before_release: " + why
	if hook.Host.Name != "" {
		why = "host " + hook.Host.Name + ": " + why
	}
	return failRollout(tx, app, why)
}

// skipHook ends the hook of a release whose rollout is over, unless it has begun. That one runs to its end.
func skipHook(app *App, release *Release) {
	if hook := release.Hook; hook != nil && !api.IsFinal(hook.State) && hook.Claim == "" {
		hook.State = api.Skipped
		if app.Hook == release.Number {
			app.Hook = 0
		}
	}
}

// loseUnfinishedHooks keeps a restored cluster from repeating a hook that ran after its backup was taken.
func loseUnfinishedHooks(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}

	var apps []*App
	err := ScanApps(tx, "", "", func(app *App) (bool, error) {
		if app.Hook != 0 || app.Rollout != nil {
			apps = append(apps, app)
		}
		return true, nil
	})
	if err != nil {
		return err
	}

	for _, app := range apps {
		releases, err := Releases(tx, app.Key)
		if err != nil {
			return err
		}
		for _, release := range releases {
			if release.Hook == nil || api.IsFinal(release.Hook.State) {
				continue
			}
			if err := endHook(tx, app, &release, api.Lost, "the cluster was restored from a backup"+mayHaveRun); err != nil {
				return err
			}
			putApp(tx, app)
		}
	}
	return nil
}
