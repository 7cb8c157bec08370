package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"nekoq/services/testkit/process"
)

const (
	// defaultIdleInterval includes all periodic work of an idle server: pings every 7.5 s, progress
	// notifications every 10 s, and the garbage collection that Go forces every two minutes.
	defaultIdleInterval = 2 * time.Minute
	// idleSettleTime lets the servers finish their elections and the work that follows a start or a load.
	idleSettleTime = 20 * time.Second
)

const idleHeader = `
## Idle clusters of three nodes; one run of %s

Each figure is the sum over all processes of a side. The sides of a row are measured in the same interval. Memory is RssAnon at its end.

| Load | Side | CPU, of a core | Context switches | Memory |
|---|---|---|---|---|
`

// idlePart measures what servers cost while their clients request nothing.
type idlePart struct{ *settings }

// idleRow is a load, and the function that measures it and prints its lines.
type idleRow struct {
	name    string
	measure func(ctx context.Context, name string) error
}

// selectedRows returns the rows that -match selects.
func (p idlePart) selectedRows() []idleRow {
	etcdWatches := p.scaled(20_000, watchesPerClient)
	watchers := p.scaled(100_000, watchesPerClient)
	connections := p.scaled(10_000, 1)

	rows := []idleRow{
		{"empty", func(ctx context.Context, name string) error {
			return p.compareWithPeers(ctx, name, 0)
		}},
		{fmt.Sprint(etcdWatches, " etcd watches"), func(ctx context.Context, name string) error {
			return p.compareWithPeers(ctx, name, etcdWatches)
		}},
		{fmt.Sprint(watchers, " watchers"), func(ctx context.Context, name string) error {
			return p.compareWithEmpty(ctx, name, watchersKind, watchers)
		}},
		{fmt.Sprint(connections, " connections"), func(ctx context.Context, name string) error {
			return p.compareWithEmpty(ctx, name, connectionsKind, connections)
		}},
	}
	return slices.DeleteFunc(rows, func(row idleRow) bool { return !p.opSelected(row.name) })
}

// scaled applies -capacity-scale to a size, and keeps it a multiple of batch.
func (p idlePart) scaled(size, batch int) int {
	return capacityKind{usual: size, batch: batch}.scaledSize(p.capacityScale)
}

// check validates the flags of the part.
func (p idlePart) check() error {
	switch {
	case p.idleInterval < 10*time.Second || p.idleInterval > time.Hour || p.idleInterval%(10*time.Second) != 0:
		return errors.New("-idle-interval must be a multiple of 10s up to 1h, so that it includes whole periods of progress notifications")
	case p.idleInterval != defaultIdleInterval && !p.parts["idle"]:
		return errors.New("-idle-interval needs the part idle: add it to -parts")
	case p.parts["idle"] && len(p.parts) == 1 && len(p.selectedRows()) == 0:
		return errors.New("no row of the part idle passes -match; the rows are empty, etcd watches, watchers and connections")
	}
	return nil
}

// measure runs each selected row on new clusters, even after one has failed.
func (p idlePart) measure(ctx context.Context) error {
	rows := p.selectedRows()
	if len(rows) == 0 {
		return nil
	}

	fmt.Printf(idleHeader, p.idleInterval)
	var failures error
	for _, row := range rows {
		err := row.measure(ctx, row.name)
		if ctx.Err() != nil {
			return errors.Join(failures, ctx.Err())
		}
		if err != nil {
			fmt.Printf("| %s | failed |\n", row.name)
			failures = errors.Join(failures, fmt.Errorf("%s: %w", row.name, err))
		}
	}
	return failures
}

// compareWithPeers measures NekoQ beside etcd and nats-server. NekoQ and etcd each get the given number of etcd watches.
func (p idlePart) compareWithPeers(ctx context.Context, name string, watchCount int) error {
	neko, err := p.startCluster(ctx, "idle", 3, defaultReadyAfter)
	if err != nil {
		return err
	}
	defer neko.close()

	if err := p.findEtcd(ctx); err != nil {
		return err
	}
	etcd, err := startEtcd(ctx, p.etcd, 1, 3, plainShape)
	if err != nil {
		return err
	}
	defer etcd.close()

	nats, err := p.startNATS(ctx, 3)
	if err != nil {
		return err
	}
	defer nats.close()
	if err := nats.awaitJetStream(ctx); err != nil {
		return err
	}

	ourWatches, err := openEtcdWatches(ctx, neko.etcdAddrs(), watchCount)
	if err != nil {
		return fmt.Errorf("watches of nekoq: %w", err)
	}
	defer ourWatches.close()
	theirWatches, err := openEtcdWatches(ctx, etcd.clients[0].Endpoints(), watchCount)
	if err != nil {
		return fmt.Errorf("watches of etcd: %w", err)
	}
	defer theirWatches.close()

	costs, err := p.measureSides(ctx, neko.processes(), slices.Concat(etcd.procs, nats.procs))
	if err != nil {
		return err
	}

	if err := ourWatches.checkAlive(ctx, nekoqStore{neko}); err != nil {
		return fmt.Errorf("nekoq after the interval: %w", err)
	}
	if err := theirWatches.checkAlive(ctx, etcd); err != nil {
		return fmt.Errorf("etcd after the interval: %w", err)
	}

	ours, theirs := costs[0], costs[1]
	ours.print(name, "nekoq")
	theirs.print(name, "etcd and nats-server")
	fmt.Printf("| %s | ratio | %.2f | %.2f | %.2f |\n", name, ours.cores/theirs.cores, ours.switches/theirs.switches, ours.mib/theirs.mib)
	return nil
}

// compareWithEmpty measures a cluster with size items of a kind beside an empty one.
func (p idlePart) compareWithEmpty(ctx context.Context, name string, kind capacityKind, size int) (err error) {
	empty, err := p.startCluster(ctx, "idle-empty", 3, defaultReadyAfter)
	if err != nil {
		return err
	}
	defer empty.close()

	loaded, err := startCapacityCluster(ctx, p.settings, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(loaded.stop(), err) }()
	ctx = loaded.clientsCtx

	loaded.size = size
	if err := kind.add(loaded, ctx, 0, size); err != nil {
		return fmt.Errorf("load: %w", err)
	}

	costs, err := p.measureSides(ctx, loaded.processes(), empty.processes())
	if err != nil {
		return err
	}

	alive, err := kind.count(loaded, ctx, loaded.c)
	if err != nil {
		return err
	}
	if alive != size {
		return fmt.Errorf("after the interval, a put reached %d of %d watches", alive, size)
	}

	with, without := costs[0], costs[1]
	with.print(name, "nekoq")
	without.print(name, "nekoq, empty")
	with.minus(without).print(name, "added")
	return nil
}

// measureSides lets the servers settle, and returns the cost of each side in one common interval.
func (p idlePart) measureSides(ctx context.Context, sides ...[]*process.Process) ([]idleCost, error) {
	pause(ctx, idleSettleTime)

	var before []idleSample
	for _, side := range sides {
		sample, err := takeIdleSample(side)
		if err != nil {
			return nil, err
		}
		before = append(before, sample)
	}

	pause(ctx, p.idleInterval)

	var costs []idleCost
	for i, side := range sides {
		after, err := takeIdleSample(side)
		if err != nil {
			return nil, err
		}
		costs = append(costs, after.costSince(before[i]))
	}
	return costs, ctx.Err()
}

// idleSample holds the counters of all processes of a side at one moment.
type idleSample struct {
	at       time.Time
	cpu      time.Duration
	switches int64
	memory   int64
}

func takeIdleSample(procs []*process.Process) (idleSample, error) {
	sample := idleSample{at: time.Now()}
	for _, p := range procs {
		stat, err := p.SchedStat()
		if err != nil {
			return idleSample{}, err
		}
		_, anon := p.Memory()

		sample.cpu += stat.CPU
		sample.switches += stat.ContextSwitches
		sample.memory += anon
	}
	return sample, nil
}

func (s idleSample) costSince(before idleSample) idleCost {
	seconds := s.at.Sub(before.at).Seconds()
	return idleCost{
		cores:    (s.cpu - before.cpu).Seconds() / seconds,
		switches: float64(s.switches-before.switches) / seconds,
		mib:      float64(s.memory) / (1 << 20),
	}
}

// idleCost is what all processes of a side use.
type idleCost struct {
	cores    float64
	switches float64 // a second
	mib      float64
}

func (c idleCost) minus(other idleCost) idleCost {
	return idleCost{cores: c.cores - other.cores, switches: c.switches - other.switches, mib: c.mib - other.mib}
}

func (c idleCost) print(load, side string) {
	fmt.Printf("| %s | %s | %.2f %% | %.0f/s | %.0f MiB |\n", load, side, 100*c.cores, c.switches, c.mib)
}

func (s *nekoqSide) processes() []*process.Process {
	var procs []*process.Process
	for _, n := range s.nodes {
		procs = append(procs, n.Process)
	}
	return procs
}

// awaitJetStream waits until the servers have formed a cluster, whose JetStream has a leader.
func (c *natsCluster) awaitJetStream(ctx context.Context) error {
	js, err := c.dialJetStream(ctx, c.names[0])
	if err != nil {
		return err
	}
	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := js.AccountInfo(ctx)
		return err
	})
}
