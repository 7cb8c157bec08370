package peer

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// lead runs while this node leads: it moves the member table and the Raft
// configuration towards each other. What a leader leaves half done the next one
// takes up, because all of it is read from the two anew in each round.
func (s *Service) lead(ctx context.Context, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.ctx, cancel)
	defer stop()

	var wg sync.WaitGroup
	defer wg.Wait()
	if s.cfg.HashInterval > 0 {
		wg.Go(func() { s.hashLoop(ctx) })
	}
	wg.Go(func() { s.watchRoom(ctx) })

	d := driver{Service: s, term: term, caught: map[string]time.Time{}}
	loop := leader.Loop{Clock: s.clock, Interval: min(s.cfg.PingInterval, 200*time.Millisecond), Signal: s.kick}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := d.round(ctx); err != nil && ctx.Err() == nil && s.health.once("round "+err.Error(), s.clock.Now()) {
			s.log.Warn("cannot reconcile the cluster membership yet", "error", err)
		}
		return leader.Wait()
	})
}

// wake makes the leader reconcile the membership at once.
func (s *Service) wake() { s.kick.Notify() }

// driver is the state of one leadership.
type driver struct {
	*Service
	term   uint64
	caught map[string]time.Time // joining node -> since when it has kept up
	begun  bool                 // the state has what the founder of the cluster wrote
}

func (s *Service) propose(ctx context.Context, cmd command.Command) error {
	cmd.Actor = "peer:" + s.nodeID
	ctx, cancel := context.WithTimeout(replica.Essential(ctx), s.cfg.CallTimeout)
	defer cancel()
	_, err := s.at.Replica.Propose(ctx, cmd)
	return err
}

// round does what can be done now, for one member after the other; an error with
// one member does not hold up the rest.
func (d *driver) round(ctx context.Context) error {
	snap := d.look()
	if snap.ClusterID == "" {
		if err := d.initCluster(ctx); err != nil {
			return err
		}
		snap = d.refresh()
	}

	if err := d.leadTrust(ctx, snap); err != nil {
		return err
	}

	servers := map[string]Server{}
	for _, srv := range d.at.Raft.Servers() {
		servers[srv.ID] = srv
	}

	var all []error
	for _, id := range snap.Order {
		m := snap.Members[id]
		if err := d.observe(ctx, m); err != nil {
			all = append(all, err)
		}
		srv, in := servers[id]
		if err := d.move(ctx, m, srv, in); err != nil {
			all = append(all, err)
		}
	}

	return errors.Join(append(all, d.raiseVersion(ctx, slices.Collect(maps.Values(d.look().Members))))...)
}

// initCluster names the cluster, once in its life.
func (d *driver) initCluster(ctx context.Context) error {
	cluster := d.trust.ClusterID() // it stands in the certificates of a secure cluster
	if cluster == "" {
		var id [16]byte
		rand.Read(id[:]) // never fails (crypto/rand)
		cluster = hex.EncodeToString(id[:])
	}

	var members []table.Member
	for _, srv := range d.at.Raft.Servers() {
		m := table.Member{ID: srv.ID, Address: d.static[srv.ID], State: table.Voter}
		if got, ok := d.known(srv.ID); ok {
			m = got
			m.State = table.Voter
		} else if inc, ok := d.id.Pinned(srv.ID); ok {
			m.Incarnation = inc
		}
		if !srv.Voter {
			m.State = table.Joining
		}
		members = append(members, m)
	}

	slices.SortFunc(members, func(a, b table.Member) int { return cmp.Compare(a.ID, b.ID) })
	// The version comes first, so that a new cluster has all features as soon as it is ready.
	if err := d.raiseVersion(ctx, members); err != nil {
		return err
	}
	err := d.propose(ctx, table.Init(cluster, members))
	if err == nil {
		d.log.Info("cluster ID assigned", "cluster", cluster, "members", len(members))
	}
	if errs.Has(err, errs.AlreadyExists) {
		return nil
	}
	return err
}

// known is what this node knows first-hand of a member, itself included. What a
// node says of itself is the same for the whole life of its process, and a new
// process has to shake hands anew.
func (d *driver) known(id string) (table.Member, bool) {
	if id == d.nodeID {
		return fromHello(d.hello("")), true
	}
	if h := d.health.get(id).hello; h != nil {
		return fromHello(*h), true
	}
	return table.Member{}, false
}

func fromHello(h handshake.Hello) table.Member {
	return table.Member{
		ID: h.NodeID, Incarnation: h.Incarnation, Address: h.Address, HTTP: h.HTTP, Native: h.Native,
		Version: h.Version, Software: h.Software, Stamp: h.Stamps.Present, Key: h.Key,
	}
}

// observe writes what has changed about a member.
func (d *driver) observe(ctx context.Context, m table.Member) error {
	got, ok := d.known(m.ID)
	if !ok || !d.alive(m.ID) || !m.Incarnation.IsZero() && got.Incarnation != m.Incarnation {
		return nil
	}
	got.State, got.Joined, got.Stamp = m.State, m.Joined, m.Stamp // a node brings its stamp in itself
	if !m.Key.IsZero() {
		got.Key = m.Key // a connection without TLS does not tell it
	}
	if got == m {
		return nil
	}
	return d.propose(ctx, table.Observe(got))
}

// move takes one member a step further.
func (d *driver) move(ctx context.Context, m table.Member, srv Server, in bool) error {
	switch {
	case m.State == table.Leaving && m.ID == d.nodeID:
		d.log.Info("this node is being removed; transferring leadership first")
		return d.at.Raft.TransferLeadership(ctx, "")
	case m.State == table.Leaving:
		if in {
			if err := d.at.Raft.Remove(ctx, m.ID); err != nil {
				return err
			}
		}
		if err := d.propose(ctx, table.Remove(m.ID, m.Incarnation)); err != nil {
			return err
		}
		d.log.Info("a node was removed from the cluster", "node", m.ID)
		d.refresh()
	case m.State == table.Joining && !in && !d.alive(m.ID):
		// It was let in by a token and has not started yet.
	case m.State == table.Joining && !in:
		d.log.Info("a node is joining the cluster and catching up", "node", m.ID, "address", m.Address)
		return d.at.Raft.AddNonvoter(ctx, m.ID, m.ID)
	case m.State == table.Joining && !srv.Voter:
		if !d.keepsUp(ctx, m.ID) || !d.hasTurn(ctx) {
			return nil
		}
		if err := d.giveVote(ctx, m.ID); err != nil {
			return err
		}
		fallthrough
	case m.State == table.Joining:
		if err := d.propose(ctx, table.SetState(m.ID, m.Incarnation, table.Voter)); err != nil {
			return err
		}
		d.log.Info("a node has caught up and is now a voter", "node", m.ID)
	}
	return nil
}

// giveVote makes a node a voter. After a crash Raft knows its voters from the log at once, but their
// addresses are applied again only after an election, which needs them. So they go into the state file
// first. A full disk does not stop it: another voter may be the way out.
func (s *Service) giveVote(ctx context.Context, id string) error {
	if err := s.at.Store.Flush(ctx); err != nil && !errs.Has(err, errs.StorageFull) {
		return err
	}
	return s.at.Raft.Promote(ctx, id)
}

// flushWhileJoining is giveVote's care on the side of the new node, for a leader that does not come back.
// It comes before the answer to a ping, by which the leader learns that the node has caught up.
func (s *Service) flushWhileJoining(ctx context.Context) {
	if m, ok := s.members().Members[s.nodeID]; ok && m.State != table.Joining {
		return
	}
	if at, _ := s.at.Store.Written(peerTables...); at != s.flushedAt.Load() && s.at.Store.Flush(ctx) == nil {
		s.flushedAt.Store(at)
	}
}

// caughtUp fails unless a joining node is close to this one. This node's index is taken
// before the other is asked, so a busy log does not look like a lag.
func (s *Service) caughtUp(ctx context.Context, id string) error {
	mine, _ := s.at.Store.Applied()
	r, err := s.ping(ctx, id)
	if err != nil {
		return errs.New(errs.FailedPrecond, "the lag of node %s is unknown (%v); it becomes a voter automatically once it has caught up", id, err).Wrap(err)
	}
	if most := uint64(s.cfg.CatchUpEntries); r.AppliedIndex == 0 || mine > r.AppliedIndex+most {
		return errs.New(errs.FailedPrecond, "node %s has applied %d of %d log entries, and the maximum lag is %d (cluster.catch_up_entries); it becomes a voter automatically once it has caught up",
			id, r.AppliedIndex, mine, most)
	}
	return nil
}

// keepsUp tells whether a joining node has been close to the leader for long enough.
func (d *driver) keepsUp(ctx context.Context, id string) bool {
	if d.caughtUp(ctx, id) != nil {
		delete(d.caught, id)
		return false
	}
	now := d.clock.Now()
	since, ok := d.caught[id]
	if !ok {
		d.caught[id] = now
		since = now
	}
	return now.Sub(since) >= d.cfg.CatchUpHold
}

// raiseVersion proposes the newest cluster version that every member supports.
func (d *driver) raiseVersion(ctx context.Context, members []table.Member) error {
	lowest := d.deps.Version
	for _, m := range members {
		lowest = min(lowest, m.Version) // 0: not seen yet, so not known
	}
	if len(members) == 0 || lowest <= d.look().ClusterVersion {
		return nil
	}
	d.log.Info("upgrading the cluster version", "version", lowest)
	return d.propose(ctx, state.SetClusterVersion(lowest))
}
