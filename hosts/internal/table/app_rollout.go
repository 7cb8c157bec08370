package table

import (
	"bytes"
	"fmt"
	"slices"

	"nekoq/hosts/api"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// HostID names one enrolment of a host.
type HostID struct {
	Name      string
	Enrolment uint64 // Host.Revision
}

// Fields is the stored form.
func (h *HostID) Fields(c *record.Codec) {
	c.String(&h.Name)
	c.Uint(&h.Enrolment)
}

// AdvanceAction is a step of a rollout.
type AdvanceAction uint8

// The steps of a rollout.
const (
	AdvanceMove     AdvanceAction = iota + 1 // pin Hosts to the release
	AdvancePhase                             // enter Phase
	AdvanceComplete                          // end the rollout; Hosts are held where they are
	AdvanceFail                              // end it for Reason; a rollback goes on
	AdvanceUnhold                            // after a rollout: let Hosts follow without a trial

	// Since clusterversion.AgentProtocol.
	AdvanceBeginTrial // after a rollout: let the held Hosts try the completed release
	AdvancePassTrial  // they keep it
	AdvanceFailTrial  // they return to the release that they ran, for Reason
	AdvanceAssignHook // let the one host in Hosts run the release's Hook
	AdvanceLoseHook   // end the running Hook for Reason
)

// Advance is a step that the leader has decided on. It is rejected if the app has changed since,
// so a step that is proposed twice, as during a change of leaders, takes effect once.
type Advance struct {
	Key      string
	Revision uint64
	Action   AdvanceAction
	Hosts    []HostID
	Phase    RolloutPhase
	Reason   string
	Pending  []string // AdvanceComplete: the hosts that follow later
}

// Fields is the stored form.
func (p *Advance) Fields(c *record.Codec) {
	c.String(&p.Key)
	c.Uint(&p.Revision)
	record.Uint(c, &p.Action)
	record.List(c, &p.Hosts, record.Struct)
	record.Uint(c, &p.Phase)
	c.String(&p.Reason)
	record.List(c, &p.Pending, (*record.Codec).String)
}

// Kind returns the kind of command for an action, so that older nodes never get one that they do not know.
func (a AdvanceAction) Kind() command.Kind {
	if a >= AdvanceBeginTrial {
		return KindAppAdvanceV3
	}
	return KindAppAdvance
}

// fits reports whether an action is possible in the state of an app.
func (a AdvanceAction) fits(app *App) bool {
	switch a {
	case AdvanceUnhold, AdvanceBeginTrial:
		return app.Rollout == nil
	case AdvancePassTrial, AdvanceFailTrial:
		return app.Held
	case AdvanceLoseHook:
		return app.Hook != 0
	}
	return app.Rollout != nil
}

func applyAdvance(tx *state.Tx, p Advance) ([]byte, error) {
	app, err := getAppAt(tx, p.Key, p.Revision)
	if err != nil {
		return nil, err
	}
	if !p.Action.fits(app) {
		return nil, errs.New(errs.FailedPrecond, "step %d does not fit the state of app %s", p.Action, app.Key)
	}

	switch p.Action {
	case AdvanceMove:
		err = moveHosts(tx, app, p.Hosts)
	case AdvancePhase:
		app.Rollout.Phase = p.Phase
	case AdvanceComplete:
		err = completeRollout(tx, app, &p)
		WakeAgents(tx)
	case AdvanceFail:
		err = failRollout(tx, app, p.Reason)
		WakeAgents(tx)
	case AdvanceUnhold:
		err = unhold(tx, app, p.Hosts)
	case AdvanceBeginTrial, AdvancePassTrial, AdvanceFailTrial:
		err = catchUp(tx, app, &p)
	case AdvanceAssignHook:
		err = assignHook(tx, app, p.Hosts)
	case AdvanceLoseHook:
		err = loseHook(tx, app, p.Reason)
	default:
		return nil, errs.Invalid("action", p.Action, "a step of a rollout")
	}
	if err == nil {
		putApp(tx, app)
	}
	return nil, err
}

func beginRollout(tx *state.Tx, app *App, kind RolloutKind, release uint64) {
	app.Rollout = &Rollout{Kind: kind, Phase: PhaseBatches, Release: release, Step: tx.Next(), Started: txTime(tx)}
	if kind == RolloutRelease {
		app.Rollout.Phase = PhaseStaging
	}
}

// endRollout ends the rollout, if there is one. If it is that of a new release, outcome records how.
func endRollout(tx *state.Tx, app *App, outcome func(*Release)) error {
	rollout := app.Rollout
	app.Rollout = nil
	if rollout == nil || rollout.Kind != RolloutRelease {
		return nil
	}

	release, err := GetRelease(tx, app.Key, rollout.Release)
	if err != nil {
		return fmt.Errorf("the release of a rollout is unreadable: %v", err) // not a rejection: rows were written
	}
	outcome(release)
	skipHook(app, release)
	putRelease(tx, app.Key, release)
	return nil
}

// supersede ends a rollout that another command replaces. Its hosts stay pinned until they are moved again.
func supersede(tx *state.Tx, app *App) error {
	return endRollout(tx, app, func(r *Release) { r.State = api.ReleaseSuperseded })
}

func completeRollout(tx *state.Tx, app *App, p *Advance) error {
	held := make([]*Pin, len(p.Hosts))
	for i, host := range p.Hosts {
		pin, err := heldPin(tx, app, host)
		if err != nil {
			return err
		}
		held[i] = pin
	}

	// A new step restarts an instance. A rollback leaves the hosts alone that had its release already,
	// so every host that has that release keeps its step.
	r := app.Rollout
	isRollback := r.Kind == RolloutRollback
	if !isRollback || r.Release != app.Current || app.Stopped {
		app.Step = r.Step
	}
	err := deletePins(tx, app, func(pin *Pin) bool { return !isRollback || pin.Release != r.Release || pin.Step == app.Step })
	if err == nil && r.Release != app.Current && upgraded(tx) {
		err = replaceCurrent(tx, app)
	}
	if err != nil {
		return err
	}
	for i, host := range p.Hosts {
		putPin(tx, app, host.Name, held[i])
	}

	app.Current = r.Release
	app.Stopped = false
	app.Held = len(held) > 0 || (app.Held && isRollback)
	noteApp(tx, app, "complete", fmt.Sprintf("release %d", r.Release))
	return endRollout(tx, app, func(r *Release) {
		r.State = api.ReleaseCompleted
		r.Pending = p.Pending
	})
}

// replaceCurrent prepares for the release of the rollout to become the current one.
func replaceCurrent(tx *state.Tx, app *App) error {
	release, err := GetRelease(tx, app.Key, app.Rollout.Release)
	if err != nil {
		return fmt.Errorf("the release of a rollout is unreadable: %v", err) // not a rejection: rows were written
	}

	// Going back leaves Previous alone, so that the next rollback goes further back.
	if app.Rollout.Kind == RolloutRelease {
		release.Previous = app.LastGood()
	} else if release.Number > app.Current {
		release.Previous = app.Current
	}
	if release.Previous != 0 {
		putRelease(tx, app.Key, release)
	}
	app.Fallback = 0
	app.Held = false

	// The pins that are left are those of hosts that had the release already.
	return ScanPins(tx, app.Key, func(host string, pin *Pin) {
		putPin(tx, app, host, &Pin{Enrolment: pin.Enrolment, Release: pin.Release, Step: pin.Step})
	})
}

func failRollout(tx *state.Tx, app *App, reason string) error {
	r := app.Rollout
	noteApp(tx, app, "fail", fmt.Sprintf("release %d", r.Release))
	if r.Kind == RolloutRollback { // there is nothing better to return to, so the hosts keep trying
		r.Stuck = reason
		return nil
	}

	if err := endRollout(tx, app, func(r *Release) {
		r.State = api.ReleaseFailed
		r.Error = reason
	}); err != nil {
		return err
	}
	app.Failure = fmt.Sprintf("release %d failed: %s", r.Release, reason)
	app.FailedAt = txTime(tx)
	switch {
	case r.Kind == RolloutRestart:
		app.Failure = "the restart failed: " + reason
	case app.Current == 0 || app.Stopped:
		app.Current = app.LastGood()
		app.Fallback = 0
		app.Held = false
		return deletePins(tx, app, nil)
	default:
		beginRollout(tx, app, RolloutRollback, app.LastGood())
	}
	return nil
}

// ReportInstances replaces the instances of a host.
type ReportInstances struct {
	Host      HostID
	Sequence  int64
	Instances []Instance
}

// Fields is the stored form.
func (p *ReportInstances) Fields(c *record.Codec) {
	p.Host.Fields(c)
	c.Int(&p.Sequence)
	record.List(c, &p.Instances, record.Struct)
}

// lastReport is a row of AppReports.
type lastReport struct{ Sequence int64 }

func (l *lastReport) Fields(c *record.Codec) { c.Int(&l.Sequence) }

// HasInstances reports whether the last report of a host had any instance.
func HasInstances(r state.Reader, host string) bool {
	start, end := ownedRange(host)
	return statetable.Any(r, AppInstances, start, end)
}

func applyInstanceReport(tx *state.Tx, p ReportInstances) ([]byte, error) {
	host, err := GetHost(tx, p.Host.Name)
	if err != nil {
		return nil, err
	}
	last, err := statetable.Get[lastReport](tx, AppReports, []byte(host.Name))
	if err != nil || host.Revision != p.Host.Enrolment || (last != nil && p.Sequence <= last.Sequence) {
		return nil, err
	}
	tx.Put(AppReports, []byte(host.Name), record.Encode(&lastReport{p.Sequence}))

	reported := make(map[string]bool, len(p.Instances))
	for i := range p.Instances {
		app := p.Instances[i].App
		reported[app] = true
		key := pairKey(host.Name, app)
		row := record.Encode(&p.Instances[i])
		if old, _ := tx.Get(AppInstances, key); !bytes.Equal(old, row) {
			tx.Put(AppInstances, key, row)
			tx.Emit(TopicApps, []byte(app), AppEvent{Report: true})
		}
	}
	start, end := ownedRange(host.Name)
	tx.Scan(AppInstances, start, end, func(key, _ []byte) bool {
		if !reported[string(key[len(host.Name)+1:])] {
			tx.Delete(AppInstances, slices.Clone(key))
		}
		return true
	})
	return nil, nil
}

// forgetInstances deletes the reports of a host that is removed.
func forgetInstances(tx *state.Tx, host string) {
	deleteOwned(tx, AppInstances, host)
	tx.Delete(AppReports, []byte(host))
}
