package peer

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/handoff"
	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// Register declares the tables and commands of the membership.
func Register(reg *state.Registry) { table.Register(reg) }

// Service runs a node's node-to-node port and manages its cluster membership.
type Service struct {
	env
	deps     Deps
	attached Attached // the parts point to it, because Attach fills it after New
	identity *identity.Store
	trust    *trust.Keeper
	tasks    *taskGroup
	failed   chan error

	// The port and its connections.
	ln                        net.Listener
	raftLn                    *handoff.Listener
	mux, guestMux             *wire.Mux
	memberServer, guestServer *wire.Server
	certNumbers               certNumbers
	unidentified              unidentifiedConns
	conns                     connSet
	routes                    connSet // connections of other services that use RouteTLS

	// This node's progress as a non-voter.
	flushedAt atomic.Uint64 // Store.Written at the last flush by flushWhileJoining

	// The parts, each of which is built on earlier ones.
	roster    *roster
	links     *linkPool
	cluster   *clusterClient
	health    *health
	clocks    *clockSync
	pinger    *pinger
	monitor   *leaderMonitor
	hashes    *hashChecker
	upgrader  *upgrader
	admin     *memberAdmin
	security  *securityAdmin
	formation *formation
}

// New opens or creates the node's identity and returns a Service that is not started yet.
func New(deps Deps, cfg Config) (*Service, error) {
	if err := CheckID("node_id", deps.NodeID); err != nil {
		return nil, err
	}
	if problems := append(cfg.Validate(), cfg.ValidateFor(deps.NodeID)...); len(problems) > 0 {
		return nil, problems[0]
	}

	clusterTime, ok := deps.Clock.(*clustertime.Clock)
	if !ok {
		clusterTime = clustertime.New(cmp.Or(deps.Clock, clock.System()))
	}
	deps.Logger = cmp.Or(deps.Logger, slog.New(slog.DiscardHandler))
	if deps.Door == nil {
		deps.Door = (*doors.Guard)(nil).Door("cluster")
	}
	deps.Version = cmp.Or(deps.Version, SupportedVersion)

	id, err := identity.Open(deps.DataDir, deps.NodeID)
	if err != nil {
		return nil, err
	}
	if deps.Trust == nil {
		if deps.Trust, err = trust.Open(trust.Deps{
			NodeID: deps.NodeID,
			Keys:   seal.NewKeyring(),
			Clock:  clusterTime,
			Logger: deps.Logger,
		}); err != nil {
			return nil, err
		}
	}
	if err := deps.Trust.Begin(id.Get().Incarnation, id.Get().Joined); err != nil {
		return nil, err
	}

	s := &Service{
		env:          newEnv(deps.NodeID, cfg, clusterTime, deps.Logger),
		deps:         deps,
		identity:     id,
		trust:        deps.Trust,
		tasks:        newTaskGroup(),
		failed:       make(chan error, 1),
		ln:           deps.Listener,
		raftLn:       handoff.NewListener(nodeAddr(deps.NodeID)),
		mux:          wire.NewMux(),
		guestMux:     wire.NewMux(),
		unidentified: unidentifiedConns{limit: cfg.MaxStrangers},
	}
	s.initMonitoring()
	s.initLeadership()
	s.initFormation()

	asksToBeReplica := cfg.Replica && id.Get().Phase == identity.New
	s.roster.selfIsReplica.Store(asksToBeReplica || id.Get().JoinedAsReplica)
	s.metrics.register(deps.Metrics, s.roster, s.health, s.clocks)
	s.registerMethods()
	return s, nil
}

// initMonitoring creates the parts with which every node knows, calls and monitors the others.
func (s *Service) initMonitoring() {
	s.roster = newRoster(s.env, &s.attached, s.applyMembers)
	s.links = newLinkPool(s.env, s.tasks, s.dialNode)

	s.cluster = &clusterClient{
		env:      s.env,
		attached: &s.attached,
		roster:   s.roster,
		call:     s.links.call,
	}

	s.health = &health{
		env:      s.env,
		roster:   s.roster,
		lastSeen: s.links.lastSeen,
	}
	s.clocks = &clockSync{
		env:      s.env,
		attached: &s.attached,
		roster:   s.roster,
		health:   s.health,
	}

	s.pinger = &pinger{
		env:       s.env,
		tasks:     s.tasks,
		roster:    s.roster,
		cluster:   s.cluster,
		health:    s.health,
		clocks:    s.clocks,
		ownReport: s.report,
	}
}

// initLeadership creates the parts that do the leader's work.
func (s *Service) initLeadership() {
	s.monitor = &leaderMonitor{
		env:      s.env,
		attached: &s.attached,
		roster:   s.roster,
		health:   s.health,
		clocks:   s.clocks,
	}
	s.hashes = &hashChecker{
		env:      s.env,
		attached: &s.attached,
		roster:   s.roster,
		cluster:  s.cluster,
	}

	s.upgrader = &upgrader{
		env:       s.env,
		attached:  &s.attached,
		roster:    s.roster,
		cluster:   s.cluster,
		health:    s.health,
		pinger:    s.pinger,
		supported: s.deps.Version,
	}

	s.admin = &memberAdmin{
		env:             s.env,
		attached:        &s.attached,
		roster:          s.roster,
		cluster:         s.cluster,
		health:          s.health,
		clocks:          s.clocks,
		pinger:          s.pinger,
		reconcileSignal: leader.NewSignal(),
	}
	s.security = &securityAdmin{
		env:              s.env,
		trust:            s.trust,
		roster:           s.roster,
		cluster:          s.cluster,
		health:           s.health,
		plainConnections: s.plainConnections,
		wakeReconciler:   s.admin.wakeReconciler,
	}
}

func (s *Service) initFormation() {
	ctx, cancel := context.WithCancel(s.tasks.ctx)
	s.formation = &formation{
		env:         s.env,
		dataDir:     s.deps.DataDir,
		attached:    &s.attached,
		identity:    s.identity,
		trust:       s.trust,
		tasks:       s.tasks,
		roster:      s.roster,
		clocks:      s.clocks,
		pinger:      s.pinger,
		hello:       s.hello,
		dialAddress: s.dialAddress,
		fail:        s.fail,
		ctx:         ctx,
		cancel:      cancel,
		done:        make(chan struct{}),
	}
}

// Mux returns the router for peer calls. Register handlers before Start.
func (s *Service) Mux() *wire.Mux { return s.mux }

// RaftListener returns the listener for the Raft streams of other nodes.
func (s *Service) RaftListener() net.Listener { return s.raftLn }

// NodeID returns this node's ID.
func (s *Service) NodeID() string { return s.nodeID }

// ClusterID returns the cluster ID, or "" if it is not known yet.
func (s *Service) ClusterID() string {
	if id := s.roster.current().ClusterID; id != "" {
		return id
	}
	return s.identity.Get().ClusterID
}

// Attach supplies the components that use the Service as their transport. Call it before Start, and
// before the replica runs.
func (s *Service) Attach(attached Attached) {
	s.attached = attached
	attached.Replica.OnLeader("peer.membership", s.runLeader)
}

// Start opens the port and forms the cluster in the background. Ready reports the progress, and Failed
// any fatal error.
func (s *Service) Start(context.Context) error {
	if v := s.roster.refresh().ClusterVersion; v > s.deps.Version {
		return errs.New(errs.VersionTooOld,
			"the data directory belongs to a cluster at version %d, but this binary supports up to %d; use a newer binary", v, s.deps.Version)
	}
	if err := s.formation.checkDataDir(); err != nil {
		return err
	}

	renewed, err := s.renewStamp(time.Time{})
	if err != nil && !errs.DiskFull(err) { // stampLoop renews the stamp when there is space again
		return err
	}

	if err := s.listen(); err != nil {
		return err
	}

	s.initServers()
	s.tasks.spawn(s.acceptLoop)
	s.formation.start()
	s.tasks.spawn(s.pingLoop)
	s.tasks.spawn(func() { s.stampLoop(renewed) })

	s.log.Info("node-to-node port is listening", "address", s.Address(), "node", s.nodeID,
		"incarnation", s.identity.Incarnation().String(), "cluster", s.ClusterID())
	return nil
}

// Failed returns a channel that receives a fatal error of this node.
func (s *Service) Failed() <-chan error { return s.failed }

func (s *Service) fail(err error) {
	s.log.Error("this node cannot continue", "error", err)
	select {
	case s.failed <- err:
	default:
	}
}

// Drain cancels cluster formation and waits for it to end, so that it cannot start Raft any more. Call
// Drain before stopping the Raft node, and Stop afterwards.
func (s *Service) Drain(ctx context.Context) error {
	return s.formation.drain(ctx)
}

// Stop closes the port and all connections, and waits for the background goroutines. Calls in progress
// may run until ctx ends.
func (s *Service) Stop(ctx context.Context) error {
	if first := s.tasks.close(); !first {
		return nil
	}

	if s.ln != nil {
		s.ln.Close()
	}
	var err error
	if s.memberServer != nil {
		memberErr := s.memberServer.Shutdown(ctx)
		guestErr := s.guestServer.Shutdown(ctx)
		err = cmp.Or(memberErr, guestErr)
	}

	s.tasks.cancel()
	s.raftLn.Close()
	s.conns.close()
	s.tasks.wait()
	s.metrics.unregister()
	return err
}

// Address returns the address at which other nodes reach this node.
func (s *Service) Address() string {
	switch {
	case s.cfg.Advertise != "":
		return s.cfg.Advertise
	case s.ln != nil:
		host, port, err := net.SplitHostPort(s.ln.Addr().String())
		if err != nil {
			return s.ln.Addr().String()
		}

		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
			for _, p := range s.roster.peers {
				if p.ID == s.nodeID {
					return p.Address
				}
			}
			host = "127.0.0.1"
		}
		return net.JoinHostPort(host, port)
	}
	return s.cfg.Listen
}

// applyMembers acts on a change of the member table: it persists the cluster ID, closes the connections of
// removed nodes, and detects this node's own promotion or removal. It returns false if it must be repeated.
func (s *Service) applyMembers(old, snap *table.Snapshot) bool {
	if old.Revision == snap.Revision && old.ClusterID == snap.ClusterID && s.identity.Get().ClusterID == snap.ClusterID {
		return true
	}

	synced := s.syncIdentity(snap)
	if self := snap.Members[s.nodeID]; self.State == table.Voter && self.Incarnation == s.identity.Incarnation() {
		wasReplica := s.roster.selfIsReplica.Swap(false)
		if wasReplica {
			s.log.Info("this node was promoted from read replica to voter")
		}
	}
	for id, m := range snap.Members {
		if m.Joined != old.Members[id].Joined { // it may replace a node that was down
			s.health.update(id, func(n *peerHealth) { n.downSince = time.Time{} })
		}
	}

	removed := func(r connInfo) bool {
		_, removed := snap.Removed(r.NodeID, r.Incarnation)
		return removed
	}
	s.conns.closeIf(removed)
	s.routes.closeIf(removed)
	keepLink := func(id string) bool {
		_, wasMember := old.Members[id]
		_, isMember := snap.Members[id]
		return isMember || !wasMember
	}
	s.links.retain(keepLink)

	if rev, removed := snap.Removed(s.nodeID, s.identity.Incarnation()); removed {
		s.markRemoved(fmt.Sprintf(
			"node %s was removed from cluster %s at revision %d; stop it, or rejoin with an empty data directory (`nekoq cluster invite`)",
			s.nodeID, s.ClusterID(), rev))
	}
	return synced
}

// syncIdentity writes the cluster ID to the identity file, and drops the pinned incarnations that the
// member table now holds. A file with another cluster's ID is a fatal error. It returns false if the
// file cannot be written.
func (s *Service) syncIdentity(snap *table.Snapshot) bool {
	if snap.ClusterID == "" {
		return true
	}
	err := s.identity.Update(func(i *identity.Identity) {
		i.ClusterID = cmp.Or(i.ClusterID, snap.ClusterID)
		i.Phase = identity.Member // the table was applied from this node's own Raft log
		for id := range i.Peers {
			if m, ok := snap.Members[id]; ok && !m.Incarnation.IsZero() {
				delete(i.Peers, id)
			}
		}
	})
	if err != nil {
		// Skip the check below: the file merely lacks the cluster ID, and does not name another cluster.
		s.log.Error("cannot write the node's identity; retrying at the next membership check", "error", err)
		return false
	}

	if stored := s.identity.Get().ClusterID; stored != snap.ClusterID {
		s.fail(errs.New(errs.Corrupt,
			"data directory %s contains files from two clusters: %s has cluster %s and the state has %s; restore all of its files from the same point in time",
			s.deps.DataDir, identity.FileName, stored, snap.ClusterID))
	}
	return true
}

// markRemoved records that this node was removed, and closes its connections to all nodes.
func (s *Service) markRemoved(reason string) {
	if s.roster.removedReason.CompareAndSwap(nil, &reason) {
		s.log.Error("this node was removed from the cluster and has stopped serving", "reason", reason)
		if s.deps.OnRemoved != nil {
			s.deps.OnRemoved()
		}

		// Nodes that were removed together may be a majority of their last known configuration. They must
		// not continue as a cluster of their own.
		s.conns.closeIf(func(connInfo) bool { return true })
		s.routes.closeIf(func(connInfo) bool { return true })
		s.links.retain(func(string) bool { return false })
	}
}
