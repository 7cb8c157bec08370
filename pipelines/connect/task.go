package connect

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/leader"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/credential"
)

const (
	firstRestartDelay, maxRestartDelay = time.Second, time.Minute
	// stopGrace is the time that a stopping task has for the batch that it is writing.
	stopGrace = 5 * time.Second
	// requestGrace replaces stopGrace for sinks whose cancelled requests may still take effect.
	requestGrace = 10 * time.Second
	// commitGrace is the time after that for committing what an at-least-once sink has received.
	commitGrace = 2 * time.Second
	// pendingInterval is how often a task asks whether its topics have become usable.
	pendingInterval = 500 * time.Millisecond
	// retainedInterval is how often an idle task measures the log that it holds back.
	retainedInterval = 10 * time.Second
)

// task runs one assignment: an attempt at a time, and another after each failure.
type task struct {
	runtime *runtime
	lease   api.Lease
	ttl     time.Duration // of the runtime's lease

	spec     atomic.Pointer[api.Task]
	changed  leader.Signal
	status   status
	overruns *overruns
	pacer    *pacer
	// restartsOnChange is set while the connectors have a leniency that ends with any change of the definition.
	restartsOnChange atomic.Bool

	// reading ends when the task stops, writing when its last batch must be given up, and committing commitGrace later.
	reading, writing, committing context.Context
	stopReading                  context.CancelFunc
	abort                        context.CancelFunc
	done                         chan struct{}

	batchRecords int // shrinks if batches turn out too large for one commit
	next         forecast
	installments []installment // not committed yet
}

// start runs a task once its previous assignment to this runtime, if any, has ended.
func (r *runtime) start(spec api.Task, ttl time.Duration, previous *task) *task {
	t := &task{
		runtime: r, ttl: ttl, batchRecords: api.MaxBatchRecords, next: forecast{bytes: api.MaxBatchBytes},
		lease:   api.Lease{Runtime: r.self.Name, Pipeline: spec.Pipeline, Index: spec.Index, Token: spec.Token},
		changed: leader.NewSignal(), done: make(chan struct{}), overruns: r.overrunsOf(&spec), pacer: r.pacerOf(&spec),
	}
	t.spec.Store(&spec)
	t.status.set(api.Starting, "")
	t.writing, t.abort = context.WithCancel(r.lease.context())
	t.reading, t.stopReading = context.WithCancel(t.writing)
	committing, giveUp := context.WithCancel(context.Background())
	t.committing = committing
	context.AfterFunc(t.writing, func() { time.AfterFunc(commitGrace, giveUp) })

	if previous != nil {
		previous.stop()
	}
	r.running.Go(func() {
		defer close(t.done)
		defer t.abort()
		if previous != nil {
			<-previous.done
			t.inherit(previous)
		}

		t.pacer.tasks.Add(1)
		defer t.pacer.tasks.Add(-1)
		t.run()
	})
	return t
}

// update passes a definition to the task, and reports whether the task can continue with it.
func (t *task) update(spec api.Task) bool {
	current := t.spec.Load()
	if t.reading.Err() != nil || spec.Token != current.Token || spec.Stopped != current.Stopped {
		return false
	}
	if spec.Revision != current.Revision && t.restartsOnChange.Load() {
		return false
	}
	if !reflect.DeepEqual(&spec, current) {
		if !reflect.DeepEqual(spec.Spec.Steps, current.Spec.Steps) {
			t.overruns.reset()
		}
		t.spec.Store(&spec)
		t.changed.Notify()
	}
	return true
}

// stop lets the task commit the batch that it is writing, and end.
func (t *task) stop() {
	if t.reading.Err() == nil {
		t.stopReading()
		grace := stopGrace
		if sink := &t.spec.Load().Spec.Sink; sink.HTTP != nil || sink.Plugin != nil {
			grace = requestGrace
		}
		time.AfterFunc(grace, t.abort)
	}
}

func (t *task) report() api.Report {
	status := t.status.snapshot(time.Now())
	if pause := t.pacer.reason(); pause != api.WaitingForRate || status.Waiting == "" { // the rate limit must not hide a stall
		status.Waiting = cmp.Or(pause, status.Waiting)
	}
	switch status.State {
	case api.Running:
		status.Reason = cmp.Or(status.Waiting, t.overruns.reason(time.Now()))
	case api.Starting:
		status.Reason = cmp.Or(status.Waiting, status.Reason)
	default:
		status.Waiting = ""
	}
	if status.Reason != "" || status.LastError != "" {
		format := statusFormatter(t.spec.Load())
		status.Reason, status.Waiting, status.LastError = format(status.Reason), format(status.Waiting), format(status.LastError)
	}
	return api.Report{Pipeline: t.lease.Pipeline, Index: t.lease.Index, Token: t.lease.Token, Status: status}
}

// redactorOf returns a function that hides the secrets of a task in a text, and limits its length.
func redactorOf(t *api.Task) func(string) string {
	redactor := credential.Redactor(t)
	return func(text string) string { return clip(redactor.Text(text), maxTextBytes) }
}

// statusFormatter is redactorOf for the texts of a status, which tables and alerts show on one line.
func statusFormatter(t *api.Task) func(string) string {
	redactor := credential.Redactor(t)
	return func(text string) string { return clip(oneLine(redactor.Text(text)), maxTextBytes) }
}

func (t *task) setState(state, reason string) {
	if t.status.set(state, reason) {
		t.runtime.news.Notify()
	}
}

// notReady is the reason for which a task cannot run yet.
type notReady struct{ error }

func (t *task) run() {
	log := t.runtime.envOf(*t.spec.Load()).Logger
	if t.spec.Load().Stopped {
		t.setState(api.Stopped, "")
		for t.reading.Err() == nil {
			t.idle(nil)
		}
		return
	}

	restart := backoff.Backoff{Min: firstRestartDelay, Max: maxRestartDelay}
	for t.reading.Err() == nil {
		began, revision := time.Now(), t.spec.Load().Revision
		err := t.attempt()
		if time.Since(began) > maxRestartDelay {
			restart.Reset()
		}

		switch {
		case t.reading.Err() != nil && !connector.NeedsReset(err):
			t.setState(api.Starting, "")

		case err == nil:
			log.Info("the task is complete")
			t.setState(api.Complete, "")
			<-t.reading.Done()

		case errors.As(err, &tooLarge{}) && t.batchRecords > 1:
			t.batchRecords = max(t.batchRecords/4, 1)
			log.Info("reading fewer records at a time", "records", t.batchRecords, "reason", err)

		case errors.Is(err, errNoRoom):
			log.Info("reading a batch again once there is memory for it", "bytes", t.next.bytes)

		case errors.As(err, &notReady{}):
			t.status.keepFailure("") // this is the present cause, and its repair must not bring the earlier one back
			t.setState(api.Pending, err.Error())
			t.idle(time.After(pendingInterval))

		case connector.IsPermanent(err):
			log.Error("the task has failed, and waits for a change or a restart", "error", withoutRecord(err))
			t.status.keepFailure("")
			t.fail(err, revision)

		default:
			delay := restart.Next()
			log.Warn("the task has failed", "error", withoutRecord(err), "restart_in", delay)
			t.status.keepFailure(err.Error())
			t.setState(api.Failed, err.Error())
			t.idle(time.After(delay))
		}
	}
}

// idle waits for a time, a new definition or the task's end. Meanwhile it reports the retained log.
func (t *task) idle(until <-chan time.Time) (changed bool) {
	for {
		t.measureRetained()
		select {
		case <-time.After(retainedInterval):
			continue
		case <-until:
		case <-t.changed:
			return true
		case <-t.reading.Done():
		}
		return false
	}
}

func (t *task) measureRetained() {
	spec := t.spec.Load()
	source, _ := t.runtime.drivers(&spec.Spec)
	if source.Retained == nil || !spec.Spec.Follows() || !t.status.isRetainedDue(time.Now()) {
		return
	}

	ctx, cancel := context.WithTimeout(t.reading, retainedInterval/2)
	defer cancel()
	if bytes, err := source.Retained(ctx, t.runtime.envOf(*spec)); err == nil && t.status.setRetained(bytes) {
		t.runtime.news.Notify()
	}
}
