// Package apps keeps the apps of one host running as the cluster last described them.
//
// Each app has a goroutine that owns its state (app.go), takes it through the steps of rollouts
// (step.go) and supervises its process (instance.go). Calls to the cluster run beside it, so nothing
// waits for a cluster that is away. A Manager is safe for concurrent use.
//
// Each app has a directory apps/NAME@AREA below Options.Dir:
//
//	state.json    the wanted state, with secrets; synced
//	process.json  the running process; of no use after a reboot, so not synced
//	logs/         its output, and how much of it the cluster has
//	before_release/  the record and the output of that command while it runs (hook.go)
//	releases/     unpacked packages, each private to the app's user
//	data/, run/   NEKOQ_DATA_DIR and the processor's socket, private to the app's user
package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/hosts/agent/internal/applog"
	"nekoq/hosts/agent/internal/relay"
	"nekoq/hosts/agent/internal/reserve"
	"nekoq/hosts/agent/internal/sidecar"
	"nekoq/hosts/api"
	"nekoq/internal/backoff"
	"nekoq/internal/leader"
	"nekoq/services/datafile"
)

const (
	hostFile    = "host.json"
	maxLogBytes = 1 << 20
)

// Options configure a Manager.
type Options struct {
	Dir     string // the agent's; the users of apps must be able to traverse it
	Host    string
	Address string // under which apps are checked and registered; by default loopback and the address that the cluster sees
	Client  *client.Client
	Allow   func(app api.AppRef, user string) error // the allow-list; an empty user is the agent's
	Reserve *reserve.Reserve
	Logger  *slog.Logger

	ShipLogs bool // send the output of apps to the cluster
}

// timings are the delays of supervision. Tests shorten them.
type timings struct {
	minBackoff, maxBackoff time.Duration // before a restart, and between attempts to reach the cluster
	stableAfter            time.Duration // uptime that resets the backoff
	drain                  time.Duration // between deregistration and the stop signal
	grace                  time.Duration // the default of stop.grace
	portWait               time.Duration // for the last process's listener to close
	inspect                time.Duration // between checks of memory and files
	coalesce               time.Duration // between a change and its report
	crashReports           time.Duration // between reports of a crash loop
}

var defaultTimings = timings{
	minBackoff: 100 * time.Millisecond, maxBackoff: 5 * time.Second, stableAfter: 10 * time.Second,
	drain: time.Second, grace: 10 * time.Second, portWait: 2 * time.Second, inspect: time.Second,
	coalesce: 200 * time.Millisecond, crashReports: 5 * time.Second,
}

// backoff returns the delay after a number of failures in a row.
func (t *timings) backoff(failures int) time.Duration {
	return backoff.Delay(t.minBackoff, t.maxBackoff, failures-1)
}

// proxy is the sidecar.
type proxy interface {
	Serve(app api.AppRef, uses []string, users sidecar.Users, telemetry *relay.App) (env map[string]string, err error)
	ListenTelemetry() (net.Listener, error)
	Remove(app api.AppRef)
	Close()
}

// hostState is what the manager stores besides its apps.
type hostState struct {
	Maintenance bool  `json:"maintenance"`
	Sequence    int64 `json:"sequence"` // of the first report since the agent started
}

// Manager runs the apps of a host.
type Manager struct {
	Options
	timings
	cluster  cluster
	sidecar  proxy
	relay    *relay.Relay
	reporter *reporter
	spools   applog.Watcher

	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup
	active  sync.WaitGroup // the apps that may still have or start a process

	stopping atomic.Bool // set by StopAll, under mu

	mu       sync.Mutex
	host     hostState
	diskFull bool
	apps     map[string]*app // by AREA/NAME
}

// Open adopts or starts the apps that are stored in the directory. It needs no cluster.
func Open(o Options) (*Manager, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	proxies, err := sidecar.New(sidecar.Options{Dir: filepath.Join(o.Dir, "sidecar"), Client: o.Client, Logger: o.Logger})
	if err != nil {
		return nil, err
	}

	m, err := open(o, clusterClient{o.Client}, proxies, defaultTimings)
	if err != nil {
		proxies.Close()
	}
	return m, err
}

func open(o Options, c cluster, p proxy, t timings) (m *Manager, err error) {
	if o.Dir, err = filepath.Abs(filepath.Join(o.Dir, "apps")); err != nil {
		return nil, err
	}
	if err := makeTraversable(o.Dir); err != nil {
		return nil, err
	}
	stored, err := fs.Glob(os.DirFS(o.Dir), "*/"+stateFile)
	if err != nil {
		return nil, err
	}

	m = &Manager{Options: o, timings: t, cluster: c, sidecar: p, apps: map[string]*app{}}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.relay = relay.New(relay.Options{Host: o.Host, ShipLogs: o.ShipLogs, Listen: p.ListenTelemetry, Export: c.Export, Logger: o.Logger})
	m.loadHost()
	m.reporter = &reporter{m: m, changed: leader.NewSignal(), sequence: m.host.Sequence, reports: map[string]*api.InstanceReport{}}

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, file := range stored {
		var s state
		if err := datafile.LoadJSON(filepath.Join(o.Dir, file), &s); err != nil {
			m.Logger.Error("cannot read the state of an app; it is restarted when the cluster sends it again", "file", file, "error", err)
			continue
		}
		s.keepRejections()
		m.add(s)
	}
	m.workers.Go(m.reporter.run)
	return m, nil
}

// loadHost reads the host's state, and moves the report sequence past that of the last run even if
// the clock was set back.
func (m *Manager) loadHost() {
	if err := datafile.LoadJSON(filepath.Join(m.Dir, hostFile), &m.host); err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.Logger.Warn("cannot read the host's state", "error", err)
	}
	const reportsPerRun = 1 << 32
	m.host.Sequence = max(time.Now().UnixNano(), m.host.Sequence+reportsPerRun)
	m.saveHost()
}

func (m *Manager) saveHost() {
	if err := m.Reserve.Lend(func() error { return datafile.SaveJSON(filepath.Join(m.Dir, hostFile), &m.host) }); err != nil {
		m.Logger.Warn("cannot save the host's state", "error", err)
	}
}

// add starts the goroutine of an app. The caller holds mu.
func (m *Manager) add(s state) {
	a := newApp(m, s)
	m.apps[a.ref.String()] = a
	m.reporter.expect(a.ref)
	m.active.Add(1)
	m.workers.Go(a.run)
}

// retire forgets an app that was removed. If the app is wanted again by now, it starts over.
func (m *Manager) retire(a *app) {
	m.mu.Lock()
	defer m.mu.Unlock()

	delete(m.apps, a.ref.String())
	m.reporter.forget(a.ref)
	if a.wanted != nil && !m.isEnding() {
		m.add(state{Task: *a.wanted})
	}
}

// Apply sets the wanted state of all apps, without waiting for it to be reached. It keeps the set.
func (m *Manager) Apply(set *api.AppSet) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isEnding() {
		return
	}

	for _, a := range m.apps {
		a.wanted = nil
		a.changed.Notify()
	}
	for _, task := range set.Apps {
		if err := api.CheckName("name", task.Name); err != nil {
			m.Logger.Error("ignoring an app", "error", err)
		} else if a := m.apps[task.AppRef.String()]; a != nil {
			a.wanted = &task
		} else {
			m.add(state{Task: task})
		}
	}
}

// SetMaintenance takes all apps out of discovery, or puts them back. They keep running.
func (m *Manager) SetMaintenance(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.host.Maintenance == on {
		return
	}

	m.host.Maintenance = on
	m.saveHost()
	for _, a := range m.apps {
		a.changed.Notify()
	}
}

// CheckDisk makes the status of each app name the disk while it is full. An app that ignores errors loses its output silently.
func (m *Manager) CheckDisk() {
	full := m.Reserve.IsDiskFull()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.diskFull == full {
		return
	}

	m.diskFull = full
	for _, a := range m.apps {
		a.changed.Notify()
	}
}

// Reconnected reports all apps again.
func (m *Manager) Reconnected() { m.reporter.repeat() }

// ReadLog responds to a query for an app's output.
func (m *Manager) ReadLog(q *api.LogQuery) *api.LogReply {
	reply := &api.LogReply{ID: q.ID}
	reply.Node = q.Node

	var log *applog.Log
	m.mu.Lock()
	a := m.apps[q.AppRef.String()]
	if a != nil {
		log = a.log
	}
	m.mu.Unlock()

	limit := q.MaxBytes
	if limit <= 0 || limit > maxLogBytes {
		limit = maxLogBytes
	}
	var err error
	switch {
	case a == nil:
		err = fmt.Errorf("app %s is not on this host", q.AppRef)
	case log == nil: // it has not run yet
		reply.Cursor = applog.Beginning
	case q.After != "":
		reply.Text, reply.Cursor, err = log.After(q.After, limit)
	default:
		reply.Text, reply.Cursor, err = log.Tail(q.Lines, limit)
	}
	if err != nil {
		reply.Error = clip(err.Error())
	}
	return reply
}

// Processor returns the socket of the app that handles a message type. Of several such apps it
// takes the first by name that runs.
func (m *Manager) Processor(messageType string) (socket string, known, running bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(m.apps)) {
		if a := m.apps[name]; slices.Contains(a.handles, messageType) {
			if a.socket != "" {
				return a.socket, true, true
			}
			known = true
		}
	}
	return "", known, false
}

// StopAll stops all apps at the same time, each with its stop signal and grace period, and starts none again. They
// stay wanted, so the next Open starts them. Call Close afterwards.
func (m *Manager) StopAll() {
	m.mu.Lock()
	m.stopping.Store(true)
	for _, a := range m.apps {
		a.changed.Notify()
	}
	m.mu.Unlock()

	m.active.Wait()
}

// isEnding reports whether StopAll or Close was called.
func (m *Manager) isEnding() bool { return m.stopping.Load() || m.ctx.Err() != nil }

// Close stops supervising. The apps keep running, and stay registered as long as the client is open.
func (m *Manager) Close() {
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()

	m.workers.Wait()
	m.relay.Close()
	m.sidecar.Close()
	m.spools.Close()
}
