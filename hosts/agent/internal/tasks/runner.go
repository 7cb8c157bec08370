// Package tasks executes the commands and processor calls that an agent receives, each at most once,
// and reports their results until the cluster confirms them.
//
// A Runner is safe for concurrent use. Only the agent imports the package.
package tasks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/hosts/agent/internal/journal"
	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/agent/internal/reserve"
	"nekoq/hosts/api"
	"nekoq/internal/backoff"
	"nekoq/internal/proctree"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

const (
	maxWaiting    = 1000 // tasks that wait for a slot
	maxReports    = 4    // stored results that are in memory to be reported
	maxErrorBytes = 1024
	minRetry      = 100 * time.Millisecond
	maxRetry      = 5 * time.Second
)

// Options configure a Runner.
type Options struct {
	Dir    string // of the journal
	Policy *policy.Policy
	// Processor finds the app that handles a message type.
	Processor func(messageType string) (socket string, known, running bool)
	// Confirm asks the cluster whether a task may begin.
	Confirm func(context.Context, *api.TaskRef) (*api.Permit, error)
	// Report sends a result to the cluster.
	Report  func(context.Context, *api.ResultReport) error
	Reserve *reserve.Reserve
	Logger  *slog.Logger
}

// Runner executes tasks.
type Runner struct {
	Options
	journal     *journal.Journal
	slots       chan struct{}
	reports     chan struct{}
	waiting     atomic.Int32
	maintenance atomic.Bool

	ctx    context.Context // its end kills commands and abandons reports
	cancel context.CancelFunc
	wg     sync.WaitGroup

	accepting     context.Context // ends when Close is called
	stopAccepting context.CancelFunc

	mu sync.Mutex
	// held has the tasks that the journal cannot answer for: those in progress, with a zero time, and
	// those that it failed to record, with the time of their refusal.
	held map[string]time.Time
}

// Open kills the commands that an earlier run of the agent left running, and starts reporting its results.
func Open(o Options) (*Runner, error) {
	j, err := journal.Open(o.Dir)
	if err != nil {
		return nil, err
	}
	unreported, err := j.Unreported()
	if err != nil {
		return nil, err
	}

	r := &Runner{
		Options: o,
		journal: j,
		slots:   make(chan struct{}, o.Policy.MaxCommands),
		held:    map[string]time.Time{},
	}
	r.reports = make(chan struct{}, maxReports)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.accepting, r.stopAccepting = context.WithCancel(r.ctx)
	for _, entry := range unreported {
		if entry.Process != nil {
			proctree.Find(*entry.Process).Kill()
			r.Logger.Warn("killed any remaining processes of an interrupted command", "id", entry.ID)
		}
		r.hold(entry.Key)
		r.wg.Go(func() { r.deliverStored(entry.ID, entry.Key) })
	}
	return r, nil
}

const interrupted = "the agent stopped while the command ran; it may have taken effect, and is not repeated"

// Resume takes the keys of the tasks that an earlier stream may have delivered. If the journal was
// deleted, any of them may have run, so none will. Call it before submitting the tasks of a stream.
func (r *Runner) Resume(open []string) {
	if r.journal.Complete() {
		return
	}
	r.Logger.Warn("the journal of commands was deleted; open commands may have run before, so they count as lost",
		"dir", r.Dir, "commands", len(open))

	if err := r.journal.MarkComplete(open); err != nil {
		r.Logger.Warn("cannot update the journal; the open commands will time out", "error", err)
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, key := range open {
			r.held[key] = time.Now()
		}
	}
}

// SetMaintenance decides whether new tasks are refused.
func (r *Runner) SetMaintenance(on bool) { r.maintenance.Store(on) }

// Submit handles a task in the background. A task may be submitted any number of times, but not after Close.
func (r *Runner) Submit(task api.Task) {
	if !r.hold(task.Key) {
		return
	}
	deadline, maintenance := time.Now().Add(time.Duration(task.TimeLeft)), r.maintenance.Load()
	r.wg.Go(func() {
		ctx, cancel := context.WithDeadline(r.ctx, deadline)
		defer cancel()
		r.handle(ctx, &task, maintenance)
	})
}

// Close lets tasks in progress finish for the grace period, and then kills them.
func (r *Runner) Close(grace time.Duration) {
	r.stopAccepting()
	defer time.AfterFunc(grace, r.cancel).Stop()
	r.wg.Wait()
	r.cancel()
}

// Prune forgets the tasks that the cluster has forgotten too.
func (r *Runner) Prune() error {
	before := time.Now().Add(-api.KeepCommands)
	r.mu.Lock()
	maps.DeleteFunc(r.held, func(_ string, refused time.Time) bool { return !refused.IsZero() && refused.Before(before) })
	r.mu.Unlock()
	return r.journal.Prune(before)
}

func (r *Runner) hold(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.held[key]; ok {
		return false
	}
	r.held[key] = time.Time{}
	return true
}

// action produces the result of a task. A refusal is an action too, so that it is journaled and a
// second delivery cannot execute what was reported as refused.
type action func(context.Context) *api.ResultReport

func (r *Runner) handle(ctx context.Context, task *api.Task, maintenance bool) {
	act, release := r.admit(ctx, task, maintenance)
	if r.accepting.Err() != nil {
		release()
		return // the agent's next run receives the task again
	}

	if err := r.Reserve.Lend(func() error { return r.journal.Begin(task.Key, task.ID) }); err != nil {
		release()
		r.decline(task, err)
		return
	}
	result := act(ctx)
	result.ID, result.Key = task.ID, task.Key
	err := r.journal.Finish(result)
	release()

	r.log(task, result)
	if err != nil {
		r.Logger.Warn("cannot store the result of a command; it is lost if the agent stops before reporting it", "id", task.ID, "error", err)
		r.deliver(result)
		return
	}
	r.deliverStored(task.ID, task.Key)
}

// recordProcess lets the agent's next run kill what a command has started, if this run dies.
func (r *Runner) recordProcess(task *api.Task, id proctree.Identity) {
	if err := r.journal.Started(task.Key, id); err != nil {
		r.Logger.Warn("cannot record the process of a command", "id", task.ID, "error", err)
	}
}

// decline answers a task that the journal has not let begin.
func (r *Runner) decline(task *api.Task, cause error) {
	if errors.Is(cause, journal.ErrBegun) {
		// The cluster ignores this unless it has lost the first result, as in a restore, or the journal was deleted.
		r.deliver(&api.ResultReport{
			ID:      task.ID,
			Key:     task.Key,
			Outcome: api.Lost,
			Error:   "this host may have received the command before, and does not repeat it",
		})
		return
	}

	result := outcome(api.Refused, api.CodeNotStarted, "the agent cannot record the command in its journal: %v", cause)
	if errs.DiskFull(cause) {
		result = outcome(api.Refused, api.CodeNotStarted,
			"the host's disk is full, so the agent cannot record the command; free some space for %s", r.Dir)
	}
	result.ID, result.Key = task.ID, task.Key
	r.mu.Lock()
	r.held[task.Key] = time.Now()
	r.mu.Unlock()

	r.log(task, result)
	r.report(result)
}

func (r *Runner) log(task *api.Task, result *api.ResultReport) {
	attrs := []any{"id", task.ID, "name", task.Name(), "outcome", result.Outcome}
	if result.Error != "" {
		attrs = append(attrs, "reason", result.Error)
	}
	r.Logger.Info("command finished", attrs...)
}

// admit checks a task and waits for a slot, which release frees, and for the cluster's confirmation.
// It stops waiting when the runner closes.
func (r *Runner) admit(ctx context.Context, task *api.Task, maintenance bool) (act action, release func()) {
	refuse := func(code, format string, args ...any) (action, func()) {
		return func(context.Context) *api.ResultReport { return outcome(api.Refused, code, format, args...) }, func() {}
	}
	if maintenance {
		return refuse(api.CodeMaintenance, "the host is in maintenance mode; end it with `nekoq host maintenance off`")
	}

	act = func(ctx context.Context) *api.ResultReport { return r.callProcessor(ctx, &task.Message) }
	if task.IsCommand() {
		command := r.Policy.Commands[task.Command]
		if command == nil {
			return refuse(api.CodeUnknownCommand,
				"this host has no command %q; add [commands.%s] to its agent.toml and restart the agent", task.Command, task.Command)
		}
		if err := command.CheckArgs(task.Args); err != nil {
			return refuse(api.CodeNotAllowed, "%v", err)
		}
		act = func(ctx context.Context) *api.ResultReport {
			return execute(ctx, command, task, func(id proctree.Identity) { r.recordProcess(task, id) })
		}
	}

	defer r.waiting.Add(-1)
	if r.waiting.Add(1) > maxWaiting {
		return refuse(api.CodeNotStarted, "%d commands are waiting on this host already; try again later", maxWaiting)
	}
	if ctx.Err() != nil {
		return refuse(api.CodeNotStarted, "the command reached the host after its deadline")
	}
	select {
	case r.slots <- struct{}{}:
		return r.confirmed(task, act), func() { <-r.slots }
	case <-r.accepting.Done():
		return refuse(api.CodeNotStarted, "the agent is stopping")
	case <-ctx.Done():
		return refuse(api.CodeNotStarted,
			"the host ran %d other commands until the deadline; raise the timeout, or max_commands in its agent.toml", cap(r.slots))
	}
}

// deliverStored reports a result from the journal. It stays on disk until it is its turn.
func (r *Runner) deliverStored(id uint64, key string) {
	r.reports <- struct{}{}
	defer func() { <-r.reports }()

	result := r.journal.Result(key)
	if result == nil {
		result = outcome(api.Lost, "", interrupted)
	}
	result.ID, result.Key = id, key
	r.deliver(result)
}

// deliver reports a result, and leaves the task to the journal from then on.
func (r *Runner) deliver(result *api.ResultReport) {
	if !r.report(result) {
		return
	}
	if err := r.journal.Reported(result.Key); err != nil {
		r.Logger.Warn("cannot update the journal", "id", result.ID, "error", err)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.held, result.Key)
}

// report retries until the cluster has taken or rejected the result. It returns false if the runner closes first.
func (r *Runner) report(result *api.ResultReport) bool {
	retry := backoff.Backoff{Min: minRetry, Max: maxRetry}
	for {
		err := r.Report(r.ctx, result)
		if err == nil {
			return true
		}
		if errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.TooLarge) {
			r.Logger.Error("the cluster rejected the result of a command", "id", result.ID, "error", err)
			return true
		}

		if !sleep.For(r.accepting, backoff.Jitter(retry.Next())) {
			return false
		}
	}
}

func outcome(state, code, format string, args ...any) *api.ResultReport {
	text := fmt.Sprintf(format, args...)
	return &api.ResultReport{Outcome: state, Code: code, Error: strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "")}
}

// cutShort returns the result of a task whose context has ended.
func cutShort(ctx context.Context) *api.ResultReport {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return outcome(api.TimedOut, "", "it did not finish before the deadline")
	}
	return outcome(api.Lost, "", interrupted)
}
