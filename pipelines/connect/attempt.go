package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
)

// slowOpenTime is how long a connector may take to open before the task says what it waits for.
const slowOpenTime = 2 * time.Second

// attempt is one run of a task, from the committed position to the first error.
type attempt struct {
	*task
	env connector.Env

	source connector.Source
	queue  *queueSource     // the source, if it is a queue
	sink   connector.Sink   // if it is transactional
	sinks  []connector.Sink // one for each lane, if it writes at least once

	committed uint64 // number of the last batch
	stored    []byte // the delivery that each commit stores
	sinkState sinkState
	ledger    ledger // what earlier attempts have committed, and this one has not read yet

	hasRead atomic.Bool // the source has returned records
}

// attempt returns nil when the source has ended and all of it is committed.
func (t *task) attempt() (err error) {
	t.status.clearWaits()

	a := &attempt{task: t, env: t.runtime.envOf(*t.spec.Load())}
	a.env.BatchRecords, a.env.OnWaiting, a.env.OnWarning = t.batchRecords, a.showWaiting, a.warn
	a.env.Dial, a.env.SourceForeignKeys = t.runtime.guard.Dialer(a.warn), a.sourceForeignKeys
	defer recoverInto(&err, a.env.Logger)

	// Connectors outlive the stop signal, so that the last batch is written and confirmed.
	ctx, cancel := context.WithCancel(t.writing)
	defer cancel()
	defer a.close()

	keepOpen := context.AfterFunc(t.reading, cancel)
	err = a.open(ctx)
	keepOpen()
	switch {
	case errors.Is(err, errEnd):
		return nil
	case err != nil:
		return err
	}
	return a.pump(ctx)
}

func (a *attempt) showWaiting(reason string) {
	if a.status.setWaiting(reason) {
		a.runtime.news.Notify()
	}
}

func (a *attempt) warn(err error) {
	a.env.Logger.Warn("the task continues after a problem", "error", withoutRecord(err))
	a.status.noteError(err)
}

// recoverInto turns a panic in a connector's library into the failure of one task.
func recoverInto(err *error, log *slog.Logger) {
	if p := recover(); p != nil {
		log.Error("a connector has panicked", "panic", p, "stack", string(debug.Stack()))
		*err = fmt.Errorf("internal error: %v", p)
	}
}

func (a *attempt) open(ctx context.Context) error {
	spec := &a.env.Task.Spec
	source, sink := a.runtime.drivers(spec)
	if queue := api.SourceQueue(a.lease.Pipeline, &spec.Source); queue != "" {
		a.queue = newQueueSource(a.runtime.client, a.env, queue, a.ttl)
		a.queue.forwardsAMQP = a.env.Task.KeepsAMQP
		source.Open = a.queue.open
	}

	checkpoint, err := a.takeOver(ctx)
	if err != nil {
		return err
	}
	if checkpoint.Complete {
		return errEnd
	}
	a.restore(checkpoint)
	a.keepReleasedLeniency()
	position := checkpoint.Position

	if source.Open == nil || (sink.Open == nil && spec.Sink.Topic == "" && spec.Sink.Queue == "") {
		return errors.New("this runtime does not know the pipeline's source or sink; upgrade it")
	}

	if sink.Open != nil {
		slow := a.explainDelay("waiting for the sink to open")
		defer slow.Stop()
		opened, err := sink.Open(ctx, a.env)
		if err != nil {
			return fmt.Errorf("sink: %w", err)
		}
		a.sink = opened
		if err := a.openLanes(ctx, sink); err != nil {
			return err
		}
		if position, err = a.resumeSink(ctx, position); err != nil {
			return err
		}
		slow.Stop()
	}

	defer a.explainDelay(cmp.Or(source.SlowOpen, "waiting for the source to open")).Stop()
	if err := a.openSource(ctx, source, position, checkpoint.Position); err != nil {
		return err
	}
	a.status.setSource(a.source)
	if a.queue != nil && a.queue.isEmpty(ctx) {
		a.next = forecast{}
	}
	return nil
}

func (a *attempt) restore(c *api.Checkpoint) {
	a.committed, a.stored = c.Batch, c.Delivery
	if l, ok := decodeDelivery[ledger](ledgerTag, c.Delivery); ok {
		a.ledger, a.stored = l, nil // only an at-least-once sink stores it again
		if left := time.Until(l.Pause.Until); left <= time.Hour || (left <= 24*time.Hour && l.Pause.Cause != "") {
			a.pacer.extend(l.Pause) // a longer one is from a clock that was ahead
		}
	}
}

// explainDelay gives a starting task a reason, unless the timer is stopped within slowOpenTime.
func (a *attempt) explainDelay(reason string) *time.Timer {
	return time.AfterFunc(slowOpenTime, func() {
		a.status.explainStart(reason)
		a.runtime.news.Notify()
	})
}

func (a *attempt) resume(ctx context.Context) (*api.Checkpoint, error) {
	checkpoint, err := client.Call(ctx, a.runtime.client, &api.Resume, &a.lease)
	switch {
	case errs.Has(err, errs.Conflict):
		return nil, notReady{errors.New(errs.From(err).Message)}
	case errs.Has(err, errs.FailedPrecond) && slices.Contains(errs.From(err).Details, errs.Detail{Field: "state", Value: api.Failed}):
		return nil, connector.Permanent(storedFailure{errors.New(errs.From(err).Message)})
	}
	return checkpoint, err
}

// pump writes each batch while the next one is read.
func (a *attempt) pump(ctx context.Context) error {
	reading, stopReading := context.WithCancel(a.reading)
	batches := make(chan *batch)
	var readErr error
	go func() {
		defer close(batches)
		defer recoverInto(&readErr, a.env.Logger)
		readErr = a.read(reading, batches)
	}()
	defer func() {
		stopReading()
		for b := range batches {
			b.release()
		}
	}()

	// A source without a position commits its starting point first: from then on, nothing is missed.
	if a.committed > 0 || a.queue != nil {
		a.setState(api.Running, "")
	}
	defer a.recoverIfIdle()()

	for {
		b, err := a.nextBatch(batches)
		if err != nil {
			return err
		}
		if b == nil {
			break
		}

		began := time.Now()
		if err := a.deliverInTime(ctx, b); err != nil {
			return err
		}
		a.status.endRetries()
		a.source.Committed(b.position)
		a.status.addBatch(b, time.Since(began))
		a.noteCommit(b.counts)
	}

	if errors.Is(readErr, errEnd) {
		return a.commit(ctx, api.CommitRequest{Checkpoint: api.Checkpoint{Complete: true}})
	}
	return readErr
}

func (a *attempt) close() {
	defer a.showWaiting("")
	a.status.setSource(nil)
	connectors := []io.Closer{a.source, a.sink}
	for _, sink := range a.sinks {
		connectors = append(connectors, sink)
	}
	for _, c := range connectors {
		if c == nil {
			continue
		}
		if err := c.Close(); err != nil {
			a.env.Logger.Debug("cannot close a connector", "error", err)
		}
	}
}
