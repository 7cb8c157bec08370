package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/client"
	"nekoq/services/testkit/process"
)

const (
	// growthFactor is the ratio of the large size to the usual one.
	growthFactor = 10
	// flushPause lets the nodes flush their state and release memory after a load.
	flushPause = 6 * time.Second
	// capacityTimeout bounds all measurements of one size at -capacity-scale 1 and below.
	capacityTimeout = 10 * time.Minute
	// defaultReadyAfter restores the one default that package process changes in a cluster.
	defaultReadyAfter = "naming.ready_after=15s"
)

// capacityCluster is a three-node cluster that is filled with items of one kind.
type capacityCluster struct {
	*nekoqSide
	settings *settings
	kind     capacityKind
	size     int

	emptyCores float64 // what an empty cluster uses, which is no cost of loading

	// clients runs the watchers, heartbeats and agents until clientsCtx ends. An error ends the benchmark.
	clients     *errgroup.Group
	clientsCtx  context.Context
	stopClients context.CancelFunc
	watchEvents atomic.Int64
}

// startCapacityCluster starts an empty cluster with default settings.
func startCapacityCluster(ctx context.Context, s *settings, kind capacityKind) (*capacityCluster, error) {
	neko, err := s.startCluster(ctx, "capacity-"+kind.name, 3, defaultReadyAfter)
	if err != nil {
		return nil, err
	}

	c := &capacityCluster{nekoqSide: neko, settings: s, kind: kind}
	ctx, c.stopClients = context.WithCancel(ctx)
	c.clients, c.clientsCtx = errgroup.WithContext(ctx)
	return c, nil
}

// stop ends the clients and the nodes, and returns the first error of a client.
func (c *capacityCluster) stop() error {
	defer c.close()
	c.stopClients()
	return c.clients.Wait()
}

// measureCapacity prints what each kind of item that -match selects costs at its usual size, and at ten times that.
func (s *settings) measureCapacity(ctx context.Context) error {
	return s.printCapacity(ctx, s.selectedKinds()...)
}

// measureIdleAgents is measureCapacity for hosts alone.
func (s *settings) measureIdleAgents(ctx context.Context) error {
	return s.printCapacity(ctx, hostsKind)
}

func (s *settings) selectedKinds() []capacityKind {
	return slices.DeleteFunc(capacityKinds(), func(k capacityKind) bool { return !s.opSelected(k.name) })
}

// checkCapacity validates the flags of the "capacity" part.
func (s *settings) checkCapacity() error {
	switch {
	case !(s.capacityScale >= 0.01 && s.capacityScale <= 10):
		return errors.New("-capacity-scale must be 0.01 to 10")
	case s.capacityScale != 1 && !s.parts["capacity"] && !s.parts["agents"] && !s.parts["replicas"] && !s.parts["idle"]:
		return errors.New("-capacity-scale needs the part capacity, agents, replicas or idle: add it to -parts")
	case s.parts["capacity"] && len(s.parts) == 1 && len(s.selectedKinds()) == 0:
		return fmt.Errorf("no kind of the part capacity passes -match; the kinds are %v", capacityKinds())
	}
	return nil
}

// printCapacity measures an empty cluster, and then a new cluster for each kind, even after one has failed.
func (s *settings) printCapacity(ctx context.Context, kinds ...capacityKind) error {
	if len(kinds) == 0 {
		return nil
	}

	fmt.Print(capacityHeader)
	empty, err := s.growCluster(ctx, emptyKind, 0, 0)
	if err != nil {
		return err
	}

	var findings []string
	var failures error
	for _, kind := range kinds {
		usual := kind.scaledSize(s.capacityScale)
		rows, err := s.growCluster(ctx, kind, empty[0].idleCores, usual, growthFactor*usual)
		if ctx.Err() != nil {
			return errors.Join(failures, ctx.Err())
		}
		if err != nil {
			fmt.Printf("| %s | failed |\n", kind)
			failures = errors.Join(failures, err)
			continue
		}
		for _, cost := range superlinearCosts(empty[0], rows[0], rows[1]) {
			findings = append(findings, cost+" of "+kind.name)
		}
	}

	printGrowth(findings)
	return failures
}

// growCluster starts a cluster, fills it to each of the ascending sizes, and prints a row for each.
func (s *settings) growCluster(ctx context.Context, kind capacityKind, emptyCores float64, sizes ...int) (rows []capacityRow, err error) {
	c, err := startCapacityCluster(ctx, s, kind)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(c.stop(), err) }()
	c.emptyCores = emptyCores

	for _, size := range sizes {
		row, err := c.measure(c.clientsCtx, size)
		if err != nil {
			return nil, fmt.Errorf("%s, size %d: %w", kind, size, err)
		}
		row.print(kind.name)
		rows = append(rows, row)
	}
	return rows, nil
}

// measure fills the cluster to size, and measures all its costs.
func (c *capacityCluster) measure(ctx context.Context, size int) (row capacityRow, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(max(1, c.settings.capacityScale)*float64(capacityTimeout)))
	defer cancel()
	row.size, row.added = size, size-c.size

	began, cpu := time.Now(), c.cpu()
	if err := c.fill(ctx, size); err != nil {
		return row, fmt.Errorf("load: %w", err)
	}
	loadTime, loadCPU := time.Since(began), c.cpu()-cpu

	if row.idleCores, row.idleEntries, err = c.measureIdle(ctx); err != nil {
		return row, fmt.Errorf("idle: %w", err)
	}
	row.loadCPU = max(0, loadCPU-time.Duration(c.emptyCores*float64(loadTime)))
	for _, n := range c.nodes {
		_, anon := n.Memory()
		row.memory = max(row.memory, anon)
	}

	if row.restart, err = c.restartFollower(ctx); err != nil {
		return row, fmt.Errorf("restart: %w", err)
	}
	if row.join, err = c.joinNode(ctx); err != nil {
		return row, fmt.Errorf("join: %w", err)
	}
	return row, nil
}

func (c *capacityCluster) fill(ctx context.Context, size int) error {
	from := c.size
	c.size = size

	stopProfile := c.profile(ctx, "load")
	err := c.kind.add(c, ctx, from, size)
	pause(ctx, flushPause)
	return errors.Join(err, stopProfile())
}

// measureIdle returns the cores that all nodes use while idle, and the log entries that they write in a second.
func (c *capacityCluster) measureIdle(ctx context.Context) (cores, entries float64, err error) {
	before, err := c.c.Node(ctx)
	if err != nil {
		return 0, 0, err
	}

	stopProfile := c.profile(ctx, "idle")
	began, cpu := time.Now(), c.cpu()
	pause(ctx, time.Duration(c.kind.idleSeconds)*time.Second)
	seconds := time.Since(began).Seconds()
	cores = (c.cpu() - cpu).Seconds() / seconds

	after, err := c.c.Node(ctx)
	return cores, float64(after.AppliedIndex-before.AppliedIndex) / seconds, errors.Join(err, stopProfile())
}

func (c *capacityCluster) profile(ctx context.Context, phase string) (stop func() error) {
	return c.settings.serverProfiler(ctx, c.nekoqSide, fmt.Sprintf("%s %d %s", c.kind, c.size, phase))()
}

func (c *capacityCluster) restartFollower(ctx context.Context) (startCost, error) {
	leader, err := c.leader(ctx)
	if err != nil {
		return startCost{}, err
	}

	follower := c.nodes[(slices.Index(c.nodes, leader)+1)%len(c.nodes)]
	follower.Terminate()
	return c.timeStart(ctx, follower)
}

// joinNode adds a fourth node with an empty data directory, and removes it again.
func (c *capacityCluster) joinNode(ctx context.Context) (startCost, error) {
	options := process.Options{Bin: c.settings.nekoq, Dir: c.dir, Set: append([]string{defaultReadyAfter}, c.settings.set...)}
	node, err := process.JoinNekoq(options, fmt.Sprint("new", c.size), c.nodes)
	if err != nil {
		return startCost{}, err
	}
	defer func() {
		if node.Process != nil {
			node.Kill()
		}
		_ = os.RemoveAll(node.Dir)
	}()

	cost, err := c.timeStart(ctx, node)
	if err != nil {
		return cost, err
	}
	_, err = c.c.RemoveMember(ctx, node.ID, false)
	return cost, err
}

// timeStart starts a node, and measures until it is ready and has served a linearizable read. It then checks
// that the node has all items.
func (c *capacityCluster) timeStart(ctx context.Context, node *process.Nekoq) (cost startCost, err error) {
	direct, err := dialNode(node)
	if err != nil {
		return cost, err
	}
	defer direct.Close()

	began := time.Now()
	if err := node.Start("--set", "telemetry.log_level=warn"); err != nil {
		return cost, err
	}
	if err := node.Ready(ctx, capacityTimeout); err != nil {
		return cost, err
	}
	if _, err := direct.KV().Read(ctx, "any"); err != nil {
		return cost, err
	}
	cost = startCost{elapsed: time.Since(began), cpu: node.CPU()}

	count, err := c.kind.count(c, ctx, direct)
	if err == nil && count != c.size {
		err = fmt.Errorf("node %s has %d of %d items", node.ID, count, c.size)
	}
	return cost, err
}

// dialNode returns a client that uses no other node.
func dialNode(n *process.Nekoq) (*client.Client, error) {
	return client.New(client.Config{
		Endpoints: []string{n.Native}, NoDiscovery: true, AnyNode: true, Timeout: time.Minute, DialTimeout: 10 * time.Second,
	})
}
