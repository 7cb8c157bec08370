package peer

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
)

// Ready returns nil if this node is a working member, and the reason otherwise.
func (s *Service) Ready(context.Context) error {
	if r := s.notReadyReason(); r != "" {
		return errs.New(errs.Unavailable, "%s", r)
	}
	return nil
}

// notReadyReason returns why this node is not ready, or "" if it is.
func (s *Service) notReadyReason() string {
	if p := s.roster.removedReason.Load(); p != nil {
		return *p
	}
	if r := s.hashes.reports.divergenceReason(s.nodeID); r != "" {
		return r
	}
	if s.isStopping() {
		return "this node is stopping, and finishes its work first"
	}
	if !s.formation.formed.Load() {
		return s.formation.waitingFor()
	}
	if leader, _ := s.attached.Replica.Leader(); leader == "" {
		if r := s.health.rejectionMessage(); r != "" {
			return r
		}
	} else if !s.clocks.knowsTime() {
		return "this node's clock has not been compared with the other voters' yet"
	} else if s.IsBehind() {
		return s.behindReason()
	}
	if err := s.attached.Store.CheckFloor(); err != nil {
		return errs.From(err).Message
	}
	return ""
}

func (s *Service) isStopping() bool { return s.attached.IsStopping != nil && s.attached.IsStopping() }

// IsDiskFull reports whether a node would reject writes as the leader, as of its latest ping.
func (s *Service) IsDiskFull(node string) bool {
	if node == s.nodeID {
		d := s.monitor.diskStatus()
		return d != nil && d.Full
	}
	r := s.health.get(node).report
	return r != nil && r.Disk != nil && r.Disk.Full
}

// report returns this node's status, as sent in ping responses.
func (s *Service) report() api.Report {
	h := s.hello("")
	r := api.Report{
		ID: h.NodeID, Incarnation: h.Incarnation.String(), ClusterID: h.ClusterID, Address: h.Address,
		HTTPAddress: h.HTTP, NativeAddress: h.Native, Version: h.Version, Software: h.Software,
		Reason: s.notReadyReason(), Hashes: s.hashes.reports.last(), Disk: s.monitor.diskStatus(),
		Now: clustertime.Machine(s.time).Now(), ClusterTime: s.time.Now(), KnowsTime: s.clocks.knowsTime(), ManualUpgrade: !s.cfg.AutoUpgrade,
	}
	r.Ready = r.Reason == ""
	r.Lag = lagForReport(s.attached.lag()) // first, so that it holds for the index
	r.AppliedIndex, _ = s.attached.Store.Applied()
	r.LeaderID, r.Term = s.attached.Replica.Leader()
	r.Silence = s.health.silences()
	r.Syncs = s.monitor.syncStatus()
	r.InMaintenance = s.attached.InMaintenance != nil && s.attached.InMaintenance()
	r.Stopping = s.isStopping()
	if s.trust.Founded() || len(s.roster.current().Trust.Authorities) > 0 {
		r.Trust = s.trust.Standing(s.plainConnections())
	}
	return r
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

	var voters []api.Node
	for _, m := range s.roster.list(snap) {
		n := s.nodeStatus(m, reports[m.ID], out)
		if n.AppliedIndex < maxApplied {
			n.Lag = maxApplied - n.AppliedIndex
		}
		out.Nodes = append(out.Nodes, n)
		if m.State == table.Voter || m.State == table.Leaving {
			voters = append(voters, n)
		}
	}
	out.Quorum = quorumOf(voters, reports)
	return out, nil
}

// quorumOf judges the quorum. A voter that is behind can vote, but it is no spare: if writes needed it, they
// would wait until it has caught up. Nor is one that is about to exit.
func quorumOf(voters []api.Node, reports map[string]api.Report) api.Quorum {
	q := api.Quorum{Voters: len(voters)}
	noSpares := 0
	for _, n := range voters {
		if n.Alive {
			q.Alive++
		}
		if n.Behind || reports[n.ID].Stopping {
			noSpares++
		}
	}
	q.Judge()

	q.MayFail = max(q.MayFail-noSpares, 0)
	if noSpares > 0 && q.State == api.QuorumHealthy {
		q.State = api.QuorumDegraded
	}
	return q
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

// Others returns the IDs of the nodes that this node monitors: the other members or, until the cluster is
// formed, the configured and discovered nodes.
func (s *Service) Others() []string {
	return s.roster.others()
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
		n.Ready = r.Ready && r.LeaderID != "" // as in /readyz
		n.Reason = r.Reason
		n.AppliedIndex = r.AppliedIndex
		n.Disk = r.Disk
		if r.Lag != nil {
			n.LagAge = operation.Duration(time.Duration(r.Lag.Age).Round(time.Millisecond))
			n.Behind = r.Lag.Behind
		}
		n.ClockAhead = operation.Duration(s.clocks.offset(m.ID).Round(100 * time.Millisecond))
		if n.Reason == "" && n.Disk != nil && n.Disk.Full {
			n.Reason = n.Disk.Reason
		}
		if n.Reason == "" && r.LeaderID == "" {
			n.Reason = "this node has no leader"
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
