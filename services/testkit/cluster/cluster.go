// Package cluster runs Raft groups of several nodes inside one test, without their listeners and
// services, and with a fault proxy on every link. Inside virtual.Test it uses the virtual network.
// Package nodes runs whole nodes.
//
// A Cluster is driven by the test's goroutine; Member.Replica may be used from
// any. Nodes are named n1, n2, ... and their address is their name, so a node
// that restarts on another port is still found. Only tests import it.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/slowdisk"
	"nekoq/services/testkit/wait"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

// Options configures New. The zero value selects three nodes that connect over the test's loopback
// network. With Memory, they connect over in-process pipes.
type Options struct {
	Nodes  int
	Memory bool
	// Config adjusts a node's copy of DefaultConfig.
	Config func(id string, c *raftnode.Config)
	// Register adds the test's tables and appliers. Those of package register are always present.
	Register func(reg *state.Registry)
	// Events returns a node's event hub each time the node starts. If it is nil, events are not published.
	Events func(id string) watch.Publisher
	// Mux registers peer methods in addition to those of raftnode.
	Mux func(id string, mux *wire.Mux)
	// Before runs on every node between raftnode.New and Node.Start.
	Before func(m *Member)
	// Down runs whenever a node is torn down, even if the node is already down.
	Down func(m *Member)
	// FreeBytes replaces the measurement of free disk space.
	FreeBytes func(id string) (int64, error)
	// Everywhere is passed to raftnode.
	Everywhere func(command.Kind) bool
	State      state.Config
	Verbose    bool // write the nodes' logs to the test's output
}

// Cluster holds the nodes of one test.
type Cluster struct {
	tb      testing.TB
	opts    Options
	net     *network
	root    string
	Members []*Member
}

// Member is one node.
type Member struct {
	ID      string
	Dir     string
	Replica *raftnode.Node // nil while the node is down
	Machine *state.Machine // nil while the node is down
	c       *Cluster
	port    *port
	killed  *atomic.Bool // makes commits to the state file fail
	disk    slowdisk.Disk
}

var errKilled = errors.New("the node was killed")

// DefaultConfig returns the Raft configuration for tests, with quick elections and small log segments.
func DefaultConfig() raftnode.Config {
	c := raftnode.DefaultConfig()
	c.HeartbeatTimeout = 250 * time.Millisecond
	c.ElectionTimeout = 250 * time.Millisecond
	c.LeaderLease = 250 * time.Millisecond
	c.TransportTimeout = 2 * time.Second
	c.ReadConfirmTimeout = 500 * time.Millisecond
	c.SegmentBytes = 1 << 20
	c.DiskReserveBytes = 0
	return c
}

// Calm is an Options.Config for tests without faults. It lengthens the timeouts, so that a busy machine
// does not cause an election.
func Calm(_ string, c *raftnode.Config) {
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLease = time.Second, time.Second, time.Second
	c.TransportTimeout = 10 * time.Second
}

// New starts a cluster and waits until its leader is ready. The cluster stops when the test ends.
func New(tb testing.TB, opts Options) *Cluster {
	tb.Helper()
	if opts.Nodes == 0 {
		opts.Nodes = 3
	}
	c := &Cluster{tb: tb, opts: opts, net: newNetwork(opts.Memory, loopback.For(tb)), root: tb.TempDir()}
	tb.Cleanup(c.close)
	var servers []raftnode.Server
	for i := range opts.Nodes {
		id := fmt.Sprintf("n%d", i+1)
		servers = append(servers, raftnode.Server{ID: id, Addr: id, Voter: true})
	}
	for _, s := range servers {
		c.add(s.ID, servers)
	}
	c.WaitLeader()
	return c
}

func (c *Cluster) add(id string, bootstrap []raftnode.Server) *Member {
	c.tb.Helper()
	m := &Member{ID: id, Dir: filepath.Join(c.root, id), c: c}
	if err := os.MkdirAll(m.Dir, 0o700); err != nil {
		c.tb.Fatal(err)
	}
	c.Members = append(c.Members, m)
	m.start(bootstrap)
	return m
}

// Add starts a node with an empty data directory. It does not add the node to the Raft configuration.
func (c *Cluster) Add(id string) *Member {
	c.tb.Helper()
	return c.add(id, nil)
}

// Member returns the node with the given ID, or fails the test.
func (c *Cluster) Member(id string) *Member {
	for _, m := range c.Members {
		if m.ID == id {
			return m
		}
	}
	c.tb.Fatalf("there is no node %s", id)
	return nil
}

// Start restarts a stopped node on its data directory.
func (m *Member) Start() {
	m.c.tb.Helper()
	m.start(nil)
}

// TryStart is like Start, but returns the error instead of failing the test.
func (m *Member) TryStart() error { return m.run(nil) }

func (m *Member) start(bootstrap []raftnode.Server) {
	m.c.tb.Helper()
	if err := m.run(bootstrap); err != nil {
		m.c.tb.Fatalf("node %s does not start: %v", m.ID, err)
	}
}

// run opens the node's state file and starts Raft. A non-nil bootstrap is the initial Raft configuration.
func (m *Member) run(bootstrap []raftnode.Server) (err error) {
	reg := state.NewRegistry()
	register.Register(reg)
	if m.c.opts.Register != nil {
		m.c.opts.Register(reg)
	}

	stateConfig := m.c.opts.State
	if stateConfig.MmapBytes == 0 {
		stateConfig.MmapBytes = 1 << 30
	}
	killed := &atomic.Bool{}
	m.killed = killed
	var events watch.Publisher
	if m.c.opts.Events != nil {
		events = m.c.opts.Events(m.ID)
	}

	m.Machine, err = state.Open(state.Options{
		Path: filepath.Join(m.Dir, "state.db"), Registry: reg, Mode: state.Logged, Config: stateConfig, Events: events,
		Faults: state.Faults{BeforeCommit: func() error {
			if killed.Load() {
				return errKilled
			}
			m.disk.Sync()
			return nil
		}},
	})
	if err != nil {
		m.Machine = nil
		return err
	}
	defer func() {
		if err != nil {
			m.teardown()
		}
	}()

	if m.port, err = newPort(m.c.net, m.ID); err != nil {
		return err
	}

	cfg := DefaultConfig()
	if m.c.opts.Config != nil {
		m.c.opts.Config(m.ID, &cfg)
	}
	opts := raftnode.Options{
		NodeID: m.ID, Addr: m.ID, DataDir: m.Dir, Machine: m.Machine, Peers: m.port,
		Clock: clock.System(), Logger: m.logger(), Config: cfg, BeforeLog: m.disk.Sync, Everywhere: m.c.opts.Everywhere,
	}
	if free := m.c.opts.FreeBytes; free != nil {
		opts.FreeBytes = func(string) (int64, error) { return free(m.ID) }
	}

	node, err := raftnode.New(opts)
	if err != nil {
		return err
	}
	m.Replica = node
	if bootstrap != nil {
		if err := node.Bootstrap(bootstrap); err != nil {
			return err
		}
	}

	mux := wire.NewMux()
	node.Register(mux)
	if m.c.opts.Mux != nil {
		m.c.opts.Mux(m.ID, mux)
	}

	if m.c.opts.Before != nil {
		m.c.opts.Before(m)
	}
	if err := node.Start(); err != nil {
		return err
	}
	m.port.serve(mux)
	return nil
}

func (m *Member) logger() *slog.Logger {
	if !m.c.opts.Verbose {
		return slog.New(slog.DiscardHandler)
	}
	var out io.Writer = m.c.tb.Output()
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", m.ID)
}

// Up reports whether the node is running.
func (m *Member) Up() bool { return m.Replica != nil }

// Stop shuts the node down gracefully.
func (m *Member) Stop() {
	m.c.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if m.Replica != nil {
		if err := m.Replica.Shutdown(ctx); err != nil {
			m.c.tb.Errorf("node %s: %v", m.ID, err)
		}
		m.Replica = nil
	}
	m.teardown()
}

// Kill simulates a crash: the node neither transfers leadership nor flushes its state. On restart it has
// only its Raft log and the earlier commits to its state file.
func (m *Member) Kill() {
	m.c.tb.Helper()
	m.killed.Store(true)
	if m.port != nil {
		m.port.close()
		m.port = nil
	}
	m.teardown()
}

// teardown aborts or closes the parts of the node that are still open.
func (m *Member) teardown() {
	if m.c.opts.Down != nil {
		m.c.opts.Down(m)
	}
	if m.Replica != nil {
		m.Replica.Abort()
		m.Replica = nil
	}
	if m.port != nil {
		m.port.close()
		m.port = nil
	}
	if m.Machine != nil {
		_ = m.Machine.Close()
		m.Machine = nil
	}
}

func (c *Cluster) close() {
	for _, m := range c.Members {
		m.teardown()
	}
	c.net.close()
}

// Leader returns the ready leader with the highest term, or nil if there is none.
func (c *Cluster) Leader() *Member {
	var (
		best *Member
		term uint64
	)
	for _, m := range c.Members {
		if m.Up() {
			if s := m.Replica.Status(); s.State == "leader" && s.Ready && s.Term > term {
				best, term = m, s.Term
			}
		}
	}
	return best
}

// WaitLeader waits until a leader is ready, and returns it.
func (c *Cluster) WaitLeader() *Member {
	c.tb.Helper()
	var l *Member
	wait.NoError(c.tb, "a leader serves", func() error {
		if l = c.Leader(); l == nil {
			return fmt.Errorf("no leader: %s", c.describe())
		}
		return nil
	})
	return l
}

// WaitLeaderBut waits for a ready leader other than the given nodes.
func (c *Cluster) WaitLeaderBut(except ...*Member) *Member {
	c.tb.Helper()
	var found *Member
	wait.NoError(c.tb, "another leader serves", func() error {
		for _, m := range c.Members {
			if m.Up() && !slices.Contains(except, m) {
				if s := m.Replica.Status(); s.State == "leader" && s.Ready {
					found = m
					return nil
				}
			}
		}
		return fmt.Errorf("no leader: %s", c.describe())
	})
	return found
}

// Followers waits for a leader, and returns the other running nodes.
func (c *Cluster) Followers() []*Member {
	l := c.WaitLeader()
	var out []*Member
	for _, m := range c.Members {
		if m.Up() && m != l {
			out = append(out, m)
		}
	}
	return out
}

func (c *Cluster) describe() string {
	var b strings.Builder
	for _, m := range c.Members {
		if !m.Up() {
			fmt.Fprintf(&b, "%s down; ", m.ID)
			continue
		}
		s := m.Replica.Status()
		fmt.Fprintf(&b, "%s %s term %d leader %q log %d-%d commit %d applied %d ready %v failed %v; ",
			m.ID, s.State, s.Term, s.LeaderID, s.FirstLog, s.LastLog, s.CommitIndex, s.Applied, s.Ready, m.Replica.Err())
	}
	return b.String()
}

// Link returns the proxy for the connections that the first node opens to the second.
func (c *Cluster) Link(from, to *Member) *faultproxy.Link { return c.net.link(from.ID, to.ID).Link }

// forEachLink calls fn for both links between each node of a and each node of b.
func (c *Cluster) forEachLink(a, b []*Member, fn func(l *faultproxy.Link)) {
	for _, x := range a {
		for _, y := range b {
			if x != y {
				fn(c.Link(x, y))
				fn(c.Link(y, x))
			}
		}
	}
}

// Others returns all nodes except the given ones.
func (c *Cluster) Others(except ...*Member) []*Member {
	var out []*Member
	for _, m := range c.Members {
		if !slices.Contains(except, m) {
			out = append(out, m)
		}
	}
	return out
}

// Isolate stalls all traffic to and from m, like a network that drops packets.
func (c *Cluster) Isolate(m *Member) {
	c.forEachLink([]*Member{m}, c.Others(m), func(l *faultproxy.Link) {
		l.Stall(faultproxy.Out)
		l.Stall(faultproxy.Back)
	})
}

// Mute stalls the traffic from m, which can still receive.
func (c *Cluster) Mute(m *Member) {
	for _, o := range c.Others(m) {
		c.Link(m, o).Stall(faultproxy.Out)
		c.Link(o, m).Stall(faultproxy.Back)
	}
}

// Deafen stalls the traffic to m, which can still send.
func (c *Cluster) Deafen(m *Member) {
	for _, o := range c.Others(m) {
		c.Link(m, o).Stall(faultproxy.Back)
		c.Link(o, m).Stall(faultproxy.Out)
	}
}

// Cut closes all connections to and from m, and rejects new ones.
func (c *Cluster) Cut(m *Member) {
	c.forEachLink([]*Member{m}, c.Others(m), (*faultproxy.Link).Cut)
}

// Slow delays all bytes to and from m by d in each direction.
func (c *Cluster) Slow(m *Member, d time.Duration) {
	c.forEachLink([]*Member{m}, c.Others(m), func(l *faultproxy.Link) {
		l.Delay(faultproxy.Out, d)
		l.Delay(faultproxy.Back, d)
	})
}

// Heal removes all network faults and disk delays. It does not undo StallDisk.
func (c *Cluster) Heal() {
	c.forEachLink(c.Members, c.Members, (*faultproxy.Link).Heal)
	for _, m := range c.Members {
		m.SlowDisk(0)
	}
}

// SlowDisk adds d to every sync of m's log and state file until Heal is called. The delay survives restarts.
func (m *Member) SlowDisk(d time.Duration) { m.disk.Delay(d) }

// StallDisk makes every sync of m wait until resume is called.
func (m *Member) StallDisk() (resume func()) { return m.disk.Stall() }

// WaitEqual waits until all running nodes have applied the same entries, and fails
// the test unless their states are equal.
func (c *Cluster) WaitEqual() {
	c.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*wait.Timeout)
	defer cancel()

	wait.NoError(c.tb, "all nodes are at the same index", func() error {
		members := c.running()
		var want uint64
		for i, m := range members {
			applied, _ := m.Machine.Applied()
			if i > 0 && applied != want {
				return fmt.Errorf("%s", c.describe())
			}
			want = applied
		}

		var first state.Hash
		for i, m := range members {
			h, err := m.Machine.Hash(ctx, true /* content */)
			switch {
			case err != nil:
				c.tb.Fatalf("node %s: %v", m.ID, err)
			case i == 0:
				first = h
			case h.Index != first.Index: // another entry was applied meanwhile
				return fmt.Errorf("%s", c.describe())
			case h != first:
				c.tb.Fatalf("the states differ: %s has %+v, %s has %+v", members[0].ID, first, m.ID, h)
			}
		}
		return nil
	})
}

func (c *Cluster) running() []*Member {
	var out []*Member
	for _, m := range c.Members {
		if m.Up() {
			out = append(out, m)
		}
	}
	return out
}

// Put writes a register through m. It retries while there is no leader or the outcome is unknown.
func (m *Member) Put(ctx context.Context, key, value string) {
	m.c.tb.Helper()
	for {
		_, err := m.Replica.Propose(ctx, register.Put(key, value))
		if err == nil {
			return
		}
		if ctx.Err() != nil || (!errs.Has(err, errs.OutcomeUnknown) && !errs.Has(err, errs.NoLeader)) {
			m.c.tb.Fatalf("node %s: %v", m.ID, err)
		}
	}
}

// Get reads a register of m.
func (m *Member) Get(ctx context.Context, key string, c replica.Consistency) (string, error) {
	v, _, err := m.Replica.View(ctx, c)
	if err != nil {
		return "", err
	}
	defer v.Release()
	return register.Get(v, key), nil
}

// Eventually is wait.NoError.
func Eventually(tb testing.TB, what string, check func() error) {
	tb.Helper()
	wait.NoError(tb, what, check)
}

// Within is wait.Within.
func Within(tb testing.TB, d time.Duration, what string, check func() error) {
	tb.Helper()
	wait.Within(tb, d, what, check)
}
