package connect

import (
	"context"
	"errors"
	"fmt"

	"nekoq/internal/sleep"
	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
)

// installment is one commit of a batch for an at-least-once sink. Only the last one of a batch has the position.
type installment struct {
	api.CommitRequest
	bad      []connector.Record
	receipts []string // of a queue's messages that are done

	errorLimit int // size limit of on_error, once a bad record has exceeded it
}

// commitInstallments commits the task's installments in order. It outlasts a cluster that is down and an on_error
// that is full, because another attempt would repeat their records.
func (a *attempt) commitInstallments() error {
	for len(a.installments) > 0 {
		err := a.commitInstallment(&a.installments[0])
		if err == nil {
			a.noteCommit(a.installments[0].Counts)
			a.installments[0], a.installments = installment{}, a.installments[1:]
			continue
		}

		if limit, ok := errors.AsType[errorTopicLimit](err); ok {
			a.installments[0].errorLimit = limit.bytes
			continue
		}
		if !isWorthWaitingFor(err) {
			return err
		}
		a.setState(api.Pending, "waiting to commit what the sink has received: "+err.Error())
		if !sleep.For(a.reading, pendingInterval) {
			return err
		}
	}
	return nil
}

func isWorthWaitingFor(err error) bool {
	if isFinal(err) {
		return errors.As(err, &notReady{})
	}
	return !errs.Has(err, errs.NotFound) // a message was purged
}

func (a *attempt) commitInstallment(next *installment) error {
	var p publication
	t := a.spec.Load()
	if len(next.bad) > 0 {
		if t.Spec.OnError == nil {
			if err := a.failOn(next.bad...); err != nil {
				return err
			}
		}
		p.addBad(t.Spec.OnError, t, next.bad, next.errorLimit)
	}
	steps := p.steps(a.lease.Runtime)
	if len(next.receipts) > 0 {
		steps = append(steps, a.queue.ackStep(next.receipts))
	}

	a.stored = next.Delivery
	if err := a.commit(a.committing, next.CommitRequest, steps...); err != nil {
		return p.explain(err)
	}
	a.status.addRead(next.Counts.Read)
	a.noteBad(next.bad)
	return nil
}

func (a *attempt) noteBad(bad []connector.Record) {
	if len(bad) > 0 {
		last, outcome := &bad[len(bad)-1], "went to on_error"
		if isSkipped(&a.env.Task, last) {
			outcome = "was skipped"
		}
		a.status.noteError(fmt.Errorf("record %s %s: %w", describe(last), outcome, last.Err))
	}
}

// handOver disposes of the installments that a failed commit has left. A restart or a changed definition fences the
// task while its writes are in flight. Then its successor in this runtime commits them, under the new token.
func (a *attempt) handOver() {
	if len(a.installments) == 0 {
		return
	}
	if _, err := a.resume(a.committing); !errs.Has(err, errs.StaleToken) {
		a.dropInstallments(a.committing)
	} else if a.queue != nil {
		a.queue.keep(a.unacknowledged())
	}
}

// inherit takes the installments of a task that has ended.
func (t *task) inherit(previous *task) {
	t.installments = previous.installments
	if now, then := t.spec.Load(), previous.spec.Load(); len(t.installments) > 0 && (now.ID != then.ID || now.Epoch != then.Epoch) {
		t.installments[0].Batch = 0 // never in turn, so takeOver only returns their messages
	}
}

// takeOver commits inherited installments, unless another runtime has advanced the task since. It returns the checkpoint.
func (a *attempt) takeOver(ctx context.Context) (*api.Checkpoint, error) {
	checkpoint, err := a.resume(ctx)
	if err != nil || len(a.installments) == 0 {
		return checkpoint, err
	}
	if a.committed = checkpoint.Batch; a.installments[0].Batch != a.committed+1 {
		a.dropInstallments(ctx)
		return checkpoint, nil
	}

	if err := a.commitInstallments(); err != nil {
		a.handOver()
		return nil, err
	}
	a.setState(api.Starting, "")
	return a.resume(ctx)
}

func (a *attempt) dropInstallments(ctx context.Context) {
	if a.queue != nil {
		_ = a.queue.settle(ctx, mqapi.Return, a.unacknowledged()) // or else they return when their time ends
	}
	a.installments = nil
}

func (a *attempt) unacknowledged() (receipts []string) {
	for i := range a.installments {
		receipts = append(receipts, a.installments[i].receipts...)
	}
	return receipts
}
