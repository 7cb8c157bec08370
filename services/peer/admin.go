package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/replica"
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
	monitor  *leaderMonitor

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

// caller identifies the origin of a request, as log entries record it.
type caller struct {
	Actor   string `json:"actor"`
	From    string `json:"from,omitempty"`
	Request string `json:"request,omitempty"`
}

func callerOf(ctx context.Context) caller {
	var cmd command.Command
	auth.FromContext(ctx).Sign(&cmd)
	return caller{cmd.Actor, cmd.From, cmd.Request}
}

// proposeAs proposes cmd on behalf of the caller c.
func (cc *clusterClient) proposeAs(ctx context.Context, c caller, cmd command.Command) error {
	cmd.Actor, cmd.From, cmd.Request = c.Actor, c.From, c.Request
	_, err := cc.attached.Replica.Propose(replica.Essential(ctx), cmd)
	return err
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
	remaining, alive := 0, 0
	var dead []string
	for _, srv := range a.attached.Raft.Servers() {
		if !srv.Voter || srv.ID == m.ID || a.roster.current().Members[srv.ID].State.IsLeaving() {
			continue
		}
		remaining++
		if a.health.alive(srv.ID) {
			alive++
		} else {
			dead = append(dead, srv.ID)
		}
	}

	if remaining == 0 && m.State != table.Joining {
		return errs.New(errs.Conflict, "node %s is the last voter and cannot be removed", m.ID)
	}
	if needed := remaining/2 + 1; alive < needed && !force {
		return errs.New(errs.Conflict,
			"removing node %s would leave %d voters, of which %d are alive (down: %s), but a quorum needs %d; bring them back first, or use force",
			m.ID, remaining, alive, strings.Join(dead, ", "), needed)
	}
	return nil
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

// voters returns the IDs of the voters in the Raft configuration.
func (r *roster) voters() (ids []string) {
	for _, srv := range r.attached.Raft.Servers() {
		if srv.Voter {
			ids = append(ids, srv.ID)
		}
	}
	return ids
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
	case req.To == "" && slices.ContainsFunc(voters, a.clocks.isFar): // Raft would choose without regard to clocks
		req.To, _ = a.monitor.successor(0)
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

// Status returns the status of the cluster as this node sees it. It pings every member, and works without a quorum.
func (s *Service) Status(ctx context.Context) (api.Cluster, error) {
	if s.attached.Store == nil {
		return api.Cluster{}, errs.New(errs.Unavailable, "the node is starting")
	}
	snap := s.roster.refresh()
	reports := s.pinger.collectReports(ctx, snap)

	out := api.Cluster{ClusterID: snap.ClusterID, SeenFrom: s.nodeID, Version: snap.ClusterVersion}
	out.LeaderID, out.Term = s.attached.Replica.Leader()
	out.PendingVersion = s.upgrader.pendingVersion(snap)
	out.Hashes = s.hashes.reports.last()
	if r, ok := reports[out.LeaderID]; ok && r.Hashes != nil && (out.Hashes == nil || r.Hashes.At.After(out.Hashes.At)) {
		out.Hashes = r.Hashes
	}

	var maxApplied uint64
	for _, r := range reports {
		maxApplied = max(maxApplied, r.AppliedIndex)
	}

	for _, m := range s.roster.list(snap) {
		n := s.nodeStatus(m, reports[m.ID], out)
		if n.AppliedIndex < maxApplied {
			n.Lag = maxApplied - n.AppliedIndex
		}
		out.Nodes = append(out.Nodes, n)
		if m.State == table.Voter || m.State == table.Leaving {
			out.Quorum.Voters++
			if n.Alive {
				out.Quorum.Alive++
			}
		}
	}
	out.Quorum.Judge()
	return out, nil
}

// Members returns the members from the local state, without contacting other nodes. The result is at
// least as recent as any view that was taken before the call.
func (s *Service) Members() []api.Member {
	snap := s.roster.refresh()
	members := s.roster.list(snap)
	out := make([]api.Member, len(members))
	for i, m := range members {
		out[i] = api.Member{ID: m.ID, Address: m.Address, Role: m.State.String(), Joined: m.Joined, Replaces: snap.RemovedID(m.ID)}
	}
	return out
}

// list returns the members, or the nodes of cluster.peers until the member table is initialized.
func (r *roster) list(snap *table.Snapshot) []table.Member {
	var out []table.Member
	for _, id := range snap.Order {
		out = append(out, snap.Members[id])
	}
	if snap.ClusterID == "" {
		for _, p := range r.peers {
			out = append(out, table.Member{ID: p.ID, Address: p.Address, State: table.Voter})
		}
	}
	return out
}

// collectReports pings all members in parallel and returns their reports by node ID. The timeout is
// short, so that a dead node does not delay the status.
func (p *pinger) collectReports(ctx context.Context, snap *table.Snapshot) map[string]api.Report {
	type result struct {
		id string
		r  api.Report
		ok bool
	}

	ctx, cancel := context.WithTimeout(ctx, min(p.cfg.CallTimeout, p.cfg.DialTimeout))
	defer cancel()
	members := p.roster.list(snap)
	results := make(chan result, len(members))
	for _, m := range members {
		if m.ID == p.nodeID {
			results <- result{m.ID, p.ownReport(), true}
			continue
		}
		if !p.tasks.spawn(func() {
			r, err := p.ping(ctx, m.ID)
			results <- result{m.ID, r, err == nil}
		}) {
			results <- result{id: m.ID}
		}
	}

	out := map[string]api.Report{}
	for range members {
		if res := <-results; res.ok {
			out[res.id] = res.r
		}
	}
	return out
}

// nodeStatus returns the status of member m. r is its report, which is zero if it did not respond.
func (s *Service) nodeStatus(m table.Member, r api.Report, c api.Cluster) api.Node {
	n := api.Node{
		ID: m.ID, Address: m.Address, HTTPAddress: m.HTTP, NativeAddress: m.Native, Role: m.State.String(),
		Leader: m.ID == c.LeaderID, Version: m.Version, Software: m.Software, State: api.HashUnknown,
	}

	if !m.Incarnation.IsZero() {
		n.Incarnation = m.Incarnation.String()
	}
	if c.Hashes != nil {
		for _, h := range c.Hashes.Nodes {
			if h.ID == m.ID {
				n.State = h.Verdict
			}
		}
	}

	n.Alive = r.ID != ""
	if at, ok := s.links.lastSeen(m.ID); ok {
		n.LastSeen = new(s.time.Now().Add(at.Sub(s.clock.Now())))
	}

	if n.Alive {
		n.Ready, n.Reason, n.AppliedIndex, n.Disk = r.Ready, r.Reason, r.AppliedIndex, r.Disk
		n.ClockAhead = operation.Duration(s.clocks.offset(m.ID).Round(100 * time.Millisecond))
		if n.Reason == "" && n.Disk != nil && n.Disk.Full {
			n.Reason = n.Disk.Reason
		}
		n.Reason = cmp.Or(n.Reason, s.promotionDelayReason(n))
	} else {
		n.Reason = s.health.unreachableReason(m, n)
		if last := s.health.get(m.ID).report; last != nil {
			n.AppliedIndex = last.AppliedIndex
		}
	}
	return n
}

// promotionDelayReason explains why a ready node of a new cluster is not a voter yet (see mayPromote). It
// returns "" for other nodes.
func (s *Service) promotionDelayReason(n api.Node) string {
	if initialVoters := s.roster.current().Trust.First; initialVoters > 0 && n.Ready && n.Role == table.Joining.String() {
		return fmt.Sprintf("becomes a voter together with the next node while the cluster grows to its first %d, because two voters are less available than one",
			initialVoters)
	}
	return ""
}

// unreachableReason explains why a node does not respond.
func (h *health) unreachableReason(m table.Member, n api.Node) string {
	if v := h.get(m.ID).rejection; v != nil {
		return v.Message
	}
	if n.LastSeen == nil {
		return fmt.Sprintf("node %s has not been seen since this node started", m.ID)
	}
	return fmt.Sprintf("node %s is not responding", m.ID)
}
