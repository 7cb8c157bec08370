package connect

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"nekoq/internal/leader"
	"nekoq/pipelines/api"
)

// installmentInterval is how often the progress of a slow batch is committed.
const installmentInterval = time.Second

// shipment is the way of one batch to an at-least-once sink. Lanes write its records, and installments commit them.
type shipment struct {
	*attempt
	*progress

	starting context.Context // ends when no more writes may start
	halt     context.CancelCauseFunc
	paused   leader.Signal // signals a pause that is not committed yet
}

// ship writes a batch to an at-least-once sink. Whatever ends it, what was written is in the task's installments,
// for which it calls commit.
func (a *attempt) ship(ctx context.Context, b *batch, commit func() error) error {
	defer b.release()

	s := a.newShipment(b)
	defer s.halt(nil)
	s.skip(&a.ledger)
	for i, y := range b.yields {
		if y.bad != nil && !s.done[i] && a.spec.Load().Spec.OnError == nil {
			if err := a.failOn(*y.bad); err != nil {
				return err
			}
		}
	}

	rounds, sent := s.plan(), make(chan error)
	go func() { sent <- s.send(ctx, rounds) }()
	ticker := time.NewTicker(installmentInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ticker.C:
		case <-s.paused:
			a.runtime.news.Notify()
		case err := <-sent:
			s.cut(err == nil)
			if err != nil {
				err = fmt.Errorf("sink: %w", err)
			}
			return cmp.Or(commit(), err)
		}

		s.cut(false)
		if err := commit(); err != nil {
			s.halt(err)
			s.cut(<-sent == nil) // for the task's successor
			return err
		}
	}
}

func (a *attempt) newShipment(b *batch) *shipment {
	s := &shipment{attempt: a, paused: leader.NewSignal(), progress: &progress{
		batch: b, uniqueIDs: a.env.Task.Spec.Source.Plugin == nil, done: make([]bool, len(b.inputs)), stages: make([]stage, len(b.good)),
	}}
	if a.queue != nil {
		s.receipts = a.queue.oldest().receipts
	}

	s.starting, s.halt = context.WithCancelCause(a.reading)
	return s
}

// cut queues an installment with the progress since the previous one, if there is any.
func (s *shipment) cut(isLast bool) {
	var next installment
	l := s.ledger
	if isLast {
		next = s.collect(math.MaxInt)
		if s.queue == nil {
			next.Position = s.position
		}
	} else {
		next = s.collect(maxLedgerEntries - len(l.Entries) - len(s.entries()))
		l.Entries = slices.Concat(l.Entries, s.entries())
	}

	l.Pause = s.pacer.current()
	next.Delivery = l.encode()
	if next.Position != nil || next.Counts != (api.Counts{}) || !bytes.Equal(next.Delivery, s.stored) {
		next.Batch = s.committed + uint64(len(s.installments)) + 1
		s.installments = append(s.installments, next)
	}
}
