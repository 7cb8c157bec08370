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

	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
	"nekoq/services/replica/internal/onleader"
	"nekoq/services/replica/internal/space"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// FolderName is the subdirectory of the data directory that holds the Raft files.
const FolderName = "raft"

// Options holds the arguments of New.
type Options struct {
	NodeID  string
	Addr    string         // advertised address of this node's cluster port
	DataDir string         // the Raft files live in DataDir/FolderName
	Machine *state.Machine // in Logged mode; the caller opens and closes it
	Peers   Peers
	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer // optional
	Config  Config
	// Reclaim deletes expendable data before writes are rejected for lack of space, and reports
	// whether any space is free. It may be nil.
	Reclaim func() bool
	// Disk has the expendable data, which counts as free space. It may be nil.
	Disk *disk.Account
	// FreeBytes, if set, replaces the measurement of free space. It is for tests.
	FreeBytes func(dir string) (int64, error)
	// BeforeLog, if set, runs before each write to the log. Tests use it to simulate a slow disk.
	BeforeLog func()
	// Everywhere selects the commands whose Propose also waits for the other members to apply them, for up
	// to a second. It may be nil.
	Everywhere func(command.Kind) bool
	// IsReplica selects the read replicas, for which Everywhere waits only briefly, and log compaction not at all. It may be nil.
	IsReplica func(id string) bool
	// SuccessorRank orders the voters for a leadership transfer without a target, lowest first. It may be nil.
	SuccessorRank func(ctx context.Context, id string) int
	// FirstVersion returns the cluster version with which an empty cluster begins. The default is clusterversion.Floor.
	FirstVersion func() uint32
	// ClockKnown is closed once Clock can be trusted. Until then no entry is stamped, and no leader loop runs. It may be nil.
	ClockKnown <-chan struct{}
	// MaxLag is the age of the state above which the node is behind. The default is five seconds.
	MaxLag time.Duration
	// OnLagChange is called after the node has become current, or has ceased to be. It may be nil.
	OnLagChange func()
}

// Node is one member of the Raft group.
type Node struct {
	id         string
	addr       string
	dir        string
	cfg        Config
	machine    *state.Machine
	peers      Peers
	clock      clock.Clock
	clockKnown <-chan struct{}
	log        *slog.Logger
	hclog      *hclogger

	m          *metrics
	collectors []prometheus.Collector
	unregister func()

	disk   *diskGuard
	space  *space.Guard
	alarms *alarmReporter
	stable *stableStore
	logs   *logStore
	snaps  *snapshotStore
	fsm    *fsm
	raft   atomic.Pointer[raft.Raft]

	queue     *group.Queue // commands for the next entry, on the leader
	forward   *group.Queue // commands to forward, on a follower
	responses responseStore
	tickets   sync.Map // ID → the ticket of a command that this node holds for a follower
	pipelines *pipelines
	leader    *leaderView
	lag       *lagMeter
	loops     onleader.Set

	readsAsLeader         readBatcher
	readsAsFollower       readBatcher
	recentReadsAsFollower readBatcher
	confirmed             atomic.Pointer[confirmation]
	confirmers            confirmers
	voterCache            atomic.Pointer[voterSet]
	configChanges         configChanges
	reachability          reachability
	progress              sync.Map // node ID → the applied index that it last reported
	replicas              func(id string) bool
	successorRank         func(ctx context.Context, id string) int
	firstVersion          func() uint32
	everywhere            func(command.Kind) bool
	lagging               sync.Map // node ID → when awaitMembers last gave up on it

	ctx               context.Context // canceled during Shutdown
	cancel            context.CancelFunc
	workers           sync.WaitGroup // goroutines that exit when the queues close
	helpers           sync.WaitGroup // goroutines that exit when ctx is canceled
	started           atomic.Bool
	bootstrappedAlone bool // this process bootstrapped the node as the only voter
	stopOnce          sync.Once
	stopping          chan struct{} // closed when Shutdown begins
	raftStopped       chan struct{} // closed when raft's goroutines have ended
	failed            chan struct{}
	failOnce          sync.Once
	err               error // set before failed is closed
	closed            chan struct{}
}

var (
	_ replica.Replica    = (*Node)(nil)
	_ replica.LagMonitor = (*Node)(nil)
)

// New opens the log and checks it against the state, without starting the node. Its errors are
// *errs.Error; one with the code corrupt names the file and explains how to recover.
func New(opts Options) (*Node, error) {
	if problems := opts.Config.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	dir := filepath.Join(opts.DataDir, FolderName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.DataFile("the Raft directory "+dir, err, "")
	}

	n := &Node{
		id: opts.NodeID, addr: opts.Addr, dir: dir, cfg: opts.Config,
		machine: opts.Machine, peers: opts.Peers, clock: opts.Clock, log: opts.Logger, everywhere: opts.Everywhere,
		hclog: &hclogger{log: opts.Logger}, m: newMetrics(), clockKnown: opts.ClockKnown, replicas: opts.IsReplica,
		stopping: make(chan struct{}), raftStopped: make(chan struct{}), failed: make(chan struct{}), closed: make(chan struct{}),
		successorRank: opts.SuccessorRank, firstVersion: opts.FirstVersion, unregister: func() {},
	}

	n.queue, n.forward = newQueues(opts.Config, opts.Machine)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.leader = newLeaderView(n.ctx)
	n.lag = newLagMeter(n, &opts)
	n.confirmers.peers = map[string]*confirmer{}
	n.readsAsLeader = readBatcher{
		fetch:       n.confirmLeadership,
		observeSize: func(k int) { n.m.roundReads.Observe(float64(k)) },
		wake:        make(chan struct{}, 1),
	}
	n.recentReadsAsFollower = readBatcher{fetch: n.fetchRecentIndex, observeSize: func(int) {}, wake: make(chan struct{}, 1)}
	n.readsAsFollower = readBatcher{fetch: n.fetchLinearizableIndex, observeSize: func(int) {}, wake: make(chan struct{}, 1)}

	guardDisk(n, &opts)
	if err := n.openFiles(); err != nil {
		n.closeFiles()
		n.cancel()
		return nil, err
	}

	n.logs.beforeWrite = opts.BeforeLog
	n.logs.afterWrite = n.space.Wrote
	n.fsm.afterApply = n.space.Applied
	if err := n.register(opts.Metrics); err != nil {
		n.closeFiles()
		n.cancel()
		return nil, err
	}

	return n, nil
}

// newQueues returns the queues of the commands for the log and of those for the leader.
func newQueues(cfg Config, machine *state.Machine) (log, forward *group.Queue) {
	opts := group.Options{
		MaxCount: cfg.MaxPending, MaxBytes: cfg.MaxPendingBytes, MaxDelay: cfg.EntryWait, Slots: cfg.MaxInflight,
		Service: machine.ServiceOf, IsHousekeeping: machine.IsHousekeeping, Feeds: machine.Feeds,
	}
	log = group.New(opts)

	opts.Slots, opts.Forwards = maxForwardsInFlight, true
	return log, group.New(opts)
}

// Register adds this package's RPC handlers to the mux of the cluster port.
func (n *Node) Register(mux *wire.Mux) {
	mux.Unary(MethodForward, "raft.forward", n.serveForward)
	mux.Unary(MethodForwardEssential, "raft.forward_essential", n.serveForwardEssential)
	mux.Unary(MethodForwardRest, "raft.forward_rest", n.serveForwardRest)
	mux.Unary(MethodPiggyback, "raft.piggyback", n.servePiggyback)
	mux.Unary(MethodEndWait, "raft.end_wait", n.serveEndWait)
	mux.Unary(MethodReadIndex, "raft.read_index", n.serveReadIndex)
	mux.Unary(MethodConfirmTerm, "raft.confirm_term", n.serveConfirmTerm)
	mux.Unary(MethodProgress, "raft.progress", n.serveProgress)
	mux.Unary(MethodDiskAlarm, "raft.disk_alarm", n.alarms.serve)
}

// HasState reports whether this node has ever been part of a cluster.
func (n *Node) HasState() bool {
	term, _ := n.stable.GetUint64([]byte("CurrentTerm"))
	return term > 0 || n.logs.last.Load() > 0 || n.snaps.newestMeta() != nil
}

// Bootstrap writes the initial configuration. Call it only at a cluster's first start, between New and
// Start, with the same servers on every node.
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

	n.bootstrappedAlone = isSoleVoter(c, raft.ServerID(n.id))
	if applied, _ := n.machine.Applied(); applied > 0 {
		return n.adoptLocalState(c, applied)
	}
	if err := raft.BootstrapCluster(n.raftConfig(nil), n.logs, n.stable, n.snaps, nil, c); err != nil {
		return errs.New(errs.Internal, "the initial Raft configuration cannot be written: %v", err).Wrap(err)
	}
	return nil
}

// adoptLocalState starts a cluster from the state of a LocalSwitch, which has no log. The state is
// recorded as a snapshot, which other nodes receive when they join. This node must be the only voter at
// first, because other voters with empty logs could elect one of themselves.
func (n *Node) adoptLocalState(c raft.Configuration, applied uint64) error {
	if configIndex, _ := n.machine.Configuration(); configIndex > 0 {
		return errs.New(errs.Corrupt, "the state file belongs to a cluster node, but its Raft log in %s is missing; %s", n.dir, recoveryAdvice)
	}
	if !n.bootstrappedAlone {
		return errs.New(errs.FailedPrecond,
			"LocalSwitch data can only start a single-node cluster; list only this node in cluster.peers, and let the others join with cluster.join")
	}

	const term = 1
	encoded := raft.EncodeConfiguration(c)
	err := n.snaps.save(&snapshotMeta{
		ID: fmt.Sprintf("%d-%d-localswitch", term, applied), Index: applied, Term: term, Version: int(raft.SnapshotVersionMax),
		Configuration: encoded, ConfigurationIndex: applied, StateIndex: applied,
	})
	if err != nil {
		return errs.DataFile("the first snapshot in "+n.dir, err, "")
	}
	n.logs.snapshotTaken(applied)
	n.machine.SetConfiguration(applied, encoded)
	n.log.Info("converted the LocalSwitch state into that of a cluster's first node", "index", applied)
	return nil
}

// noSnapshots is an entry count that raft never reaches. runSnapshots triggers snapshots by log size instead.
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

// Start starts Raft and the background goroutines. It does not wait for a leader; see WaitReady.
func (n *Node) Start() error {
	if n.started.Swap(true) {
		return errs.New(errs.Internal, "the node was already started")
	}

	n.measureDisk()
	trans := n.setUpTransport()
	notify := make(chan bool, 64)
	r, err := raft.NewRaft(n.raftConfig(notify), n.fsm, n.logs, n.stable, n.snaps, trans)
	if err != nil {
		_ = trans.Close()
		return errs.New(errs.Internal, "Raft cannot start: %v", err).Wrap(err)
	}
	n.raft.Store(r)

	observations := make(chan raft.Observation, 64)
	r.RegisterObserver(raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))

	// Writes: proposers are used on the leader, and forwarders on followers.
	for range n.cfg.MaxInflight {
		n.workers.Go(n.runProposer)
	}
	for range maxForwardsInFlight {
		n.workers.Go(n.runForward)
	}

	// Linearizable reads.
	for _, r := range []*readBatcher{&n.readsAsLeader, &n.readsAsFollower, &n.recentReadsAsFollower} {
		n.helpers.Go(func() { r.runRounds(n.ctx.Done()) })
	}

	n.helpers.Go(func() { n.runLeadership(r, notify) })
	n.helpers.Go(func() { n.runLeaderObserver(r, observations) })
	n.helpers.Go(func() { n.runSnapshots(r) })
	n.helpers.Go(func() { n.logs.runTrim(n.ctx.Done()) })
	n.helpers.Go(func() { leader.Every(n.ctx, clock.System(), n.cfg.DiskCheckInterval, n.measureDisk) })
	n.helpers.Go(n.lag.askNewLeaders)
	n.helpers.Go(n.lag.announce)
	n.helpers.Go(n.alarms.run)
	n.helpers.Go(n.watchMachine)

	if trans.inbox != nil {
		n.helpers.Go(func() { n.campaignIfSoleVoter(r, trans) })
	}
	return nil
}

// setUpTransport creates the transport and sets the callbacks through which the log store, the snapshot
// store and fsm reach it and raft.
func (n *Node) setUpTransport() *transport {
	trans := newTransport(n.peers, n.addr, n.cfg, n.hclog)
	n.reachability.isFollower = n.isFollower
	trans.waitToResend, trans.reachability = n.waitToResend, &n.reachability
	trans.beginSnapshot = n.beginSnapshotSend
	trans.onHeartbeat = n.lag.noteHeartbeat
	trans.heartbeatDelay = heartbeatPacer{n}.delay
	if n.mayBeSoleVoter() {
		trans.enableLoopback(n.ctx, n.helpers.Go)
	}

	n.pipelines, trans.pipelines.node = trans.pipelines, n
	n.logs.onWrite, n.fsm.onCommit = n.pipelines.noteWrite, n.pipelines.noteCommit

	// raft's main loop does not respond to heartbeats while it installs a snapshot.
	n.snaps.onInstall = func(installing bool) {
		if r := n.raft.Load(); installing && r != nil {
			trans.interceptHeartbeats(r.CurrentTerm)
		} else {
			trans.stopInterceptingHeartbeats()
		}
	}
	n.snaps.hasEntriesAfter = n.logs.hasEntriesAfter
	n.snaps.commitIndex = func() uint64 {
		if r := n.raft.Load(); r != nil {
			return r.CommitIndex()
		}
		return 0
	}
	return trans
}

// watchMachine fails the node when its state machine halts.
func (n *Node) watchMachine() {
	select {
	case <-n.machine.Done():
		if err := n.machine.Err(); !errs.Has(err, errs.ShuttingDown) {
			n.fail(err)
		}
	case <-n.ctx.Done():
	}
}

// fail permanently stops the node from applying entries and accepting requests.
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

// Failed returns a channel that is closed after a fatal error. Err returns the cause.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Err returns the node's fatal error, or nil.
func (n *Node) Err() error {
	if wake.IsClosed(n.failed) {
		return n.err
	}
	return nil
}

// WaitReady returns when a linearizable read succeeds.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		v, _, err := n.View(ctx, replica.Linearizable)
		if err == nil {
			v.Release()
			return nil
		}
		if ctx.Err() != nil || n.checkRunning() != nil {
			return err
		}
	}
}

// Leader, IsLeader, OnLeader and NodeID implement replica.Replica.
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
