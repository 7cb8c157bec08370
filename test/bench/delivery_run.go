package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/services/testkit/process"
)

const (
	warmUpTime = 3 * time.Second
	// backlogPerSecond is the size of a backlog for each second of -duration.
	backlogPerSecond = 1000
	// deliveryTimeout is how long consumers may receive nothing before the missing messages count as lost.
	deliveryTimeout = 15 * time.Second
)

// deliveryRun is one side of a row of the part "delivery".
type deliveryRun struct {
	*deployment
	transport transport
	senders   []sender
	ledger    *messageLedger
}

func (s *settings) deliveryWorkload(open transportOpener, load deliveryLoad) connector {
	return func(ctx context.Context, _ clientRow, d *deployment) (*workload, error) {
		t, err := open(ctx, d)
		if err != nil {
			return nil, err
		}
		r := &deliveryRun{deployment: d, transport: t, ledger: newMessageLedger()}
		if err := r.prepare(ctx, load); err != nil {
			t.close()
			return nil, err
		}

		return &workload{close: t.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
			return r.round(ctx, load, s.duration, observe)
		}}, nil
	}
}

// prepare connects the producers and warms the servers up.
func (r *deliveryRun) prepare(ctx context.Context, load deliveryLoad) error {
	for _, node := range load.producers {
		send, err := r.transport.dialSender(ctx, node)
		if err != nil {
			return err
		}
		r.senders = append(r.senders, send)
	}

	if _, err := r.round(ctx, load.warmUp(), warmUpTime, unobserved); err != nil {
		return fmt.Errorf("warm-up: %w", err)
	}
	return nil
}

// round runs a load once, checks that no message was lost or duplicated, and leaves the queue empty.
func (r *deliveryRun) round(ctx context.Context, load deliveryLoad, d time.Duration, observe observer) (measurement, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	if err := r.awaitFirstLeads(ctx); err != nil {
		return measurement{}, err
	}

	run := r.runSteadily
	if load.backlog {
		run = r.drainBacklog
	}
	before := r.ledger.counts()
	m, err := run(ctx, load, d, observe)
	if err != nil {
		return m, err
	}
	if m.ops == 0 {
		return m, fmt.Errorf("%w in %v", errNoOperations, m.took)
	}

	held, err := r.transport.purge(ctx)
	if err != nil {
		return m, fmt.Errorf("purge: %w", err)
	}
	if confirmed := r.ledger.counts().confirmed - before.confirmed; len(load.consumers) == 0 && held != confirmed {
		return m, fmt.Errorf("%d messages were confirmed, but the queue held %d", confirmed, held)
	}
	pause(ctx, time.Second) // keep the background writes of this round out of the next
	return m, r.ledger.fault()
}

// runSteadily measures for d, after a quarter of that time. It ends earlier once maxFloodBytes are stored.
func (r *deliveryRun) runSteadily(ctx context.Context, load deliveryLoad, d time.Duration, observe observer) (measurement, error) {
	stopConsumers, err := r.startConsumers(ctx, load)
	if err != nil {
		return measurement{}, err
	}

	stop := make(chan struct{})
	producers, running := errgroup.WithContext(ctx)
	for _, send := range r.senders {
		producers.Go(func() error { return r.produce(running, send, load, math.MaxInt, stop) })
	}

	first, limit := r.ledger.counts().confirmed, maxFloodBytes/load.size
	r.awaitConfirmed(running, d/4, first+limit/4)
	m, err := r.count(load, observe, func() error {
		r.awaitConfirmed(running, d, first+limit)
		return nil
	})

	close(stop)
	if err = errors.Join(err, producers.Wait()); err == nil && len(load.consumers) > 0 {
		err = r.awaitDeliveries(ctx)
	}
	return m, errors.Join(err, stopConsumers())
}

// drainBacklog fills the queue, and measures the time until the consumers have received all messages.
func (r *deliveryRun) drainBacklog(ctx context.Context, load deliveryLoad, d time.Duration, observe observer) (measurement, error) {
	if err := r.produce(ctx, r.senders[0], load, int(backlogPerSecond*d.Seconds()), nil); err != nil {
		return measurement{}, err
	}
	pause(ctx, time.Second) // let the servers finish their background writes

	stopConsumers, err := r.startConsumers(ctx, load)
	if err != nil {
		return measurement{}, err
	}
	m, err := r.count(load, observe, func() error { return r.awaitDeliveries(ctx) })
	return m, errors.Join(err, stopConsumers())
}

// count measures what happens while wait runs.
func (r *deliveryRun) count(load deliveryLoad, observe observer, wait func() error) (measurement, error) {
	stopObserving := observe()
	stopSyncs := countSyncs(r.procs)
	r.ledger.recordLatencies(load.perSecond > 0)
	began, before, server, own, machine := time.Now(), r.ledger.counts(), r.cpu(), ownCPU(), readMachineCPU()

	err := wait()

	after := r.ledger.counts()
	m := measurement{
		took: time.Since(began), server: r.cpu() - server, client: ownCPU() - own, idle: readMachineCPU().idleSince(machine),
		ops: after.delivered - before.delivered, stored: after.confirmed - before.confirmed, syncs: stopSyncs(),
	}
	if len(load.consumers) == 0 {
		m.ops = m.stored
	}
	if latencies := r.ledger.recordLatencies(false); len(latencies) > 0 {
		slices.Sort(latencies)
		m.paced, m.p50, m.p99 = true, latencies[len(latencies)/2], latencies[len(latencies)*99/100]
	}
	return m, errors.Join(err, stopObserving())
}

// produce publishes count messages, or fewer if stop is closed, and returns when all are confirmed. A paced
// producer keeps its schedule however long the confirms take.
func (r *deliveryRun) produce(ctx context.Context, send sender, load deliveryLoad, count int, stop <-chan struct{}) error {
	// A client library may use a body until its confirm, so each message in flight has its own.
	free := make(chan []byte, load.window)
	for range load.window {
		body := make([]byte, load.size)
		_, _ = rand.Read(body) // so that no side gains by compression
		free <- body
	}

	type publish struct {
		body      []byte
		confirmed func() error
	}
	inFlight := make(chan publish, load.window)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for p := range inFlight {
			if err := p.confirmed(); err != nil {
				return fmt.Errorf("confirm: %w", err)
			}
			r.ledger.confirm()
			free <- p.body
		}
		return nil
	})

	group.Go(func() error {
		defer close(inFlight)
		began := time.Now()
		for n := range count {
			if load.perSecond > 0 {
				time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second / time.Duration(load.perSecond))))
			}
			select {
			case <-stop:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			case body := <-free:
				r.ledger.stamp(body)
				confirmed, err := send(ctx, body)
				if err != nil {
					return fmt.Errorf("publish: %w", err)
				}
				inFlight <- publish{body, confirmed}
			}
		}
		return nil
	})
	return group.Wait()
}

func (r *deliveryRun) startConsumers(ctx context.Context, load deliveryLoad) (stop func() error, err error) {
	var stops []func() error
	stop = func() (err error) {
		for _, stop := range stops {
			err = errors.Join(err, stop())
		}
		return err
	}

	for _, node := range load.consumers {
		stopOne, err := r.transport.consume(ctx, node, load.prefetch, r.ledger.deliver)
		if err != nil {
			return nil, errors.Join(err, stop())
		}
		stops = append(stops, stopOne)
	}
	return stop, nil
}

// awaitConfirmed returns after d, or as soon as the ledger has count confirms.
func (r *deliveryRun) awaitConfirmed(ctx context.Context, d time.Duration, count int) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for ctx.Err() == nil && r.ledger.counts().confirmed < count {
		pause(ctx, 50*time.Millisecond)
	}
}

// awaitDeliveries returns when every confirmed message has been delivered. The producers must have finished.
func (r *deliveryRun) awaitDeliveries(ctx context.Context) error {
	for {
		last := r.ledger.counts()
		if last.delivered >= last.confirmed {
			return nil
		}

		err := process.Until(ctx, deliveryTimeout, func(context.Context) error {
			if r.ledger.counts().delivered == last.delivered {
				return fmt.Errorf("%d of %d confirmed messages were not delivered", last.confirmed-last.delivered, last.confirmed)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
}
