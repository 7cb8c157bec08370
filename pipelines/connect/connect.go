// Package connect is the runtime of pipelines: a client that polls for tasks and runs them.
//
// It opens no port and stores nothing. Positions are committed to the cluster under a fencing token,
// so any runtime can continue a task, and one that was replaced can no longer commit.
package connect

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/credential"
	"nekoq/pipelines/internal/quota"
	"nekoq/pipelines/internal/silence"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/outgoing"
)

const (
	// pollTimeout is what a poll may take beyond the heartbeat interval.
	pollTimeout = 3 * time.Second
	// pollPause follows a failed poll, and newsPause collects the news of several tasks.
	pollPause, newsPause = 250 * time.Millisecond, 20 * time.Millisecond
	// minQuotaBytes is the least memory for the batches of sources, and for the output of steps.
	minQuotaBytes = 32 << 20
)

// Options configure a runtime. Only Client and Name are required.
type Options struct {
	Client *client.Client
	Name   string
	Labels map[string]string
	// Plugins has the path of each plug-in by name.
	Plugins map[string]string
	// Dir is the directory that file connectors are confined to.
	Dir string
	// Disk is the account of the node that the runtime is built into, and otherwise nil.
	Disk *disk.Account
	// InstancePrefix is api.BuiltInPrefix for the runtime of the node with the ID Name, and otherwise empty.
	InstancePrefix string
	// Dial opens the connections of connectors. The default applies the fixed rules of package outgoing.
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Logger *slog.Logger
	// OnStarted is called once, when the cluster has accepted the runtime or has not responded for five seconds.
	OnStarted func()
}

type taskKey struct {
	pipeline string
	index    int
}

// runtime holds the tasks and probes of one process. Only the polling goroutine uses its maps.
type runtime struct {
	client  *client.Client
	self    api.Runtime
	env     connector.Env // without a task, and without Dial, which only guard provides
	guard   *silence.Guard
	drivers func(*api.Spec) (connector.SourceDriver, connector.SinkDriver)
	news    leader.Signal // makes the runtime send its reports now
	input   *quota.Budget
	output  *quota.Pool

	started func() // acts only at its first call

	protocol atomic.Int32 // the version that the cluster has offered

	tasks   map[taskKey]*task
	probes  map[string]context.CancelFunc
	running sync.WaitGroup

	version  uint64
	interval time.Duration
	lease    runtimeLease
}

// Run runs tasks until the context ends, and then hands them over. It waits for a cluster that is
// down, but fails if the cluster rejects its first poll.
func Run(ctx context.Context, o Options) error {
	r := newRuntime(o)
	if o.Dir != "" {
		root, err := os.OpenRoot(o.Dir)
		if err != nil {
			return errs.FileIn("--dir, or pipelines.runtime_dir on a node", "the directory for file connectors "+o.Dir, err, "")
		}
		defer root.Close()
		r.env.Dir, r.env.Disk = root, o.Disk
	}
	return r.run(ctx)
}

// CheckDir fails unless dir can serve as Options.Dir. setting is the setting or the flag that names it.
func CheckDir(setting, dir string) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrPermission) {
		return errs.FileIn(setting, "the directory for file connectors "+dir, err, "")
	}
	if err != nil {
		return errs.Invalid(setting, dir, "a directory that exists")
	}
	return root.Close()
}

func newRuntime(o Options) *runtime {
	if o.Dial == nil {
		o.Dial = outgoing.New(outgoing.DefaultConfig()).Dial
	}
	if o.OnStarted == nil {
		o.OnStarted = func() {}
	}
	return &runtime{
		client: o.Client,
		self: api.Runtime{
			Name: o.Name, Instance: o.InstancePrefix + rand.Text(),
			Labels: o.Labels, Plugins: slices.Sorted(maps.Keys(o.Plugins)), Files: o.Dir != "",
		},
		env:     connector.Env{Plugins: o.Plugins, Logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler))},
		guard:   silence.NewGuard(o.Dial),
		drivers: driversOf,
		started: sync.OnceFunc(o.OnStarted),
		news:    leader.NewSignal(),
		input:   quota.NewBudget(int(max(memory.Detect().Usable()/8, minQuotaBytes))),
		output:  quota.NewPool(int(max(memory.Detect().Usable()/8, minQuotaBytes))),
		tasks:   map[taskKey]*task{},
		probes:  map[string]context.CancelFunc{},
	}
}

func (r *runtime) run(ctx context.Context) error {
	defer r.leave(context.WithoutCancel(ctx))
	defer time.AfterFunc(startWait, r.started).Stop()

	connected := false
	var lastFailure string
	for ctx.Err() == nil {
		sent := time.Now()
		assignment, err := r.poll(ctx)
		switch {
		case err == nil:
			if !connected || lastFailure != "" {
				r.env.Logger.Info("connected to the cluster", "runtime", r.self.Name)
			}
			connected, lastFailure = true, ""
			r.started()
			r.assign(assignment, sent)

		case errors.Is(err, errInterrupted):
			sleep.For(ctx, newsPause)

		case !connected && isRejection(err):
			return err

		default:
			if err.Error() != lastFailure {
				r.env.Logger.Warn("cannot poll the cluster for tasks; retrying", "error", err)
			}
			if errs.Has(err, errs.UnknownField) { // the cluster was restored with the previous release
				r.protocol.Store(api.OldestProtocol)
			}
			lastFailure, r.version = err.Error(), 0
			sleep.For(ctx, pollPause)
		}
	}
	return nil
}

// startWait is how long the start waits for the cluster to accept or reject the runtime.
const startWait = 5 * time.Second

// isRejection reports whether repeating a request cannot help.
func isRejection(err error) bool {
	return slices.Contains([]errs.Code{
		errs.InvalidArgument, errs.TooLarge, errs.Unauthenticated, errs.Forbidden, errs.Unimplemented, errs.ServiceOff, errs.VersionTooOld,
	}, errs.CodeOf(err))
}

var errInterrupted = errors.New("the poll was interrupted")

// poll sends one heartbeat and waits for its response, or for a reason to send another.
func (r *runtime) poll(ctx context.Context) (*api.Assignment, error) {
	request := &api.PollRequest{Runtime: r.self, Version: r.version}
	request.Protocol = max(int(r.protocol.Load()), api.OldestProtocol)
	for key, t := range r.tasks {
		if wake.IsClosed(t.done) {
			delete(r.tasks, key)
		} else {
			request.Reports = append(request.Reports, t.report())
		}
	}

	call, cancel := context.WithTimeout(ctx, r.interval+pollTimeout)
	defer cancel()
	if r.interval == 0 { // the first poll of a runtime without tasks may wait for the unknown interval
		call, cancel = context.WithTimeout(ctx, request.Waits())
		defer cancel()
	}

	var assignment *api.Assignment
	done := make(chan error, 1)
	go func() {
		var err error
		assignment, err = client.Call(call, r.client, &api.Poll, request)
		done <- err
	}()

	select {
	case err := <-done:
		return assignment, err
	case <-ctx.Done():
	case <-r.news:
	case <-r.lease.ending():
		r.abandon()
	}
	r.version = 0 // the next poll returns at once, so frequent news cannot starve the lease
	return nil, errInterrupted
}

// abandon gives up the lease. That ends all tasks at once, because other runtimes may be about to run them.
func (r *runtime) abandon() {
	if len(r.tasks) > 0 {
		r.env.Logger.Warn("the lease is ending without a heartbeat; stopping all tasks")
	}
	r.lease.drop()
}

// assign renews the lease, and makes the tasks and probes those of the assignment.
func (r *runtime) assign(a *api.Assignment, sent time.Time) {
	r.protocol.Store(int32(min(a.Protocol, api.ProtocolWithLoops)))
	lease := time.Duration(a.Lease)
	r.interval = time.Duration(a.Interval)
	left := time.Until(sent.Add(lease - lease/10))
	if !r.lease.extend(left) { // this process was suspended, or the response has come too late
		r.abandon()
		r.version = 0
		return
	}
	if a.Version == r.version {
		return
	}
	r.version = a.Version

	assigned := map[taskKey]bool{}
	for _, spec := range a.Tasks {
		key := taskKey{spec.Pipeline, spec.Index}
		assigned[key] = true
		if t := r.tasks[key]; t == nil || !t.update(spec) {
			r.tasks[key] = r.start(spec, lease, t)
		}
	}
	for key, t := range r.tasks {
		if !assigned[key] {
			t.stop()
		}
	}
	r.assignProbes(a.Probes)
}

// leave lets the tasks commit what is under way, and then gives them back.
func (r *runtime) leave(ctx context.Context) {
	for _, t := range r.tasks {
		t.stop()
	}
	r.assignProbes(nil)
	r.running.Wait()
	if !r.lease.isHeld() {
		return
	}
	defer r.lease.drop()

	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if _, err := client.Call(ctx, r.client, &api.Poll, &api.PollRequest{Runtime: r.self, Leaving: true}); err != nil && len(r.tasks) > 0 {
		r.env.Logger.Warn("cannot hand the tasks over; they move when the lease ends", "error", err)
	}
}

// envOf returns what the connectors of a task get.
func (r *runtime) envOf(t api.Task) connector.Env {
	env := r.env
	env.Task, env.Logger = t, credential.Redactor(&t).Logger(env.Logger.With("pipeline", t.Pipeline, "task", t.Index))
	env.Dial = r.guard.Dialer(func(err error) { env.Logger.Warn("a connection was silent", "error", err) })
	source, sink := r.drivers(&t.Spec)
	env.SourceColumns, env.SinkHasValues = source.Columns, sink.HasValues
	env.SourceForeignKeys = source.ForeignKeys
	return env
}
