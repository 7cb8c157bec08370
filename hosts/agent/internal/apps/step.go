package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/permit"
)

// step is the progress of the last step that the cluster asked for. It prepares the release while
// the old one runs, switches to it, and is done when it has been healthy for update.healthy_for.
type step struct {
	ID       uint64 `json:"id"`
	Release  uint64 `json:"release"`
	Switched bool   `json:"switched,omitempty"` // the release is the active one
	Done     bool   `json:"done,omitempty"`
	Error    string `json:"error,omitempty"`
}

// preparation downloads and unpacks a release in the background.
type preparation struct {
	job
	release *api.HostRelease
	cancel  context.CancelFunc
	result  chan error
	permit  *permit.Response // to switch to the release; set before the result
}

// job identifies a preparation.
type job struct {
	staging, repairing bool
	step, number       uint64
}

// follow makes task the wanted state.
func (a *app) follow(task api.AppTask) {
	a.Task = task
	if task.Stage == nil && a.StageError != "" {
		a.Staged, a.StageError = 0, "" // the same release can be staged again
	}

	switch run := task.Run; {
	case run == nil:
		a.Step = step{ID: task.Step}
		if a.Active != nil {
			a.activate(nil)
			a.setCompleted(nil)
			a.message = ""
		}
	case task.Step != a.Step.ID || run.Number != a.Step.Release:
		// After a step that failed or never began, the cluster asks for the old release, which may be running already.
		restored := !a.Step.Switched && a.Step.Release != run.Number && a.Active != nil && a.Active.Number == run.Number
		a.Step = step{ID: task.Step, Release: run.Number, Switched: restored}
		a.prepareAt, a.deadline = time.Time{}, time.Time{}
	}
}

// activate makes reconcile replace the process with one of the release.
func (a *app) activate(release *api.HostRelease) {
	if release == nil || a.Active == nil || release.Number != a.Active.Number {
		a.restarts = 0
	}
	if release != nil {
		a.Handles = release.Spec.Handles
	}
	a.Active, a.missing = release, false
	a.Generation++
	a.crashes = nil
	a.failures, a.startAt, a.deadline = 0, time.Time{}, time.Time{}
}

func (a *app) setCompleted(release *api.HostRelease) {
	if old := a.releaseDir(a.Completed); old != "" && old != a.releaseDir(release) {
		a.Spare = old
	}
	a.Completed = release
}

// needsSwitch reports whether the release of the step has yet to become the active one.
func (a *app) needsSwitch() bool {
	gaveUp := a.Step.Error != "" && a.Task.MayUndo && a.Active != nil
	return a.Task.Run != nil && !a.Step.Switched && !gaveUp
}

// prepareNext starts the preparation that is due, and cancels one that is no longer wanted.
func (a *app) prepareNext() {
	var next preparation
	switch stage := a.Task.Stage; {
	case a.needsSwitch() && !time.Now().Before(a.prepareAt):
		next.job = job{step: a.Step.ID, number: a.Step.Release}
		next.release = a.Task.Run
	case stage != nil && stage.Number != a.Staged:
		next.job = job{staging: true, number: stage.Number}
		next.release = stage
	case a.missing && !time.Now().Before(a.startAt):
		next.job = job{repairing: true, number: a.Active.Number}
		next.release = a.Active
	}

	if p := a.preparation; p != nil {
		if p.job == next.job {
			return
		}
		if p.staging && a.wantsStaged(p.number) && a.Step.Error != "" {
			return // retries of a failed step do not interrupt the staging of its successor
		}
	}
	a.cancelPreparation()
	if next.release == nil {
		return
	}

	a.prune()
	ctx, cancel := context.WithCancel(a.m.ctx)
	next.cancel = cancel
	next.result = make(chan error, 1)
	a.preparation = &next
	ref := &api.StepRef{AppRef: a.ref, Incarnation: a.Task.Incarnation, Step: next.step, Running: a.Active != nil}
	go func() { next.result <- a.prepareAndConfirm(ctx, &next, ref) }()
}

// prepareAndConfirm prepares a release. Before a switch it then asks the cluster, because the step may be long out of date.
func (a *app) prepareAndConfirm(ctx context.Context, p *preparation, step *api.StepRef) (err error) {
	limited, cancel := context.WithTimeout(ctx, time.Duration(p.release.Spec.Update.Deadline))
	defer cancel()
	if err := a.prepare(limited, p.release); err != nil || p.staging || p.repairing {
		return err
	}

	p.permit, err = permit.Await(ctx, func(ctx context.Context) (*api.Permit, error) { return a.m.cluster.ConfirmStep(ctx, step) })
	if err == nil && p.permit.Refusal != "" {
		return errors.New(p.permit.Refusal)
	}
	return err
}

func (a *app) wantsStaged(number uint64) bool {
	return a.Task.Stage != nil && a.Task.Stage.Number == number
}

func (a *app) cancelPreparation() {
	if p := a.preparation; p != nil {
		p.cancel()
		<-p.result
		a.preparation = nil
	}
}

// prepared handles the end of a preparation.
func (a *app) prepared(err error) {
	p := a.preparation
	p.cancel()
	a.preparation = nil

	switch {
	case a.m.ctx.Err() != nil: // interrupted by Close; the next agent tries again
	case p.repairing && err != nil:
		a.failed(err.Error(), 0)
	case p.repairing:
		a.missing = false
	case p.staging && err != nil:
		a.logger.Warn("cannot stage the release", "release", p.number, "error", err)
		a.Staged, a.StageError = p.number, clip(err.Error())
	case p.staging:
		a.Staged, a.StageError = p.number, ""
	case err != nil:
		a.prepareAt = time.Now().Add(a.m.maxBackoff)
		a.recordStepError(err.Error())
	case p.permit.Stale(): // the next preparation asks again
	default:
		a.Step.Switched, a.message = true, ""
		a.activate(p.release)
	}
}

// rewindStep takes back a switch whose process the last agent has not recorded, so that the cluster is asked again.
func (a *app) rewindStep() {
	if a.onTrial() && a.Task.MayUndo && a.Completed != nil {
		a.Step.Switched = false
		a.activate(a.Completed)
	}
}

// onTrial reports whether the active release has yet to complete its step.
func (a *app) onTrial() bool { return a.Step.Switched && !a.Step.Done }

// verdictDue returns when the step is done or fails unless something happens first, or zero for never.
// A step that has failed without an undo can still be done later.
func (a *app) verdictDue() time.Time {
	if !a.onTrial() {
		return time.Time{}
	}
	update := &a.Active.Spec.Update
	if a.deadline.IsZero() {
		a.deadline = time.Now().Add(time.Duration(update.Deadline))
	}

	switch i := a.instance; {
	case i != nil && i.health == api.InstanceHealthy:
		return i.healthySince.Add(time.Duration(update.HealthyFor))
	case a.Step.Error == "":
		return a.deadline
	}
	return time.Time{}
}

func (a *app) judgeStep() {
	i := a.instance
	if i == nil || i.health != api.InstanceHealthy {
		reason := fmt.Sprintf("not healthy within %s", a.Active.Spec.Update.Deadline)
		if i != nil && i.checkError != nil {
			reason += ": " + i.checkError.Error()
		}
		a.failStep(reason)
		return
	}

	a.awaitListing() // the next host leaves discovery as soon as this one is done
	if i.hasExited() || a.m.ctx.Err() != nil {
		return
	}
	a.logger.Info("the release is healthy", "release", a.Active.Number)
	a.Step.Done, a.Step.Error = true, ""
	a.crashes = nil // or the crashes before this verdict would fail the rollout after it
	a.setCompleted(a.Active)
	if a.preparation == nil {
		a.prune()
	}
}

// failStep fails the step if the active release is on trial, and undoes it if that is allowed.
func (a *app) failStep(reason string) {
	if !a.onTrial() {
		return
	}
	a.recordStepError(reason)

	if a.Task.MayUndo && a.Completed != nil && a.Completed.Number != a.Active.Number {
		a.logger.Warn("returning to the previous release", "release", a.Completed.Number)
		a.message = fmt.Sprintf("release %d failed: %s", a.Active.Number, reason)
		a.Step.Switched, a.prepareAt = false, time.Now().Add(a.m.maxBackoff)
		a.activate(a.Completed)
	}
}

// recordStepError keeps the first error of a step.
func (a *app) recordStepError(reason string) {
	if a.Step.Error == "" {
		a.logger.Warn("the release failed", "release", a.Step.Release, "error", reason)
	}
	a.Step.Error = cmp.Or(a.Step.Error, clip(reason))
}
