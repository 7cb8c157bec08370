package apps

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"nekoq/hosts/agent/internal/applog"
	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/api"
	"nekoq/hosts/internal/permit"
	"nekoq/internal/sleep"
	"nekoq/services/datafile"
)

const (
	hookDir  = "before_release" // the record and the output, until the cluster has the outcome
	hookFile = "run.json"       // in hookDir
)

// hookRecord is what the next agent needs to see a before_release command to its end. It never starts one from it.
type hookRecord struct {
	Report   api.HookReport     `json:"report"`
	Package  string             `json:"package,omitempty"` // directory
	Uses     []string           `json:"uses,omitempty"`
	Process  supervise.Identity `json:"process"`
	Deadline time.Time          `json:"deadline"`
	Copied   int64              `json:"copied,omitempty"` // how much of the output the app's log has
}

// hook runs a before_release command beside the app's goroutine, which reads only Package and Uses.
// Like an app, the command outlives its agent.
type hook struct {
	hookRecord
	app    *app // only for the fields that never change
	cancel context.CancelFunc
	done   chan struct{}

	output, appLog *applog.Log
}

// startHook starts the before_release command that the cluster has assigned to this host.
func (a *app) startHook() {
	release := a.Task.Stage
	if !a.Task.Hook || release == nil || release.Spec.BeforeRelease == nil {
		a.hooked = 0
		return
	}
	if a.hook != nil || a.hooked == release.Number {
		return
	}

	report := api.HookReport{AppRef: a.ref, Incarnation: a.Task.Incarnation, Release: release.Number, Claim: rand.Text()}
	h, ctx := a.newHook(hookRecord{Report: report, Package: a.releaseDir(release), Uses: release.Spec.Uses})
	spec, err := a.hookProcess(release)
	go func() {
		if err == nil {
			err = h.run(ctx, spec)
		}
		if err != nil && ctx.Err() == nil {
			h.end(api.Failed, "the command did not start: "+err.Error())
		}
		h.finish(ctx)
	}()
}

// adoptHook resumes waiting for the command that the last agent has started.
func (a *app) adoptHook() {
	var r hookRecord
	if err := datafile.LoadJSON(a.path(hookDir, hookFile), &r); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			a.logger.Warn("cannot read the record of before_release", "error", err)
		}
		return
	}

	h, ctx := a.newHook(r)
	_, err := a.serveSidecar(a.Active)
	if err = errors.Join(err, h.openOutput()); err != nil {
		a.logger.Warn("before_release continues without its sidecar or its output", "error", err)
	}
	go func() {
		if h.Report.Outcome == "" {
			h.resume(ctx)
		}
		h.finish(ctx)
	}()
}

func (a *app) newHook(r hookRecord) (*hook, context.Context) {
	if err := a.openLog(); err != nil {
		a.logger.Warn("cannot open the app's log", "error", err)
	}
	ctx, cancel := context.WithCancel(a.m.ctx)
	a.hook, a.hooked = &hook{hookRecord: r, app: a, appLog: a.log, cancel: cancel, done: make(chan struct{})}, r.Report.Release
	return a.hook, ctx
}

// closeHook kills a command that still runs, unless the agent is stopping.
func (a *app) closeHook() {
	if h := a.hook; h != nil {
		h.cancel()
		<-h.done
		a.hook = nil
	}
}

// serveSidecar opens the sidecar's ports for a release, which may be nil, and keeps those of the hook.
func (a *app) serveSidecar(release *api.HostRelease) (urls map[string]string, err error) {
	var uses []string
	if release != nil {
		uses = release.Spec.Uses
		_ = a.users.SetNamed(release.Spec.User) // launch reports a missing user
	}
	if a.hook != nil {
		uses = slices.Concat(uses, a.hook.Uses)
	}
	return a.m.sidecar.Serve(a.ref, uses, &a.users, a.telemetry)
}

func (a *app) hookTag() string { return a.tag + "-hook" }

// hookProcess describes the process of a release's before_release command.
func (a *app) hookProcess(release *api.HostRelease) (spec supervise.Spec, err error) {
	if reason := release.Rejection(); reason != "" {
		return spec, errors.New(reason)
	}
	if err := a.m.Allow(a.ref, release.Spec.User); err != nil {
		return spec, err
	}
	user, err := supervise.LookupUser(release.Spec.User)
	if err != nil {
		return spec, err
	}
	urls, err := a.serveSidecar(a.Active)
	if err != nil {
		return spec, err
	}

	// The data directory stays with the user of the release that runs.
	dir, command := a.workDir(release), release.Spec.BeforeRelease.Command
	if a.Active == nil || len(a.Active.Spec.Command) == 0 || a.Active.Spec.User == release.Spec.User {
		err = makePrivate(a.path(dataDir), user)
	} else if !hasDir(release) {
		dir = "/"
	}
	env := a.environment(release, &instance{}, user, urls)
	return supervise.Spec{
		Path: a.program(release, command), Args: command, Env: env, Dir: dir, User: user, Tag: a.hookTag(), Users: &a.users,
	}, err
}

func (h *hook) openOutput() (err error) {
	h.output, err = applog.Open(h.app.path(hookDir), &h.app.m.spools, h.app.logger)
	return err
}

func (h *hook) save() error {
	return h.app.m.Reserve.Lend(func() error { return datafile.SaveJSON(h.app.path(hookDir, hookFile), &h.hookRecord) })
}

// run claims the command, starts it and waits for its end. An error means that it has not started.
func (h *hook) run(ctx context.Context, spec supervise.Spec) (err error) {
	if err := errors.Join(supervise.KillStrays(ctx, spec.Tag), removeAll(h.app.path(hookDir)), h.openOutput()); err != nil {
		return err
	}
	if spec.Output, err = h.output.Output(spec.User.UID); err != nil {
		return err
	}
	defer spec.Output.Close()

	claim := func(ctx context.Context) (*api.Permit, error) { return h.app.m.cluster.ReportHook(ctx, &h.Report) }
	response, err := permit.Await(ctx, claim)
	if err == nil && response.Refusal == "" {
		if err = h.save(); err == nil && response.Stale() {
			response, err = permit.Await(ctx, claim)
		}
	}
	if err != nil || response.Deadline.IsZero() { // only an accepted claim has a deadline
		return err
	}

	process, err := supervise.Start(spec)
	if err != nil {
		return err
	}
	h.Process, h.Deadline = process.Identity(), response.Deadline
	if err := h.save(); err != nil {
		h.app.logger.Warn("cannot record the process of before_release", "error", err)
	}
	h.app.logger.Info("started before_release", "release", h.Report.Release, "pid", h.Process.PID)
	h.await(ctx, process)
	return nil
}

func (h *hook) resume(ctx context.Context) {
	if process, ok := supervise.Adopt(h.Process); ok {
		h.app.users.Add(process)
		h.await(ctx, process)
	} else if supervise.KillStrays(ctx, h.app.hookTag()) == nil {
		h.end(api.Lost, "the agent was not running when the command ended; it may have taken effect, and is not repeated")
	}
}

// await waits for the command's end or deadline, and then ends all of its processes.
func (h *hook) await(ctx context.Context, process *supervise.Process) {
	defer process.Release()
	var written <-chan struct{}
	if h.output != nil {
		written = h.output.Stored()
	}

	m, timeout := h.app.m, at(h.Deadline)
	for waiting := true; waiting; {
		select {
		case <-written:
			h.copyOutput()
		case <-process.Done():
			waiting = false
		case <-timeout:
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
	}

	outcome, reason := api.TimedOut, "the command did not finish within before_release.timeout"
	select {
	case <-process.Done():
		outcome, reason = api.Failed, "the command ended: "+process.Exit()
		if process.Succeeded() {
			outcome, reason = api.OK, ""
		}
	default:
		if m.ctx.Err() != nil {
			return
		}
	}
	h.end(outcome, reason)
	_ = process.Stop(context.WithoutCancel(ctx), "SIGTERM", 0) // fails only if its context ends
}

// copyOutput appends what the command has written to the app's log.
func (h *hook) copyOutput() {
	for h.appLog != nil {
		text, start, _ := h.output.ReadSince(h.Copied, maxLogBytes) // what cannot be read is left out
		h.appLog.Append(text)
		h.Copied = max(h.Copied, start+int64(len(text)))
		if len(text) < maxLogBytes {
			return
		}
	}
}

func (h *hook) end(outcome, reason string) {
	h.app.logger.Info("before_release ended", "release", h.Report.Release, "outcome", outcome, "reason", reason)
	h.Report.Outcome, h.Report.Error = outcome, clip(reason)
	_ = h.save() // without the record, the next agent reports an unknown outcome
}

// finish reports the outcome, if there is one, until the cluster has it.
func (h *hook) finish(ctx context.Context) {
	defer close(h.done)
	if h.output != nil {
		h.Report.Output, _, _ = h.output.Tail(math.MaxInt, api.MaxHookReportBytes)
		h.copyOutput()
		h.output.Close()
	}

	m := h.app.m
	for failures := 1; h.Report.Outcome != ""; failures++ {
		if _, err := m.cluster.ReportHook(ctx, &h.Report); err == nil || !sleep.For(ctx, m.backoff(failures)) {
			break
		}
	}
	if m.ctx.Err() == nil {
		_ = os.RemoveAll(h.app.path(hookDir))
	} else if h.Process.PID != 0 {
		_ = h.save() // or some output is copied again
	}
}
