package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	isolationNodes     = 3
	isolationRowFormat = "| %-40s | %-5s | %8v | %6v | %7v | %9v | %9v | %6v | %11v | %11v | %6v |\n"
)

// floodResult is one row of the part "isolation".
type floodResult struct {
	probeResult
	rate   float64 // stored messages per second
	failed int64
}

// selectedFloods returns the floods of a side that pass -match and -only. Those of etcd go to JetStream.
func (s *settings) selectedFloods(side string) []flood {
	return slices.DeleteFunc(floods(), func(f flood) bool {
		return !s.sideSelected(side) || !s.opSelected(f.name) || (side != "nekoq" && f.listener != jetStreamPeer)
	})
}

func (s *settings) hasFloods() bool {
	return len(s.selectedFloods("nekoq"))+len(s.selectedFloods("etcd")) > 0
}

// probeDuration joins the rounds into one run, because a flood does more harm the longer it lasts.
func (s *settings) probeDuration() time.Duration { return time.Duration(s.rounds) * s.duration }

// measureIsolation measures how much a flood of messages delays key writes and lease renewals.
func (s *settings) measureIsolation(ctx context.Context) error {
	if !s.hasFloods() {
		fmt.Println("\nNo row of the part isolation passes -match and -only.")
		return nil
	}

	fmt.Printf("\n## Isolation, %d nodes: key writes and lease renewals while producers flood a queue\n\n", isolationNodes)
	fmt.Printf(isolationRowFormat, "flood", "side", "stored/s", "failed", "samples", "put p50", "put p99", "/ idle", "renewal p50", "renewal p99", "/ idle")
	fmt.Println(strings.Repeat("|---", 11) + "|")
	err := errors.Join(s.measureIsolationOf(ctx, "nekoq"), s.measureIsolationOf(ctx, "etcd"))

	fmt.Printf("\n- A separate process sends %d puts and as many renewals a second through etcd's client, to the nodes in turn, without waiting for responses. "+
		"One that fails counts as %s.\n", probesPerSecond, probeTimeout)
	fmt.Printf("- Each flood gets a new cluster, and lasts %s or until it has stored %d MiB. Stored and failed count its messages.\n",
		s.probeDuration(), maxFloodBytes>>20)
	fmt.Println("- The side etcd is the control: its floods go to a separate JetStream cluster, which shares only the processors and the disk with it.")
	return err
}

func (s *settings) measureIsolationOf(ctx context.Context, side string) (failures error) {
	selected := s.selectedFloods(side)
	if len(selected) == 0 || ctx.Err() != nil {
		return nil
	}
	if side != "nekoq" {
		if err := s.findEtcd(ctx); err != nil {
			return err
		}
		if err := s.findNATS(ctx); err != nil {
			return err
		}
	}

	store := newDeployment(side, isolationNodes, plainShape)
	defer func() { store.stop() }()
	idle, err := s.probeIdle(ctx, store)
	if err != nil {
		return rowFailed("idle, "+side, err)
	}
	floodResult{probeResult: idle}.print("idle", side, idle)

	brokerSide := jetStreamPeer.side
	if side == "nekoq" {
		store.stop()
		brokerSide = side
	}
	for _, f := range selected {
		r, err := s.probeFlood(ctx, f, newDeployment(brokerSide, isolationNodes, plainShape), store.addrs)
		switch {
		case ctx.Err() != nil:
			return errors.Join(failures, ctx.Err())
		case err != nil:
			failures = errors.Join(failures, rowFailed(f.name+", "+side, err))
		default:
			r.print(f.name, side, idle)
		}
	}
	return failures
}

// probeIdle starts store and probes it.
func (s *settings) probeIdle(ctx context.Context, store *deployment) (probeResult, error) {
	if err := s.deploy(ctx, store, etcdPeer); err != nil {
		return probeResult{}, err
	}
	p, err := startProber(ctx, store.addrs)
	if err != nil {
		return probeResult{}, err
	}

	pause(ctx, time.Second) // let the work of the start end, which would raise the baseline
	return p.measure(ctx, s.probeDuration())
}

// probeFlood starts broker and floods it. The probes go to the broker if it is NekoQ, and otherwise to etcdAddrs.
func (s *settings) probeFlood(ctx context.Context, f flood, broker *deployment, etcdAddrs []string) (floodResult, error) {
	defer func() { broker.stop() }()
	if err := s.deploy(ctx, broker, f.listener); err != nil {
		return floodResult{}, err
	}
	senders, disconnect, err := f.dial(ctx, broker, f)
	if err != nil {
		return floodResult{}, err
	}
	defer disconnect()

	if broker.nekoq != nil {
		etcdAddrs = broker.nekoq.etcdAddrs()
	}
	p, err := startProber(ctx, etcdAddrs)
	if err != nil {
		return floodResult{}, err
	}

	var count floodCount
	var producers sync.WaitGroup
	flooding, stopFlood := context.WithCancel(ctx)
	producers.Go(func() { f.run(flooding, senders, &count, stopFlood) })
	defer func() {
		stopFlood()
		broker.stop() // releases the producers that are blocked in a write
		producers.Wait()
	}()
	pause(flooding, min(s.duration/4, time.Second))

	stopProfile := s.serverProfiler(ctx, broker.nekoq, f.name)()
	began, before := time.Now(), count.stored.Load()
	probes, err := p.measure(flooding, s.probeDuration())
	r := floodResult{probes, float64(count.stored.Load()-before) / time.Since(began).Seconds(), count.failed.Load()}
	if err == nil && r.rate == 0 {
		err = fmt.Errorf("the flood stored no message, and %d failed", r.failed)
	}
	return r, errors.Join(err, stopProfile())
}

func (r floodResult) print(name, side string, idle probeResult) {
	cells := []any{name, side, int(r.rate), r.failed, len(r.Puts)}
	add := func(sorted, idle []time.Duration) {
		p50, p99, idleP99 := sorted[len(sorted)/2], sorted[len(sorted)*99/100], idle[len(idle)*99/100]
		cells = append(cells, formatLatency(p50), formatLatency(p99), fmt.Sprintf("%.1f", float64(p99)/float64(idleP99)))
	}

	add(r.Puts, idle.Puts)
	add(r.Renewals, idle.Renewals)
	fmt.Printf(isolationRowFormat, cells...)
}
