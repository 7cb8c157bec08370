package apps

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"nekoq/hosts/agent/internal/applog"
	"nekoq/hosts/agent/internal/relay"
	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/api"
	"nekoq/internal/leader"
	"nekoq/services/datafile"
)

const (
	stateFile   = "state.json"
	processFile = "process.json"
	logsDir     = "logs"
	shippedFile = "shipped" // in logsDir
	releasesDir = "releases"
	dataDir     = "data"
	runDir      = "run"
)

// state is what an app needs to continue after a restart of the agent or a reboot.
type state struct {
	Task    api.AppTask `json:"task"`
	Removed bool        `json:"removed,omitempty"`

	// Protocol is that of the agent that saved the state. Agents of protocol 1 did not record it.
	Protocol int `json:"protocol,omitempty"`

	Active     *api.HostRelease `json:"active,omitempty"`    // the release to keep running
	Generation uint64           `json:"generation"`          // grows whenever Active must start afresh
	Completed  *api.HostRelease `json:"completed,omitempty"` // of the last step that was done; an undo returns to it
	Spare      string           `json:"spare,omitempty"`     // directory of the package before Completed's, kept for a rollback
	Port       int              `json:"port,omitempty"`      // picked by the agent
	Handles    []string         `json:"handles,omitempty"`   // of the last active release; a stopped app keeps them

	TelemetryKey string `json:"telemetry_key,omitempty"` // in the app's OTLP endpoint
	Salt         string `json:"salt,omitempty"`          // keeps the name of a directory from revealing the secrets in its files

	Step       step   `json:"step"`
	Staged     uint64 `json:"staged,omitempty"`
	StageError string `json:"stage_error,omitempty"`
}

// keepRejections keeps rejecting the releases that were too new for the agent that saved the state, until the cluster
// sends them again. That agent has dropped the options that it did not know, so the app would run without them.
func (s *state) keepRejections() {
	for _, release := range []*api.HostRelease{s.Task.Run, s.Task.Stage} {
		if release != nil && release.Protocol > max(s.Protocol, api.Protocol) {
			release.Protocol = 0 // its error then applies to every agent
		}
	}
}

// app supervises one app. Its goroutine owns all fields but those that m.mu guards.
type app struct {
	m       *Manager
	ref     api.AppRef
	dir     string
	tag     string // marks its processes
	logger  *slog.Logger
	changed leader.Signal

	telemetry *relay.App
	users     supervise.Users // who may call through its sidecar

	// Guarded by m.mu.
	wanted  *api.AppTask // nil if the app is to be removed
	log     *applog.Log
	handles []string
	socket  string

	state
	saved       []byte // hash of the state on disk
	unsaved     bool   // the last attempt to save failed
	maintenance bool
	diskFull    bool

	instance *instance // nil while nothing runs
	listing  listing
	restarts int
	failures int // in a row
	crashes  crashes
	looping  bool // as last reported
	message  string
	startAt  time.Time // of the next attempt
	missing  bool      // the directory of the active release must be prepared again before a start

	preparation *preparation
	prepareAt   time.Time // of the next attempt
	deadline    time.Time // for the release of the step to become healthy

	hook   *hook  // nil while no before_release command runs
	hooked uint64 // the release whose command was last attempted
}

func newApp(m *Manager, s state) *app {
	a := &app{m: m, ref: s.Task.AppRef, state: s, changed: leader.NewSignal()}
	if !s.Removed {
		a.wanted = &s.Task
	}

	area := cmp.Or(a.ref.Area, api.DefaultArea)
	if api.CheckName("area", area) != nil {
		area = shortHash(area)
	}
	a.dir = filepath.Join(m.Dir, a.ref.Name+"@"+area)
	a.tag = a.ref.Name + "-" + shortHash(m.Host+a.dir) // an agent in a container may have the same directory
	a.logger = m.Logger.With("app", a.ref.String())

	a.Protocol = api.NewestProtocol()
	a.Salt = cmp.Or(a.Salt, rand.Text())
	a.TelemetryKey = cmp.Or(a.TelemetryKey, rand.Text())
	a.telemetry = m.relay.Add(a.ref.Name, a.TelemetryKey)
	return a
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

func (a *app) path(elem ...string) string { return filepath.Join(a.dir, filepath.Join(elem...)) }

func (a *app) run() {
	setInactive := sync.OnceFunc(a.m.active.Done)
	defer setInactive()

	a.adoptHook()
	a.adopt()
	for {
		a.accept()
		a.save()
		if a.m.ctx.Err() != nil {
			a.release()
			return
		}
		if a.m.stopping.Load() {
			a.stopForShutdown()
			setInactive()
			<-a.m.ctx.Done() // releasing the app now would kill before_release, and report that as its timeout
			continue
		}

		a.reconcile()
		if a.m.isEnding() {
			continue
		}
		if a.Removed {
			a.remove()
			return
		}
		a.save()
		a.publish()
		a.awaitEvent()
	}
}

// accept takes over what the manager was last told.
func (a *app) accept() {
	a.m.mu.Lock()
	wanted := a.wanted
	a.maintenance = a.m.host.Maintenance
	a.diskFull = a.m.diskFull
	a.m.mu.Unlock()

	// An app that was deleted and created again inherits nothing but its data.
	if wanted == nil || wanted.Incarnation != a.Task.Incarnation {
		a.Removed = true
	}
	if !a.Removed {
		a.follow(*wanted)
	}
}

// reconcile does what is due to bring the process in line with the state.
func (a *app) reconcile() {
	if a.instance != nil && (a.Removed || a.instance.Generation != a.Generation) {
		if a.Step.Error != "" {
			a.publish() // the stop can take long
		}
		a.stop()
	}
	if a.Removed || a.m.isEnding() {
		return
	}

	a.prepareNext()
	a.startHook()
	if a.Active == nil && a.hook == nil {
		a.m.sidecar.Remove(a.ref)
	} else if a.Active != nil && a.instance == nil && !a.missing && !time.Now().Before(a.startAt) {
		a.start()
	}

	var want endpoint
	if i := a.instance; i != nil && i.health == api.InstanceHealthy && !a.maintenance && i.Port != 0 {
		want = endpoint{i.Port, i.Release}
	}
	a.list(want)
}

// awaitEvent waits for the next event and handles it.
func (a *app) awaitEvent() {
	var (
		exited   <-chan struct{}
		checks   <-chan error
		breaches <-chan breach
		prepared <-chan error
		hookDone <-chan struct{}
	)
	if i := a.instance; i != nil {
		checks, breaches = i.checks, i.breaches
		if i.process != nil {
			exited = i.process.Done()
		}
	}
	if a.preparation != nil {
		prepared = a.preparation.result
	}
	if a.hook != nil {
		hookDone = a.hook.done
	}

	select {
	case <-a.m.ctx.Done():
	case <-a.changed:
	case <-exited:
		a.exited()
	case err := <-checks:
		a.checked(err)
	case b := <-breaches:
		a.breached(b)
	case err := <-prepared:
		a.prepared(err)
	case <-hookDone:
		a.closeHook()
	case <-at(a.verdictDue()):
		a.judgeStep()
	case <-timerIf(a.instance == nil && a.Active != nil && (!a.missing || a.preparation == nil), a.startAt):
	case <-timerIf(a.preparation == nil && a.needsSwitch(), a.prepareAt):
	case <-timerIf(a.looping, a.crashes.loopEnd()):
	case <-timerIf(a.unsaved, time.Now().Add(a.m.maxBackoff)):
	}
}

func timerIf(armed bool, t time.Time) <-chan time.Time {
	if !armed {
		return nil
	}
	return time.After(time.Until(t))
}

func at(t time.Time) <-chan time.Time { return timerIf(!t.IsZero(), t) }

// save stores the state if it has changed. On a full disk supervision goes on from memory.
func (a *app) save() {
	hash := sha256.New()
	_ = json.NewEncoder(hash).Encode(&a.state)
	sum := hash.Sum(nil)
	if bytes.Equal(sum, a.saved) {
		a.unsaved = false
		return
	}

	err := a.m.Reserve.Lend(func() error {
		if err := makeTraversable(a.dir); err != nil {
			return err
		}
		return datafile.SaveJSON(a.path(stateFile), &a.state)
	})
	if err == nil && a.saved == nil {
		err = datafile.SyncDir(a.m.Dir)
	}

	if err == nil {
		a.saved = sum
	} else if !a.unsaved {
		a.logger.Error("cannot save the app's state; retrying", "error", err)
	}
	a.unsaved = err != nil
}

// publish makes the state known to the reporter and to Manager.Processor.
func (a *app) publish() {
	report := api.InstanceReport{
		AppRef: a.ref, Incarnation: a.Task.Incarnation,
		Step: a.Step.ID, StepDone: a.Step.Done, StepError: a.Step.Error, Staged: a.Staged, StageError: a.StageError,
	}
	report.Restarts, report.Message = a.restarts, clip(a.message)
	if a.diskFull && a.Active != nil {
		report.Message = clip(a.withFullDisk(a.message))
	}

	handles := a.Handles
	if release := cmp.Or(a.Active, a.Task.Run); release != nil {
		handles = release.Spec.Handles
	}
	socket, crashLoop := "", a.failures > 1
	a.looping = time.Now().Before(a.crashes.loopEnd())

	switch i := a.instance; {
	case i != nil:
		report.State, report.Release, report.PID, report.Port, report.Started = i.health, i.Release, i.Process.PID, i.Port, i.Started.Round(0)
		socket, crashLoop = i.Socket, crashLoop && time.Since(i.Started) < a.m.stableAfter
		if a.looping || (crashLoop && i.health == api.InstanceStarting) {
			report.State = api.InstanceCrashing
		}
	case a.Active != nil:
		report.State, report.Release = api.InstanceCrashing, a.Active.Number
	case a.Task.Run == nil && a.Task.Stage == nil:
		report.State = api.InstanceStopped
	default:
		report.State = api.InstancePending
	}

	a.m.mu.Lock()
	a.handles, a.socket = handles, socket
	a.m.mu.Unlock()
	a.m.reporter.publish(report, crashLoop)
}

// release lets go of the app and leaves its process running.
func (a *app) release() {
	a.cancelPreparation()
	a.closeHook()
	a.telemetry.Close()
	if i := a.instance; i != nil {
		i.stopMonitors()
		if i.process != nil {
			i.process.Release()
		}
	}

	a.m.mu.Lock()
	log := a.log
	a.log = nil
	a.m.mu.Unlock()
	if log != nil {
		log.Close()
	}
}

// remove deletes a stopped app. Its data stays, since a changed label is enough to remove an app.
func (a *app) remove() {
	a.release()
	a.m.sidecar.Remove(a.ref)
	if a.listing.done != nil {
		<-a.listing.done // or it could deregister the app's successor
	}

	var err error
	for _, name := range []string{releasesDir, logsDir, runDir, hookDir, processFile, stateFile + ".new", stateFile} {
		err = errors.Join(err, removeAll(a.path(name)))
	}
	if err != nil {
		a.logger.Warn("cannot delete the app's files", "error", err)
	}
	_ = os.Remove(a.path(dataDir)) // only if it is empty
	_ = os.Remove(a.dir)

	a.logger.Info("removed the app")
	a.m.retire(a)
}
