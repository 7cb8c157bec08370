package peer

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
)

// memberAdmin serves, on the leader, the requests to remove a node, to promote one and to transfer leadership.
// It checks that the cluster can afford the change, and wakes the reconciler for those that take several steps.
type memberAdmin struct {
	env
	attached *Attached
	roster   *roster
	cluster  *clusterClient
	health   *health
	clocks   *clockSync
	pinger   *pinger

	reconcileSignal leader.Signal
}

// removeRequest and promoteRequest add the caller to a request that is forwarded to the leader, which
// records it in the log entry.
type removeRequest struct {
	api.RemoveRequest
	By caller `json:"by"`
}

type promoteRequest struct {
	api.PromoteRequest
	By caller `json:"by"`
}

// Remove removes a node from the cluster and waits until that is complete. Unless req.Force is set, it
// fails if the remaining voters have no live quorum. It is idempotent: removing a node again succeeds. A
// node that is asked to remove itself learns of the success when the other nodes reject its connections.
func (s *Service) Remove(ctx context.Context, req api.RemoveRequest) (api.Done, error) {
	if err := table.CheckID("id", req.ID); err != nil {
		return api.Done{}, err
	}
	out, _, err := onLeader(ctx, s.cluster, methodRemove, removeRequest{req, callerOf(ctx)}, s.admin.removeAsLeader)
	if err != nil && req.ID == s.nodeID && s.roster.isRemoved() {
		return api.Done{}, nil // a removed node does not know the current leader
	}
	if errs.Has(err, errs.NoLeader) && s.roster.refresh().Members[req.ID].State.IsLeaving() {
		return out, errs.New(errs.OutcomeUnknown, "node %s will be removed once the cluster has a quorum again", req.ID)
	}
	return out, err
}

// removeAsLeader marks a member as leaving and waits until it is removed. To remove itself, the leader
// transfers leadership and returns NoLeader, so that onLeader retries on its successor.
func (a *memberAdmin) removeAsLeader(ctx context.Context, req removeRequest) (api.Done, error) {
	out := api.Done{LeaderID: a.nodeID}
	if err := a.cluster.checkLeader(); err != nil {
		return out, err
	}

	snap := a.roster.refresh()
	m, ok := snap.Members[req.ID]
	if !ok && snap.RemovedID(req.ID) {
		return out, nil // already removed; a retry succeeds like the first attempt
	}
	if !ok {
		return out, errs.New(errs.NotFound, "node %q not found; the cluster's nodes are %s", req.ID, strings.Join(snap.Order, ", "))
	}

	if err := a.checkRemoval(m, req.Force); err != nil {
		return out, err
	}
	if req.ID == a.nodeID {
		if err := a.attached.Raft.TransferLeadership(ctx, ""); err != nil {
			return out, err
		}
		return out, errs.New(errs.NoLeader, "node %s transferred leadership so that the next leader can remove it", a.nodeID)
	}

	if err := a.cluster.proposeAs(ctx, req.By, table.SetState(m.ID, m.Incarnation, table.Leaving)); err != nil {
		return out, err
	}
	a.wakeReconciler()

	// Wait for the reconciler, which removes the member from Raft and then from the member table.
	for {
		if current, ok := a.roster.refresh().Members[m.ID]; !ok || current.Incarnation != m.Incarnation {
			return out, nil
		}
		if !sleep.On(ctx, a.clock, a.cfg.RedialMin) {
			return out, errs.New(errs.OutcomeUnknown, "node %s is still being removed; check the cluster status", m.ID)
		}
	}
}

// leaveGrace is how long a node that has stopped serving lets its requests finish, before it hands over.
const leaveGrace = 500 * time.Millisecond

func (s *Service) handleLeave(ctx context.Context, _ api.Done) (api.Done, error) {
	if s.deps.OnRemoved != nil {
		s.deps.OnRemoved()
		sleep.On(ctx, s.clock, leaveGrace)
	}
	if s.deps.HandOver != nil {
		return api.Done{}, s.deps.HandOver(ctx)
	}
	return api.Done{}, nil
}

// checkRemoval returns an error unless the remaining voters can commit the removal of m and later
// entries. force skips the quorum check, but the last voter is never removed.
func (a *memberAdmin) checkRemoval(m table.Member, force bool) error {
	remaining := 0
	alive := 0
	var dead, behind []string
	for _, srv := range a.attached.Raft.Servers() {
		if !srv.Voter || srv.ID == m.ID || a.roster.current().Members[srv.ID].State.IsLeaving() {
			continue
		}
		remaining++
		if !a.health.alive(srv.ID) {
			dead = append(dead, srv.ID)
			continue
		}
		alive++
		if a.isStillBehind(srv.ID) {
			behind = append(behind, srv.ID)
		}
	}

	if remaining == 0 && m.State != table.Joining {
		return errs.New(errs.Conflict, "node %s is the last voter and cannot be removed", m.ID)
	}

	needed := remaining/2 + 1
	if alive < needed && !force {
		return errs.New(errs.Conflict,
			"removing node %s would leave %d voters, of which %d are alive (down: %s), but a quorum needs %d; bring them back first, or use force",
			m.ID, remaining, alive, strings.Join(dead, ", "), needed)
	}
	if current := alive - len(behind); current < needed && !force {
		return errs.New(errs.Conflict,
			"removing node %s would leave %d voters, of which %d are current (behind: %s), but writes need %d; let them catch up first, or use force",
			m.ID, remaining, current, strings.Join(behind, ", "), needed)
	}
	return nil
}

// isStillBehind asks a node again if it was behind, since it may have caught up after its latest report.
func (a *memberAdmin) isStillBehind(id string) bool {
	if a.health.isBehind(id) {
		a.pinger.pingOnce(id)
	}
	return a.health.isBehind(id)
}

// Transfer transfers leadership to the voter req.To or, if that is empty, to the most up-to-date voter.
// It returns when the new leader is known.
func (s *Service) Transfer(ctx context.Context, req api.TransferRequest) (api.Done, error) {
	out, maybeApplied, err := onLeader(ctx, s.cluster, methodTransfer, req, s.admin.transferAsLeader)
	if leader, _ := s.attached.Replica.Leader(); maybeApplied && err != nil && req.To != "" && leader == req.To {
		return api.Done{LeaderID: leader}, nil
	}
	return out, err
}

func (a *memberAdmin) transferAsLeader(ctx context.Context, req api.TransferRequest) (api.Done, error) {
	out := api.Done{LeaderID: a.nodeID}
	if err := a.cluster.checkLeader(); err != nil {
		return out, err
	}
	if req.To == a.nodeID {
		return out, nil
	}

	voters := a.roster.voters()
	switch {
	case len(voters) < 2:
		return out, errs.New(errs.Conflict, "cannot transfer leadership: node %s is the only voter", a.nodeID)
	case req.To != "" && !slices.Contains(voters, req.To):
		return out, errs.Invalid("to", req.To, "a voter: "+strings.Join(voters, ", "))
	case req.To != "" && !a.health.alive(req.To):
		return out, errs.New(errs.Conflict, "cannot transfer leadership to node %s: it is not responding", req.To)
	case req.To != "":
		a.pinger.pingOnce(req.To) // its clock may have just been set
	}
	if a.clocks.isFar(req.To) {
		return out, errs.New(errs.Conflict, "cannot transfer leadership to node %s: its clock is %s off the cluster's time, and the limit is %s; correct it first",
			req.To, a.clocks.offset(req.To).Abs().Round(time.Second), clustertime.Far)
	}
	if err := a.attached.Raft.TransferLeadership(ctx, req.To); err != nil {
		return out, err
	}

	for {
		if leader, _ := a.attached.Replica.Leader(); leader != "" && leader != a.nodeID {
			out.LeaderID = leader
			return out, nil
		}
		if !sleep.On(ctx, a.clock, a.cfg.RedialMin) {
			return out, errs.New(errs.OutcomeUnknown, "leadership was transferred, but no new leader is known yet")
		}
	}
}

// Promote makes a read replica or a joining node a voter. It checks the lag of a joining node only if req.CaughtUp is set.
func (s *Service) Promote(ctx context.Context, req api.PromoteRequest) (api.Done, error) {
	if err := table.CheckID("id", req.ID); err != nil {
		return api.Done{}, err
	}
	out, _, err := onLeader(ctx, s.cluster, methodPromote, promoteRequest{req, callerOf(ctx)}, s.admin.promoteAsLeader)
	return out, err
}

func (a *memberAdmin) promoteAsLeader(ctx context.Context, req promoteRequest) (api.Done, error) {
	out := api.Done{LeaderID: a.nodeID}
	if err := a.cluster.checkLeader(); err != nil {
		return out, err
	}

	m, ok := a.roster.refresh().Members[req.ID]
	switch {
	case !ok:
		return out, errs.New(errs.NotFound, "node %q not found in the cluster", req.ID)
	case m.State == table.Voter:
		return out, nil
	case m.State.IsLeaving():
		return out, errs.New(errs.Conflict, "node %s is being removed", req.ID)
	}

	if !slices.ContainsFunc(a.attached.Raft.Servers(), func(srv Server) bool { return srv.ID == req.ID }) {
		return out, errs.New(errs.Conflict, "node %s is not receiving the Raft log yet; try again shortly", req.ID)
	}
	if req.CaughtUp || m.State == table.Replica {
		if err := a.checkCaughtUp(ctx, req.ID); err != nil {
			return out, err
		}
	}

	if err := a.promoteToVoter(ctx, req.ID); err != nil {
		return out, err
	}
	return out, a.cluster.proposeAs(ctx, req.By, table.SetState(m.ID, m.Incarnation, table.Voter))
}

// promoteToVoter makes a node a voter. It first flushes the member table to the state file: after a
// crash, Raft knows its voters from the log at once, but their addresses would be replayed only after an
// election, which needs them. A full disk does not block the promotion, because another voter may be the
// remedy.
func (a *memberAdmin) promoteToVoter(ctx context.Context, id string) error {
	if err := a.attached.Store.Flush(ctx); err != nil && !errs.Has(err, errs.StorageFull) {
		return err
	}
	return a.attached.Raft.Promote(ctx, id)
}

// checkCaughtUp returns an error if a non-voter lags by more than catch_up_entries. The local index is
// read before the ping, so that concurrent writes do not count as lag.
func (a *memberAdmin) checkCaughtUp(ctx context.Context, id string) error {
	advice := "it becomes a voter automatically once it has caught up"
	if a.roster.isReplica(id) {
		advice = "try again once it has caught up"
	}

	applied, _ := a.attached.Store.Applied()
	report, err := a.pinger.ping(ctx, id)
	if err != nil {
		return errs.New(errs.FailedPrecond, "the lag of node %s is unknown (%v); %s", id, err, advice).Wrap(err)
	}
	if maxLag := uint64(a.cfg.CatchUpEntries); report.AppliedIndex == 0 || applied > report.AppliedIndex+maxLag {
		return errs.New(errs.FailedPrecond,
			"node %s has applied %d of %d log entries, and the maximum lag is %d (cluster.catch_up_entries); %s",
			id, report.AppliedIndex, applied, maxLag, advice)
	}
	return nil
}

// wakeReconciler makes the leader reconcile the membership at once.
func (a *memberAdmin) wakeReconciler() { a.reconcileSignal.Notify() }
