// Package local implements replica.Replica for LocalSwitch, a single process that is always the leader.
// It has no log. One writer goroutine batches the waiting commands and applies them directly to the state
// machine, which either syncs each batch (state.Synced) or provides no durability (state.Volatile).
//
// A Replica is safe for concurrent use. OnLeader must be called before Start. The caller owns the machine
// and closes it after Shutdown.
package local

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/piggyback"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
	"nekoq/services/replica/internal/onleader"
	"nekoq/services/replica/internal/space"
	"nekoq/services/state"
)

// Term is the constant term of a local replica, which holds no elections.
const Term = 1

// Config bounds the queue of waiting commands.
type Config struct {
	MaxPending      int   `koanf:"max_pending_commands" doc:"Maximum number of commands waiting to be written; more are rejected with too_many_requests, unless their service holds less than a sixteenth of it."`
	MaxPendingBytes int64 `koanf:"max_pending_bytes" doc:"Maximum total size of commands waiting to be written, in bytes; more are rejected with too_many_requests, unless their service holds less than a sixteenth of it."`
}

// DefaultConfig returns limits that suit about ten thousand concurrent clients.
func DefaultConfig() Config { return Config{MaxPending: 16384, MaxPendingBytes: 64 << 20} }

// Validate reports every field that is out of bounds.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Number("max_pending_commands", int64(c.MaxPending), 1, 1<<24, "")
	bad.Number("max_pending_bytes", c.MaxPendingBytes, 1<<20, 1<<40, "")
	return bad
}

// Options holds the arguments of New.
type Options struct {
	NodeID  string
	Machine *state.Machine // Synced or Volatile
	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer // optional
	Config  Config
	// ManualUpgrade leaves existing data at its cluster version, until a command raises that. Data below
	// clusterversion.Floor is raised in any case.
	ManualUpgrade bool

	// Disk is the account of DataDir, whose free space is measured at each DiskCheckInterval. It may be nil.
	Disk              *disk.Account
	DataDir           string
	DiskCheckInterval time.Duration
}

// Replica is the only replica of its state.
type Replica struct {
	id       string
	machine  *state.Machine
	clock    clock.Clock
	log      *slog.Logger
	queue    *group.Queue
	space    *space.Guard
	loops    onleader.Set
	metrics  *metrics
	started  atomic.Bool
	stopped  chan struct{} // closed when the writer has exited
	failed   chan struct{}
	failOnce sync.Once
	err      error // set before failed is closed

	keepsVersion bool // see Options.ManualUpgrade
	upgraded     bool // raiseVersion has nothing left to do; owned by the writer
}

var _ replica.Replica = (*Replica)(nil)

// New creates a replica. Call Start to run it.
func New(opts Options) (*Replica, error) {
	m, err := newMetrics(opts.Metrics)
	if err != nil {
		return nil, err
	}
	if err := raiseFromBelowFloor(opts.Machine, opts.Clock, opts.Logger); err != nil {
		return nil, err
	}

	r := &Replica{
		id: opts.NodeID, machine: opts.Machine, clock: opts.Clock, log: opts.Logger,
		queue: group.New(group.Options{
			MaxCount: opts.Config.MaxPending, MaxBytes: opts.Config.MaxPendingBytes, Slots: 1,
			Service: opts.Machine.ServiceOf, IsHousekeeping: opts.Machine.IsHousekeeping, Feeds: opts.Machine.Feeds,
		}),
		metrics: m, keepsVersion: opts.ManualUpgrade,
		stopped: make(chan struct{}), failed: make(chan struct{}),
	}

	r.space = space.New(space.Options{
		Node: r.id, Machine: r.machine, Logger: r.log, Dir: opts.DataDir, Reserve: opts.Disk.Reserve(),
		Free: disk.Free, Expendable: opts.Disk.ExpendableBytes, Queued: r.queue.Bytes,
	})
	r.space.Measure()
	if opts.Disk != nil {
		r.loops.Add("disk space", func(ctx context.Context, _ uint64) {
			for sleep.For(ctx, opts.DiskCheckInterval) {
				r.space.Measure()
			}
		})
	}
	return r, nil
}

// raiseFromBelowFloor moves a state that is empty, or too old to serve, to the newest cluster version. That happens
// before any service reads it.
func raiseFromBelowFloor(m *state.Machine, c clock.Clock, log *slog.Logger) error {
	if !m.IsBelowFloor() {
		return nil
	}
	view := m.View()
	if view == nil {
		return errs.New(errs.ShuttingDown, "the state machine is closed")
	}
	if view.Revision() > 0 {
		log.Info("raising the cluster version", "from", view.ClusterVersion(), "to", state.MaxClusterVersion)
	}
	entry := state.RaiseFromBelowFloor(view, state.MaxClusterVersion, c.Now().UnixNano())
	view.Release()

	index, _ := m.Applied()
	results, err := m.ApplyEntry(index+1, Term, entry)
	for _, result := range results {
		err = cmp.Or(err, result.Err)
	}
	return err
}

// DiskAlarm says which writes are rejected for lack of space.
func (r *Replica) DiskAlarm() disk.Alarm { return r.space.Alarm() }

// Start starts the writer and the leader loops.
func (r *Replica) Start() {
	if r.started.Swap(true) {
		return
	}
	r.raiseVersion()
	go r.runWriter()
	go r.watchMachine()
	r.loops.Begin(Term)
}

// raiseVersion moves the state to the newest cluster version, since there is no other node to wait for.
// If the disk is full, the version is unchanged and the writer retries before each batch.
func (r *Replica) raiseVersion() {
	v := r.machine.View()
	if v == nil {
		return
	}
	r.upgraded = r.keepsVersion || v.ClusterVersion() >= state.MaxClusterVersion
	v.Release()
	if r.upgraded {
		return
	}

	cmd := state.SetClusterVersion(state.MaxClusterVersion)
	cmd.Time, cmd.Actor = r.clock.Now().UnixNano(), state.UpgradeActor
	index, _ := r.machine.Applied()
	results, err := r.machine.ApplyEntry(index+1, Term, command.AppendBatch(nil, []command.Command{cmd}))
	r.upgraded = err == nil && results[0].Err == nil // watchMachine reports a halted machine
}

// Shutdown stops the leader loops, rejects new commands, and waits until the queued commands are written.
func (r *Replica) Shutdown(ctx context.Context) error {
	err := r.loops.End(ctx, r.log)
	r.queue.Close(errs.New(errs.ShuttingDown, "the server is stopping"))
	if !r.started.Swap(true) {
		close(r.stopped) // never started
	}
	if !wake.Wait(ctx, r.stopped) {
		return errs.From(ctx.Err())
	}
	return err
}

// Failed returns a channel that is closed when the state machine has halted. Err returns the cause.
func (r *Replica) Failed() <-chan struct{} { return r.failed }

// Err returns the error that halted the replica, or nil.
func (r *Replica) Err() error {
	if wake.IsClosed(r.failed) {
		return r.err
	}
	return nil
}

// runWriter applies batches of queued commands until the queue is closed or the state machine halts.
func (r *Replica) runWriter() {
	defer close(r.stopped)
	now := func() int64 { return r.clock.Now().UnixNano() }

	for {
		batch := r.queue.Take(now)
		if batch == nil {
			return
		}

		if !r.upgraded {
			r.raiseVersion()
		}
		index, _ := r.machine.Applied()
		index++
		start := time.Now()
		results, err := r.machine.ApplyEntry(index, Term, batch.Data)
		if err == nil && len(results) != batch.Len() {
			err = errs.New(errs.Internal, "%d results for %d commands", len(results), batch.Len())
		}

		if err != nil {
			if !r.failBatch(batch, err) {
				return
			}
			continue
		}

		r.space.Applied()
		r.metrics.commands.Observe(float64(batch.Len()))
		r.metrics.commit.Observe(time.Since(start).Seconds())

		outcomes := make([]group.Outcome, len(results))
		for i := range results {
			res, err := ResultOf(index, &results[i])
			outcomes[i] = group.Outcome{Result: res, Err: err, Work: r.machine.LastWork()[i]}
		}
		batch.Finish(outcomes)
	}
}

// failBatch fails every proposal of a batch that could not be applied. It reports whether the state
// machine is still usable.
func (r *Replica) failBatch(batch *group.Batch, err error) bool {
	alive := true
	select {
	case <-r.machine.Done():
		alive = false
	default:
		// A full disk fails only this batch.
		alive = errs.Has(err, errs.StorageFull)
	}

	batchErr := err
	if !alive {
		r.log.Error("the state machine has halted", "error", err)
		batchErr = group.Unknown(err)
	}
	batch.Fail(batchErr)

	if !alive {
		r.fail(err)
	}
	return alive
}

// watchMachine fails the replica if the state machine halts outside a write, for example because its file was lost.
func (r *Replica) watchMachine() {
	select {
	case <-r.machine.Done():
		if err := r.machine.Err(); !errs.Has(err, errs.ShuttingDown) {
			r.fail(err)
		}
	case <-r.stopped:
	}
}

func (r *Replica) fail(err error) {
	r.failOnce.Do(func() {
		r.err = err
		close(r.failed)
		halted := errs.New(errs.Unavailable, "the state machine has halted; see the log").Wrap(err)
		r.queue.Close(halted)
		r.queue.FailWaiting(halted)
		r.loops.Cancel()
	})
}

// ResultOf converts the state machine's result for a command of the entry at index.
func ResultOf(index uint64, s *state.Result) (replica.Result, error) {
	if s.Err != nil {
		return replica.Result{}, s.Err
	}
	return replica.Result{Index: index, Revision: s.Revision, Changed: s.Changed, Data: s.Data}, nil
}

// Propose implements replica.Proposer.
func (r *Replica) Propose(ctx context.Context, cmd command.Command) (replica.Result, error) {
	if r.keepsVersion {
		if err := r.machine.CheckVersion(&cmd); err != nil {
			return replica.Result{}, err
		}
	}

	release, err := r.space.Reserve(&cmd)
	defer release()
	if err != nil && !replica.IsEssential(ctx) {
		return replica.Result{}, err
	}

	if ticket := piggyback.Claim(ctx); ticket != nil {
		applied, _ := r.machine.Applied()
		return r.queue.Piggyback(ctx, &cmd, ticket, applied)
	}
	return r.queue.Do(ctx, &cmd)
}

// Current implements replica.Viewer.
func (r *Replica) Current(index string) any { return r.machine.Current(index) }

// Written implements replica.Viewer.
func (r *Replica) Written(tables ...state.TableID) (at, revision uint64) {
	return r.machine.Written(tables...)
}

// View implements replica.Viewer. A batch is visible before it is acknowledged, so the newest view is
// always linearizable.
func (r *Replica) View(ctx context.Context, _ replica.Consistency) (*state.View, replica.Lag, error) {
	if err := ctx.Err(); err != nil {
		return nil, replica.Lag{}, errs.From(err)
	}
	if d := replica.DraftOf(ctx); d != nil {
		return d.View(), replica.Lag{Known: true}, nil
	}
	v := r.machine.View()
	if v == nil {
		return nil, replica.Lag{}, errs.New(errs.ShuttingDown, "the node has stopped")
	}
	if r.machine.Err() != nil {
		v.Release()
		return nil, replica.Lag{}, errs.New(errs.ShuttingDown, "the node has stopped")
	}
	return v, replica.Lag{Known: true}, nil
}

// Leader, IsLeader, OnLeader and NodeID implement replica.Replica.
func (r *Replica) Leader() (string, uint64) { return r.id, Term }
func (r *Replica) IsLeader() bool           { return true }
func (r *Replica) NodeID() string           { return r.id }

func (r *Replica) OnLeader(name string, fn func(ctx context.Context, term uint64)) {
	r.loops.Add(name, fn)
}

type metrics struct{ commands, commit prometheus.Histogram }

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{commands: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "nekoq_local_commands_per_batch", Help: "Commands per batch.",
		Buckets: prometheus.ExponentialBuckets(1, 2, 11),
	}), commit: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "nekoq_local_commit_seconds", Help: "Time to apply a batch and, if there is a data directory, to sync it.",
		Buckets: prometheus.ExponentialBuckets(25e-6, 2, 16),
	})}
	if reg == nil {
		return m, nil
	}
	return m, errors.Join(reg.Register(m.commands), reg.Register(m.commit))
}
