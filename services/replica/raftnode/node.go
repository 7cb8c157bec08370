package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
	"nekoq/services/replica/internal/onleader"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// FolderName is the folder of the Raft files in a node's data folder.
const FolderName = "raft"

// Options of New.
type Options struct {
	NodeID  string
	Addr    string         // of this node's cluster port, as other nodes dial it
	DataDir string         // the Raft files live in DataDir/FolderName
	Machine *state.Machine // in Logged mode; the caller opens and closes it
	Peers   Peers
	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer // nil for none
	Config  Config
	// Reclaim deletes expendable data before writes are rejected for lack of space, and reports
	// whether any space is free. It may be nil.
	Reclaim func() bool
	// FreeBytes replaces the measurement of free space, for tests; nil otherwise.
	FreeBytes func(dir string) (int64, error)
	// BeforeLog runs before each write of the log, for tests with a slow disk; nil
	// otherwise.
	BeforeLog func()
}

// Node is one member of the Raft group.
type Node struct {
	id      string
	addr    string
	dir     string
	cfg     Config
	machine *state.Machine
	peers   Peers
	clock   clock.Clock
	log     *slog.Logger
	hclog   *hclogger

	m          *metrics
	collectors []prometheus.Collector
	unregister func()

	disk   *diskGuard
	stable *stableStore
	logs   *logStore
	snaps  *snapshots
	fsm    *fsm
	raft   atomic.Pointer[raft.Raft]

	queue   *group.Queue // commands for the next entry, on the leader
	forward *group.Queue // commands for the leader
	answers answers
	leader  *leaderView
	loops   onleader.Set

	ownReads    reads
	leaderReads reads
	recentReads reads
	confirmed   atomic.Pointer[confirmation]
	confirms    confirms
	voterCache  atomic.Pointer[voterSet]
	changes     changes
	absences    reachability
	progress    sync.Map // node id to the applied index that it last told

	life     context.Context // ends with Shutdown
	end      context.CancelFunc
	workers  sync.WaitGroup // that end when the queues close
	helpers  sync.WaitGroup // that end with life
	started  atomic.Bool
	alone    bool // it was bootstrapped as the only voter in this process
	stopOnce sync.Once
	stopping chan struct{} // closed when Shutdown begins
	failed   chan struct{}
	failOnce sync.Once
	err      error // set before failed is closed
	closed   chan struct{}
}

var _ replica.Replica = (*Node)(nil)

// New opens the log and checks it against the state; nothing runs yet. Its
// errors are *errs.Error: corrupt names the file and the way out.
func New(opts Options) (*Node, error) {
	if found := opts.Config.Validate(); len(found) > 0 {
		return nil, errors.Join(found...)
	}

	dir := filepath.Join(opts.DataDir, FolderName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.File("the Raft directory "+dir, err, "")
	}

	n := &Node{
		id: opts.NodeID, addr: opts.Addr, dir: dir, cfg: opts.Config,
		machine: opts.Machine, peers: opts.Peers, clock: opts.Clock, log: opts.Logger,
		hclog: &hclogger{log: opts.Logger}, m: newMetrics(),
		queue:    group.New(opts.Config.MaxPending, opts.Config.MaxPendingBytes, opts.Config.EntryWait),
		forward:  group.New(opts.Config.MaxPending, opts.Config.MaxPendingBytes, opts.Config.EntryWait),
		stopping: make(chan struct{}), failed: make(chan struct{}), closed: make(chan struct{}),
		unregister: func() {},
	}

	n.life, n.end = context.WithCancel(context.Background())
	n.leader = newLeaderView(n.life)
	n.confirms.peers = map[string]*confirmer{}
	n.ownReads = reads{fetch: n.confirmLeadership, size: func(k int) { n.m.roundReads.Observe(float64(k)) }, kick: make(chan struct{}, 1)}
	n.recentReads = reads{fetch: n.askLeaderRecent, size: func(int) {}, kick: make(chan struct{}, 1)}
	n.leaderReads = reads{fetch: n.askLeader, size: func(int) {}, kick: make(chan struct{}, 1)}

	n.disk = newDiskGuard(dir, opts.Config.DiskReserveBytes, opts.Logger)
	if opts.Reclaim != nil {
		n.disk.reclaim = opts.Reclaim
	}
	if opts.FreeBytes != nil {
		n.disk.free = opts.FreeBytes
	}

	if err := n.openFiles(); err != nil {
		n.closeFiles()
		n.end()
		return nil, err
	}

	n.logs.beforeWrite = opts.BeforeLog
	if err := n.register(opts.Metrics); err != nil {
		n.closeFiles()
		n.end()
		return nil, err
	}

	return n, nil
}

// Register adds the peer calls of this package to the cluster port's table.
func (n *Node) Register(mux *wire.Mux) {
	mux.Unary(MethodForward, "raft.forward", n.serveForward)
	mux.Unary(MethodForwardEssential, "raft.forward_essential", n.serveForwardEssential)
	mux.Unary(MethodForwardRest, "raft.forward_rest", n.serveForwardRest)
	mux.Unary(MethodReadIndex, "raft.read_index", n.serveReadIndex)
	mux.Unary(MethodConfirmTerm, "raft.confirm_term", n.serveConfirmTerm)
	mux.Unary(MethodProgress, "raft.progress", n.serveProgress)
}

// HasState tells whether this node has ever been part of a cluster.
func (n *Node) HasState() bool {
	term, _ := n.stable.GetUint64([]byte("CurrentTerm"))
	return term > 0 || n.logs.last.Load() > 0 || n.snaps.newestMeta() != nil
}

// Bootstrap writes the first configuration. Only for the first start of a
// cluster, between New and Start, with the same servers on every node.
func (n *Node) Bootstrap(servers []Server) error {
	if n.HasState() {
		return errs.New(errs.Conflict, "the node is already part of a cluster")
	}

	var c raft.Configuration
	for _, s := range servers {
		suffrage := raft.Nonvoter
		if s.Voter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Addr), Suffrage: suffrage})
	}

	n.alone = isSoleVoter(c, raft.ServerID(n.id))
	if at, _ := n.machine.Applied(); at > 0 {
		return n.adopt(c, at)
	}
	if err := raft.BootstrapCluster(n.raftConfig(nil), n.logs, n.stable, n.snaps, nil, c); err != nil {
		return errs.New(errs.Internal, "the initial Raft configuration cannot be written: %v", err).Wrap(err)
	}
	return nil
}

// adopt begins the log behind a state that has none: that of a LocalSwitch. For Raft it is a
// snapshot, which other nodes get when they join. It needs the node to be alone at first: others
// with empty logs could elect each other.
func (n *Node) adopt(c raft.Configuration, at uint64) error {
	if members, _ := n.machine.Configuration(); members > 0 {
		return errs.New(errs.Corrupt, "the state file belongs to a cluster node, but its Raft log in %s is missing; %s", n.dir, wayOut)
	}
	if !n.alone {
		return errs.New(errs.FailedPrecond, "LocalSwitch data can only start a single-node cluster; list only this node in cluster.peers, and let the others join with cluster.join")
	}

	const term = 1
	encoded := raft.EncodeConfiguration(c)
	err := n.snaps.save(&snapshotMeta{
		ID: fmt.Sprintf("%d-%d-localswitch", term, at), Index: at, Term: term, Version: int(raft.SnapshotVersionMax),
		Configuration: encoded, ConfigurationIndex: at, StateIndex: at,
	})
	if err != nil {
		return errs.File("the first snapshot in "+n.dir, err, "")
	}
	n.logs.snapshotTaken(at)
	n.machine.SetConfiguration(at, encoded)
	n.log.Info("converted the LocalSwitch state into that of a cluster's first node", "index", at)
	return nil
}

// noSnapshots is a threshold that raft never reaches: the node takes snapshots by
// bytes.
const noSnapshots = 1 << 62

func (n *Node) raftConfig(notify chan bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.id)

	c.HeartbeatTimeout = n.cfg.HeartbeatTimeout
	c.ElectionTimeout = n.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = n.cfg.LeaderLease
	c.CommitTimeout = n.cfg.CommitTimeout
	c.MaxAppendEntries = n.cfg.MaxAppendEntries

	c.SnapshotThreshold = noSnapshots
	c.SnapshotInterval = time.Hour
	c.TrailingLogs = 1 // logStore keeps more; 0 would look like clearing the log
	c.NoSnapshotRestoreOnStart = true

	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.Logger = n.hclog
	c.NotifyCh = notify
	return c
}

// Start joins the group. It returns at once; WaitReady waits for a leader.
func (n *Node) Start() error {
	if n.started.Swap(true) {
		return errs.New(errs.Internal, "the node was already started")
	}

	n.disk.measure()
	trans := n.connect()
	notify := make(chan bool, 64)
	r, err := raft.NewRaft(n.raftConfig(notify), n.fsm, n.logs, n.stable, n.snaps, trans)
	if err != nil {
		_ = trans.Close()
		return errs.New(errs.Internal, "Raft cannot start: %v", err).Wrap(err)
	}
	n.raft.Store(r)

	seen := make(chan raft.Observation, 64)
	r.RegisterObserver(raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))

	// Commands on their way to the log, here or on the leader.
	for range n.cfg.MaxInflight {
		n.workers.Go(n.runEntries)
	}
	for range forwardSlots {
		n.workers.Go(n.runForward)
	}

	// Linearizable reads.
	for _, r := range []*reads{&n.ownReads, &n.leaderReads, &n.recentReads} {
		n.helpers.Go(func() { r.runRounds(n.life.Done()) })
	}

	n.helpers.Go(func() { n.runLeadership(r, notify) })
	n.helpers.Go(func() { n.runObserve(r, seen) })
	n.helpers.Go(func() { n.runSnapshots(r) })
	n.helpers.Go(func() { n.logs.runTrim(n.holdLog, n.life.Done()) })
	n.helpers.Go(func() { n.disk.run(n.cfg.DiskCheckInterval, n.life.Done()) })
	n.helpers.Go(n.watchMachine)

	if trans.inbox != nil {
		n.helpers.Go(func() { n.campaignIfSoleVoter(r, trans) })
	}
	return nil
}

// connect makes the transport, and gives log, snapshots and state machine what they need
// of it and of the Raft that will run over it.
func (n *Node) connect() *transport {
	trans := newTransport(n.peers, n.addr, n.cfg, n.hclog)
	n.absences.isFollower = n.isFollower
	trans.waitToResend, trans.reachability = n.waitToResend, &n.absences
	if n.mayBeSoleVoter() {
		trans.enableLoopback(n.life, n.helpers.Go)
	}

	trans.early.send, trans.early.run = trans.NetworkTransport.AppendEntries, n.helpers.Go
	n.logs.onWrite = func(first *raft.Log) {
		// Behind other entries, it is better sent together with them.
		if r := n.raft.Load(); r != nil && first.Type == raft.LogCommand && r.CommitIndex() == first.Index-1 {
			trans.early.start(first)
		}
	}

	n.fsm.hints = newHints(n.life, n.helpers.Go, n.id)
	n.fsm.hints.send, n.fsm.hints.leads = trans.sendHint, n.leads
	n.fsm.hints.servers = func() []raft.Server {
		if r := n.raft.Load(); r != nil {
			return r.GetConfiguration().Configuration().Servers
		}
		return nil
	}

	// While a state is taken over, raft's main loop answers no heartbeats.
	n.snaps.install = func(begins bool) {
		if r := n.raft.Load(); begins && r != nil {
			trans.interceptHeartbeats(r.CurrentTerm)
		} else {
			trans.stopInterceptingHeartbeats()
		}
	}
	n.snaps.continuesBehind = n.logs.hasEntriesAfter
	n.snaps.commitIndex = func() uint64 {
		if r := n.raft.Load(); r != nil {
			return r.CommitIndex()
		}
		return 0
	}
	return trans
}

// watchMachine stops the node loudly when its state machine has halted.
func (n *Node) watchMachine() {
	select {
	case <-n.machine.Done():
		if err := n.machine.Err(); !errs.Has(err, errs.ShuttingDown) {
			n.fail(err)
		}
	case <-n.life.Done():
	}
}

// fail makes the node useless for good: it answers no one any more.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		err = WithSkipAdvice(err)
		n.log.Error("the node cannot continue", "error", err)
		n.err = err
		n.fsm.halted.Store(true)
		close(n.failed)
		n.loops.Cancel()
	})
}

// Failed is closed when the node cannot go on; Err says why.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Err is the reason of Failed, nil before.
func (n *Node) Err() error {
	select {
	case <-n.failed:
		return n.err
	default:
		return nil
	}
}

// WaitReady returns when a linearizable read succeeds.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		v, _, err := n.View(ctx, replica.Linearizable)
		if err == nil {
			v.Release()
			return nil
		}
		if ctx.Err() != nil || n.usable() != nil {
			return err
		}
	}
}

// Leader, IsLeader, OnLeader and NodeID are the rest of replica.Replica.
func (n *Node) Leader() (string, uint64) {
	r := n.raft.Load()
	if r == nil {
		return "", 0
	}
	_, id := r.LeaderWithID()
	return string(id), r.CurrentTerm()
}

func (n *Node) IsLeader() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader
}

func (n *Node) OnLeader(name string, fn func(ctx context.Context, term uint64)) {
	n.loops.Add(name, fn)
}

func (n *Node) NodeID() string { return n.id }
