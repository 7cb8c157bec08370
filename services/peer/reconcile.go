package peer

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/record"
)

// runLeader runs while this node is the leader. It reconciles the member table with the Raft
// configuration, compares state hashes and monitors its disk and clock. Each round rereads the table and the
// configuration, so the next leader completes any unfinished change.
func (s *Service) runLeader(ctx context.Context, _ uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.tasks.ctx, cancel)
	defer stop()

	var wg sync.WaitGroup
	defer wg.Wait()
	if s.cfg.HashInterval > 0 {
		wg.Go(func() { s.hashes.run(ctx) })
	}
	wg.Go(func() { s.monitor.watchDisk(ctx) })
	wg.Go(func() { s.monitor.watchClock(ctx) })

	r := reconciler{
		env:           s.env,
		attached:      &s.attached,
		identity:      s.identity,
		trust:         s.trust,
		roster:        s.roster,
		cluster:       s.cluster,
		health:        s.health,
		upgrader:      s.upgrader,
		admin:         s.admin,
		security:      s.security,
		hello:         s.hello,
		firstStart:    s.deps.FirstStart,
		caughtUpSince: map[string]time.Time{},
	}
	loop := leader.Loop{Clock: s.clock, Interval: min(s.cfg.PingInterval, 200*time.Millisecond), Signal: s.admin.reconcileSignal}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := r.reconcile(ctx); err != nil && ctx.Err() == nil && s.logLimit.allow("round "+err.Error()) {
			s.log.Warn("cannot reconcile the cluster membership yet", "error", err)
		}
		return leader.Wait()
	})
}

// reconciler holds the state of the membership loop for one term of leadership.
type reconciler struct {
	env
	attached   *Attached
	identity   *identity.Store
	trust      *trust.Keeper
	roster     *roster
	cluster    *clusterClient
	health     *health
	upgrader   *upgrader
	admin      *memberAdmin
	security   *securityAdmin
	hello      func(target string) handshake.Hello
	firstStart func(context.Context, *trust.FirstStart) error // may be nil

	caughtUpSince    map[string]time.Time // by ID of the joining node
	trustInitialized bool                 // initTrust has succeeded
}

// reconcile runs one round, which advances each member in turn. An error with one member does not block the others.
func (r *reconciler) reconcile(ctx context.Context) error {
	snap := r.roster.refreshIfChanged()
	if snap.ClusterID == "" {
		if err := r.initCluster(ctx); err != nil {
			return err
		}
		snap = r.roster.refresh()
	}

	if err := r.advanceTrust(ctx, snap); err != nil {
		return err
	}

	servers := map[string]Server{}
	for _, srv := range r.attached.Raft.Servers() {
		servers[srv.ID] = srv
	}

	var failures []error
	for _, id := range snap.Order {
		m := snap.Members[id]
		failures = append(failures, r.updateMember(ctx, m))
		srv, inRaft := servers[id]
		failures = append(failures, r.advanceMember(ctx, m, srv, inRaft))
	}

	members := slices.Collect(maps.Values(r.roster.refreshIfChanged().Members))
	failures = append(failures, r.upgrader.raiseVersion(ctx, members))
	return errors.Join(failures...)
}

// initCluster assigns the cluster ID and fills the member table from the Raft configuration. This happens
// once per cluster.
func (r *reconciler) initCluster(ctx context.Context) error {
	cluster := r.trust.ClusterID() // a secure cluster already has its ID in its certificates
	if cluster == "" {
		var id [16]byte
		rand.Read(id[:]) // never fails (crypto/rand)
		cluster = hex.EncodeToString(id[:])
	}

	var members []table.Member
	for _, srv := range r.attached.Raft.Servers() {
		m := table.Member{ID: srv.ID, Address: r.roster.staticPeers[srv.ID], State: table.Voter}
		if observed, ok := r.observedMember(srv.ID); ok {
			m = observed
			m.State = table.Voter
		} else if inc, ok := r.identity.Pinned(srv.ID); ok {
			m.Incarnation = inc
		}
		if !srv.Voter {
			m.State = table.Joining
		}
		members = append(members, m)
	}

	slices.SortFunc(members, func(a, b table.Member) int { return cmp.Compare(a.ID, b.ID) })
	err := r.cluster.propose(ctx, table.Init(cluster, members))
	if err == nil {
		r.log.Info("cluster ID assigned", "cluster", cluster, "members", len(members))
	}
	if errs.Has(err, errs.AlreadyExists) {
		return nil
	}
	return err
}

// observedMember returns a member, or this node, as its latest hello describes it. The description is
// constant for the lifetime of a process, and a new process must repeat the handshake.
func (r *reconciler) observedMember(id string) (table.Member, bool) {
	if id == r.nodeID {
		return memberFromHello(r.hello("")), true
	}
	if h := r.health.get(id).hello; h != nil {
		return memberFromHello(*h), true
	}
	return table.Member{}, false
}

func memberFromHello(h handshake.Hello) table.Member {
	return table.Member{
		ID: h.NodeID, Incarnation: h.Incarnation, Address: h.Address, HTTP: h.HTTP, Native: h.Native,
		Version: h.Version, Software: h.Software, Stamp: h.Stamps.Current, Key: h.Key,
	}
}

// updateMember proposes an update of m's row if the node's hello differs from it.
func (r *reconciler) updateMember(ctx context.Context, m table.Member) error {
	observed, ok := r.observedMember(m.ID)
	if !ok || !r.health.alive(m.ID) || (!m.Incarnation.IsZero() && observed.Incarnation != m.Incarnation) {
		return nil
	}
	observed.State = m.State
	observed.Joined = m.Joined
	observed.Stamp = m.Stamp // each node proposes its own stamp
	if !m.Key.IsZero() {
		observed.Key = m.Key // a plaintext connection does not reveal the key
	}
	if observed == m {
		return nil
	}
	return r.cluster.propose(ctx, table.Observe(observed))
}

// awaitHandOver tells a node to leave. The wait is bounded, so that no node can prevent its removal.
func (r *reconciler) awaitHandOver(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.CallTimeout)
	defer cancel()
	for {
		_, err := callJSON[api.Done, api.Done](ctx, r.cluster, id, methodLeave, api.Done{})
		if err == nil {
			return
		}

		mayReconnect := r.health.alive(id) && (errs.Has(err, errs.Unavailable) || errs.Has(err, errs.OutcomeUnknown))
		if !mayReconnect || !sleep.For(ctx, r.cfg.RedialMin) {
			r.log.Warn("removing a node that has not handed over; its last registrations may be lost", "node", id, "error", err)
			return
		}
	}
}

// advanceMember performs the next step of a member's join or removal. If inRaft is set, srv is its entry
// in the Raft configuration.
func (r *reconciler) advanceMember(ctx context.Context, m table.Member, srv Server, inRaft bool) error {
	isNonvoter := m.State == table.Joining || m.State == table.Replica
	switch {
	case m.State.IsLeaving() && m.ID == r.nodeID:
		r.log.Info("this node is being removed; transferring leadership first")
		return r.attached.Raft.TransferLeadership(ctx, "")
	case m.State.IsLeaving():
		if r.health.alive(m.ID) {
			r.awaitHandOver(ctx, m.ID)
		}
		if inRaft {
			if err := r.attached.Raft.Remove(ctx, m.ID); err != nil {
				return err
			}
		}
		if err := r.cluster.propose(ctx, table.Remove(m.ID, m.Incarnation)); err != nil {
			return err
		}
		r.log.Info("a node was removed from the cluster", "node", m.ID)
		r.roster.refresh()

	case isNonvoter && !inRaft && !r.health.alive(m.ID):
		// The node was admitted with a join token and has not started yet.
	case isNonvoter && !inRaft:
		r.log.Info("a node is joining the cluster and catching up", "node", m.ID, "address", m.Address)
		return r.attached.Raft.AddNonvoter(ctx, m.ID, m.ID)
	case m.State == table.Joining && !srv.Voter:
		if !r.staysCaughtUp(ctx, m.ID) || !r.mayPromoteNow(ctx) {
			return nil
		}
		if err := r.admin.promoteToVoter(ctx, m.ID); err != nil {
			return err
		}
		fallthrough
	case isNonvoter && srv.Voter:
		if err := r.cluster.propose(ctx, table.SetState(m.ID, m.Incarnation, table.Voter)); err != nil {
			return err
		}
		r.log.Info("a node has caught up and is now a voter", "node", m.ID)
	}
	return nil
}

// flushWhileJoining is a non-voter's counterpart of the flush in promoteToVoter, in case the leader
// never comes back. It runs before the ping response from which the leader learns that the node has
// caught up.
func (s *Service) flushWhileJoining(ctx context.Context) {
	if m, ok := s.roster.current().Members[s.nodeID]; ok && m.State != table.Joining && m.State != table.Replica {
		return
	}
	if at, _ := s.attached.Store.Written(peerTables...); at != s.flushedAt.Load() && s.attached.Store.Flush(ctx) == nil {
		s.flushedAt.Store(at)
	}
}

// staysCaughtUp reports whether a joining node has been caught up for catch_up_hold.
func (r *reconciler) staysCaughtUp(ctx context.Context, id string) bool {
	if r.admin.checkCaughtUp(ctx, id) != nil {
		delete(r.caughtUpSince, id)
		return false
	}
	now := r.clock.Now()
	since, ok := r.caughtUpSince[id]
	if !ok {
		r.caughtUpSince[id] = now
		since = now
	}
	return now.Sub(since) >= r.cfg.CatchUpHold
}

// mayPromoteNow applies mayPromote to the current Raft configuration.
func (r *reconciler) mayPromoteNow(ctx context.Context) bool {
	initialVoters := int(r.roster.refreshIfChanged().Trust.First)
	if initialVoters == 0 {
		return true
	}
	ready := 0
	for _, srv := range r.attached.Raft.Servers() {
		if !srv.Voter && !r.roster.isReplica(srv.ID) && r.staysCaughtUp(ctx, srv.ID) {
			ready++
		}
	}
	return mayPromote(initialVoters, len(r.roster.voters()), ready)
}

// mayPromote reports whether one of the ready (caught-up) nodes may become a voter. Two voters are less
// available than one, and four less than three. So until a new cluster reaches initialVoters, nodes are
// promoted in pairs.
func mayPromote(initialVoters, voters, ready int) bool {
	if voters+ready >= initialVoters {
		return true
	}
	target := voters + ready
	if target%2 == 0 {
		target--
	}
	return voters < target
}

// advanceTrust proposes the next change of the trust configuration, if one is due: its initialization,
// the next step of securing the cluster or of a rotation, the re-encryption of the CA keys, or the end of
// the initial growth.
func (r *reconciler) advanceTrust(ctx context.Context, snap *table.Snapshot) error {
	if !r.trustInitialized {
		if err := r.initTrust(ctx, snap); err != nil {
			return err
		}
		r.trustInitialized = true
		snap = r.roster.refresh()
	}

	next, changed, _ := trust.Next(snap.Trust, r.security.trustStatuses(snap), r.time.Now())
	if t := snap.Trust; !changed && len(t.Authorities) > 0 && t.NextKey == "" && trust.SealingKey(r.trust.Keys()) == t.Key {
		var err error
		if next, changed, err = r.trust.Reseal(snap.ClusterID, t); err != nil {
			return err
		}
	}
	if initialVoters := snap.Trust.First; !changed && initialVoters > 0 && len(r.roster.voters()) >= int(initialVoters) {
		next = snap.Trust
		changed = true
		next.First = 0
	}
	if !changed {
		return nil
	}

	r.log.Info("the change of certificates or keys advanced to its next step",
		"phase", next.Phase.String(), "authorities", len(next.Authorities), "signer", next.Signer.String()[:16])
	if err := r.cluster.propose(ctx, table.SetTrust(next)); err != nil {
		return err
	}
	r.roster.refresh()
	return nil
}

// initTrust stores what `nekoq cluster init` wrote to the data directory in the replicated state:
// invitations, the trust configuration and the root user. It is idempotent, because an earlier attempt
// may have stored some of them.
func (r *reconciler) initTrust(ctx context.Context, snap *table.Snapshot) error {
	first, err := r.trust.FirstStart()
	if first == nil || err != nil {
		return err
	}

	for _, b := range first.Invitations {
		i, err := record.Decode[table.Invitation](b)
		if err != nil {
			return err
		}
		if _, known := snap.Invitations[i.ID]; known || i.Expires <= r.time.Now().UnixNano() {
			continue
		}
		if err := r.cluster.propose(ctx, table.Invite(i)); err != nil {
			return err
		}
	}

	// This opens the cluster to joining nodes, so their invitations must be there by now.
	if len(snap.Trust.Authorities) == 0 {
		if err := r.cluster.propose(ctx, table.SetTrust(r.trust.Trust())); err != nil {
			return err
		}
	}

	if r.firstStart != nil {
		if err := r.firstStart(ctx, first); err != nil {
			return fmt.Errorf("creating user root for the new cluster: %w", err)
		}
	}

	return r.trust.EndFirstStart()
}
