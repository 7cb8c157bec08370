package server

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/clustertime"
	"nekoq/services/access"
	"nekoq/services/command"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/peer"
	"nekoq/services/peer/trust"
	"nekoq/services/replica/local"
	"nekoq/services/replica/raftnode"
	"nekoq/warehouse/areas"
)

// replication wires the replica: a local one in LocalSwitch, or Raft and the node-to-node port in a cluster.
// One component creates it and another runs it, so that the services can start in between.
type replication struct {
	*node
	local  *local.Replica // nil in a cluster
	failed chan error
}

func (r *replication) replicaComponent() lifecycle.Component {
	return lifecycle.Component{Name: compReplica, Needs: []string{compState, compSecrets}, Start: r.create}
}

// consensusComponent drains after the listeners and before the services, which is when a stopping node waits for their work.
func (r *replication) consensusComponent(needs []string) lifecycle.Component {
	return lifecycle.Component{
		Name: compConsensus, Needs: needs, Start: r.start, Stop: r.stop, Ready: r.ready, Failed: r.failed, StopTimeout: 20 * time.Second,
		Drain: r.shutdown.finishWork, DrainTimeout: r.shutdown.hookTimeout(),
	}
}

func (r *replication) create(ctx context.Context) error {
	if err := r.dir.CheckMode(&r.cfg, r.machine); err != nil {
		return err
	}
	if r.isCluster() {
		return r.createRaft(ctx)
	}
	return r.createLocal()
}

func (r *replication) createLocal() error {
	l, err := local.New(local.Options{
		NodeID: r.cfg.Node.ID, Machine: r.machine, Clock: r.clock, Logger: r.log, Metrics: r.metrics, Config: r.cfg.LocalSwitch,
		ManualUpgrade: !r.cfg.Cluster.Peer.AutoUpgrade, Disk: r.disk, DataDir: r.dir.Path, DiskCheckInterval: r.cfg.Cluster.Raft.DiskCheckInterval,
	})
	if err != nil {
		return err
	}

	r.local, r.replica = l, siteWiring{r.node}.guard(l)
	r.useDiskAlarm(l.DiskAlarm)
	r.access.Attach(l)
	return nil
}

func (r *replication) createRaft(ctx context.Context) error {
	keeper, err := r.certs.OpenTrust(r.dir.Path, r.keys)
	if err != nil {
		return err
	}
	r.catalog.add(running{instance: keeper, attentionRules: r.certs.ClusterRules()})

	p, err := peer.New(peer.Deps{
		NodeID: r.cfg.Node.ID, DataDir: r.dir.Path, HTTP: r.cfg.HTTPAdvertise(), Native: r.cfg.NativeAdvertise(), Door: r.inbound.Door("cluster"),
		Software: version, Clock: r.clock, Logger: r.log, Metrics: r.metrics, Trust: keeper, FirstStart: r.firstStart, Dial: r.deps.DialPeer,
		Version: r.deps.ClusterVersion, OnRemoved: r.onRemoved, HandOver: namingWiring{r.node}.handOver, JoinSettings: r.cfg.InheritedSettings(),
	}, r.cfg.Cluster.Peer)
	if err != nil {
		return err
	}

	raft, err := raftnode.New(raftnode.Options{
		NodeID: r.cfg.Node.ID, Addr: r.cfg.Node.ID, DataDir: r.dir.Path, Machine: r.machine, Peers: p, Clock: r.clock,
		Logger: r.log, Metrics: r.metrics, Config: r.cfg.Cluster.Raft, BeforeLog: r.deps.BeforeSync, Reclaim: r.disk.Reclaim, Disk: r.disk,
		Everywhere: changesAccess, IsReplica: p.IsReplica, ClockKnown: r.clock.(*clustertime.Clock).Known,
		MaxLag: r.cfg.Cluster.Peer.DeadAfter, OnLagChange: r.clientPort.AnnounceStatus, SuccessorRank: p.SuccessorRank,
		FirstVersion: p.FirstVersion,
	})
	if err != nil {
		return errors.Join(err, p.Stop(context.Background()))
	}

	raft.Register(p.Mux())
	p.Attach(peer.Attached{
		Store: r.machine, Replica: raft, Raft: peer.Adapt[raftnode.Server](raft), Meter: raft,
		Disk: raft.Disk, SyncTimes: raft.SyncTimes, InMaintenance: r.maintenance.Resting, IsStopping: r.shutdown.begun.Load,
	})
	r.peers = p
	r.raft = raft
	r.replica = siteWiring{r.node}.guard(raft) // it needs the cluster's ID from the peers
	r.lag.raft.Store(raft)
	r.useDiskAlarm(raft.DiskAlarm)
	r.access.UseLag(p.IsBehind)
	r.access.Attach(raft)
	r.background.run(func(ctx context.Context) { <-ctx.Done(); _ = p.Stop(ctx) }) // for a start that fails before the consensus runs
	p.LearnTime(ctx)
	return nil
}

// useDiskAlarm shows the replica's alarm in the notices and the metrics.
func (r *replication) useDiskAlarm(alarm func() disk.Alarm) {
	r.diskAlarm = alarm
	r.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_disk_level",
		Help: "What this node's lack of space rejects: 0 nothing, 1 publishes to backlogs, 2 all publishes, 3 all writes that free no space.",
	}, func() float64 { return float64(alarm().Level) }))
}

// changesAccess reports whether a command can take a permission away. A message that is not in the log could
// overtake it on the way to a subscriber's node.
func changesAccess(kind command.Kind) bool { return access.IsCommand(kind) || areas.CanMove(kind) }

// firstStart stores the root credentials of a new cluster in its state.
func (r *replication) firstStart(ctx context.Context, f *trust.FirstStart) error {
	if f.RootToken == "" {
		return nil // the state already has them after a recovery
	}
	if f.KeepSessions {
		return r.access.BeginAsSuccessor(ctx, f.RootToken, f.RootHash)
	}
	return r.access.Begin(ctx, f.RootToken, f.RootHash)
}

func (r *replication) start(ctx context.Context) error {
	r.background.run(func(context.Context) { r.machine.AutoDefragment(defragNode(r.node)) })
	if r.local != nil {
		r.background.forwardCause(r.failed, r.local.Failed(), r.local.Err)
		r.local.Start()
		return nil
	}

	r.servePeers()
	r.background.forwardCause(r.failed, r.raft.Failed(), r.raft.Err)
	r.background.forward(r.failed, r.peers.Failed())
	return r.peers.Start(ctx)
}

// servePeers serves the requests that other nodes forward to this one.
func (r *replication) servePeers() {
	// The wrapper hides cluster.Admit from the gate, so these requests are served during maintenance too.
	gate := r.newGateFor(struct {
		operation.Nodes
		lifetime
	}{r.cluster, r.lifetime})
	operation.ServeNodes(r.peers.Mux(), gate, r.catalog.operations())

	for _, s := range r.catalog.all() {
		if s.peerCalls != nil {
			s.peerCalls(r.peers.Mux())
		}
	}
}

func (r *replication) stop(ctx context.Context) error {
	if r.local != nil {
		return r.local.Shutdown(ctx)
	}
	// The port drains first, so that a cluster that is still forming cannot start Raft during the shutdown.
	return errors.Join(r.peers.Drain(ctx), r.raft.Shutdown(ctx), r.peers.Stop(ctx))
}

func (r *replication) ready(ctx context.Context) error {
	if r.local != nil {
		return nil
	}
	if err := r.raft.Storage(); err != nil { // first, because it is also why the node falls behind
		return err
	}
	if err := r.peers.Ready(ctx); err != nil {
		return err
	}
	if leader, _ := r.raft.Leader(); leader == "" {
		return errs.New(errs.NoLeader, "no leader: writes and linearizable reads wait for an election; stale reads still work")
	}
	if r.machine.IsBelowFloor() { // the peers have reported any data that is too old, so this state is empty
		return errs.New(errs.Unavailable, "this node has not applied the first entry of its cluster yet")
	}
	return nil
}
