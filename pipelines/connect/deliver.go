package connect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
	"nekoq/services/record"
)

const (
	sinkRetries    = 3
	sinkRetryDelay = 500 * time.Millisecond
	// commitTimeout lets a commit outlast an election.
	commitTimeout = 30 * time.Second
)

// deliver writes a batch to the sink and commits it.
func (a *attempt) deliver(ctx context.Context, b *batch) (err error) {
	if a.sinks != nil {
		defer a.handOver()
		return a.ship(ctx, b, a.commitInstallments)
	}

	defer b.release()
	a.status.beginWrite()
	defer func() { a.status.endWrite(err == nil) }()

	d := delivery{attempt: a, batch: b, spec: &a.spec.Load().Spec}
	if err := d.checkBad(); err != nil {
		return err
	}

	if a.sink == nil {
		if err := d.retry(ctx, d.dropLooped); err != nil {
			return err
		}
	} else if err := d.retry(ctx, d.write); err != nil {
		if !errors.As(err, &unresponsive{}) {
			d.keepIfWritten(ctx)
		}
		return fmt.Errorf("sink: %w", err)
	}
	if err := d.retry(ctx, d.finish); err != nil {
		return err
	}

	a.status.addRead(b.counts.Read)
	a.noteBad(b.bad)
	return nil
}

// delivery is the way of one batch to a topic, a queue or a transactional sink. Records leave batch.good
// when they are written or turn out to be bad.
type delivery struct {
	*attempt
	*batch
	spec *api.Spec

	written  int
	reported int    // bad records that are published
	mark     []byte // last offered to a transactional sink

	errorLimit int // size limit of on_error, once a bad record has exceeded it
}

// retry repeats an action after an error, and at once after it has set bad records aside.
func (d *delivery) retry(ctx context.Context, action func(context.Context) error) error {
	for failures := 0; ; {
		left := len(d.good)
		err := action(ctx)
		if err == nil {
			return nil
		}
		if len(d.good) < left {
			failures = 0
		}

		if rejected, ok := errors.AsType[connector.Rejected](err); ok {
			if err := d.setAside(rejected); err != nil {
				return err
			}
			continue
		}
		if limit, ok := errors.AsType[errorTopicLimit](err); ok {
			d.errorLimit = limit.bytes
			continue
		}
		if failures++; failures > sinkRetries || isFinal(err) || !sleep.For(ctx, sinkRetryDelay) {
			return err
		}
		d.status.noteError(err)
	}
}

// unresponsive is the error of a sink that has timed out while connecting. Retries would hide the failure for minutes.
type unresponsive struct{ error }

// isFinal reports whether only another attempt, from the committed position, can get past an error.
func isFinal(err error) bool {
	return connector.IsPermanent(err) || errors.Is(err, connector.ErrFenced) || errors.Is(err, connector.ErrRestored) ||
		errors.As(err, &tooLarge{}) || errors.As(err, &notReady{}) || errors.As(err, &unresponsive{}) ||
		errs.Has(err, errs.StaleToken) || errs.Has(err, errs.Conflict)
}

func (d *delivery) setAside(rejected connector.Rejected) error {
	for _, r := range rejected {
		d.good[r.Index].Err = r.Err
		d.bad = append(d.bad, d.good[r.Index])
	}
	d.good = slices.DeleteFunc(d.good, func(r connector.Record) bool { return r.Err != nil })
	return d.checkBad()
}

func (d *delivery) checkBad() error {
	if d.spec.OnError != nil {
		return nil
	}
	return d.failOn(d.bad...)
}

func describe(r *connector.Record) string {
	if subject := r.Attribute("subject"); subject != "" {
		return fmt.Sprintf("%.100q (subject %.100q)", r.Attribute("id"), subject)
	}
	return fmt.Sprintf("%.100q", r.Attribute("id"))
}

// write passes the remaining records to a transactional sink.
func (d *delivery) write(ctx context.Context) error {
	// The sink's commit moves the position past the bad records, so they must be safe first.
	if err := d.reportBad(ctx); err != nil {
		return err
	}
	d.mark = record.Encode(&mark{Batch: d.committed + 1, Counts: d.totals(), Position: d.position})
	if d.queue != nil {
		d.queue.keep(d.queue.oldest().receipts)
	}

	n, err := d.sink.Write(ctx, connector.Batch{Records: d.good, Position: d.mark})
	if err == nil {
		d.noteMark(d.mark, d.committed+1)
		skipped := min(d.sink.(connector.TransactionalSink).Skipped(), n)
		d.written, d.counts.Filtered = d.written-skipped, d.counts.Filtered+uint64(skipped)
	}
	d.good, d.written = d.good[n:], d.written+n

	if errors.Is(err, context.DeadlineExceeded) {
		return unresponsive{err}
	}
	return err
}

// keepIfWritten lets a queue take a failed batch back, unless a transactional sink may have it.
func (d *delivery) keepIfWritten(ctx context.Context) {
	sink, transactional := d.sink.(connector.TransactionalSink)
	if !transactional || d.queue == nil {
		return
	}
	if stored, err := sink.Resume(ctx); err == nil && !bytes.Equal(stored, d.mark) {
		d.queue.keep(nil)
	}
}

// reportBad publishes bad records ahead of their batch. Their IDs make a repetition a duplicate.
func (d *delivery) reportBad(ctx context.Context) error {
	if d.reported == len(d.bad) {
		return nil
	}
	var p publication
	p.addBad(d.spec.OnError, d.attempt.spec.Load(), d.bad[d.reported:], d.errorLimit)
	p.deduplicate(&d.env.Task)
	if err := d.commit(ctx, api.CommitRequest{}, p.steps(d.lease.Runtime)...); err != nil {
		return p.explain(err)
	}
	d.reported = len(d.bad)
	return nil
}

func (d *delivery) totals() api.Counts {
	counts := d.counts
	counts.Written, counts.Errors = uint64(d.written+len(d.good)), uint64(len(d.bad))
	return counts
}

// finish commits the position, in one transaction with what is published and acknowledged.
func (d *delivery) finish(ctx context.Context) error {
	var p publication
	p.addGood(&d.spec.Sink, d.good)
	if d.reported < len(d.bad) {
		p.addBad(d.spec.OnError, d.attempt.spec.Load(), d.bad[d.reported:], d.errorLimit)
	}

	request, steps := api.CommitRequest{Counts: d.totals()}, p.steps(d.lease.Runtime)
	if d.queue == nil {
		request.Position = d.position
	} else {
		steps = append(steps, d.queue.ackStep(d.queue.oldest().receipts))
	}
	return p.explain(d.commit(ctx, request, steps...))
}

// commit advances the task by one batch. The steps take effect with it or not at all.
func (a *attempt) commit(ctx context.Context, r api.CommitRequest, steps ...client.Step) (err error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()

	r.Lease, r.Batch, r.Delivery = a.lease, a.committed+1, a.stored
	if len(steps) == 0 {
		_, err = client.Call(ctx, a.runtime.client, &api.Commit, &r)
	} else {
		_, err = a.runtime.client.Transact(ctx, append(steps, client.NewStep(&api.Commit, &r))...)
	}
	if err == nil {
		a.committed++
	} else if errs.Has(err, errs.Conflict) || errs.Has(err, errs.NotFound) || errs.Has(err, errs.NoBinding) {
		if _, pending := a.resume(ctx); errors.As(pending, &notReady{}) {
			return pending
		}
	}
	return err
}
