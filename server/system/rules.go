package system

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/internal/share"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Portal pages that notices link to.
const (
	linkCluster = "/portal/cluster"
	linkNode    = linkCluster + "/" // followed by the ID
)

// Thresholds for notices.
const (
	maxFileUsage   = 0.8  // fraction of the file descriptor limit
	maxSyncSeconds = 0.1  // 99th percentile, sustained for a minute
	maxLagEntries  = 5000 // Raft log entries
	maxClockSkew   = time.Second
)

// nodeRules check the local node. Each returns a notice or nil, and localNotices makes the node its default subject.
var nodeRules = []func(s *Service, ctx context.Context) *api.Notice{
	checkReadiness, checkDiskSpace, checkFileDescriptors, checkSyncLatency, checkClockStep,
}

func checkReadiness(s *Service, ctx context.Context) *api.Notice {
	if s.Graph.Ready(ctx) == nil {
		return nil
	}

	var reasons []string
	for _, component := range s.Graph.Snapshot() {
		code, message, _ := strings.Cut(component.Error, ": ")
		// checkQuorum reports a missing leader, and maintenance has a notice of its own.
		if component.Error != "" && code != string(errs.NoLeader) && code != string(errs.ShuttingDown) {
			reasons = append(reasons, component.Name+": "+message)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return &api.Notice{
		Code: "not_ready", Severity: api.Bad, Text: "Node " + s.NodeID + " is not fully ready. " + upperFirst(strings.Join(reasons, "; ")),
		Remedy: "Follow the advice in the message, and check the node's log for details", Link: linkNode + s.NodeID + "/log",
	}
}

// checkFileDescriptors warns when the process nears its limit, or the listeners their part of it.
func checkFileDescriptors(s *Service, _ context.Context) *api.Notice {
	open, limit := s.Past.latest("files", 1), s.Past.latest("files_limit", 1)
	listeners := s.Inbound.Descriptors()

	var text string
	switch {
	case share.NearlyReached(listeners.Limit.Max, listeners.Used):
		text = fmt.Sprintf("Node %s uses %d of the %d file descriptors for connections", s.NodeID, listeners.Used, listeners.Limit.Max)
	case len(open) > 0 && len(limit) > 0 && open[0] >= maxFileUsage*limit[0]:
		text = fmt.Sprintf("Node %s uses %.0f of %.0f file descriptors", s.NodeID, open[0], limit[0])
	default:
		return nil
	}
	if holders := listeners.ListLargest(); holders != "" {
		text += ": " + holders
	}

	return &api.Notice{
		Code: "files_nearly_used", Severity: api.Warn, Link: linkNode + s.NodeID + "/clients",
		Text:   text + ". At the limit, it rejects or closes connections of the user who has the most",
		Remedy: "Block the user who leaks connections, or raise the limit (ulimit -n, or LimitNOFILE in the systemd unit) and restart the node",
	}
}

func checkSyncLatency(s *Service, _ context.Context) *api.Notice {
	const pointsPerMinute = int(time.Minute / historyStep)
	latencies := s.Past.latest("sync_p99", pointsPerMinute)
	if len(latencies) < pointsPerMinute || slices.Min(latencies) < maxSyncSeconds {
		return nil
	}

	n := &api.Notice{
		Code: "disk_slow", Severity: api.Warn, Link: linkNode + s.NodeID,
		Text:   fmt.Sprintf("Disk syncs on node %s take %.0f ms or more", s.NodeID, 1000*slices.Min(latencies)),
		Remedy: "Put the data directory on a dedicated disk, preferably a local SSD",
	}
	if s.Replica.IsLeader() {
		n.Text += ", which delays every write"
	} else {
		n.Text += ", which delays the requests of its clients"
	}
	if len(s.Cluster.Members()) > 1 {
		n.Remedy += ". Until then, if the other nodes are healthy, put this one into maintenance, which moves its clients and any leadership to them"
	}
	return n
}

// checkClockStep reports a step forward while retention waits, and a step back for as long.
func checkClockStep(s *Service, ctx context.Context) *api.Notice {
	step, _ := replica.Read(ctx, s.Replica, replica.Stale, func(v *state.View) state.ClockStep {
		step, _ := state.LastClockStep(v)
		return step
	})
	from, to := time.Unix(0, step.From).UTC(), time.Unix(0, step.To).UTC()
	n := &api.Notice{
		Code: "clock_stepped", Severity: api.Warn, Subject: clusterSubject, Since: to.Truncate(time.Second), Link: linkCluster,
		Text:   fmt.Sprintf("The clock has stepped from %s to %s", from.Format(time.RFC3339), to.Format(time.RFC3339)),
		Remedy: "If the time is right, do nothing. Otherwise correct the clock now, and timers resume automatically",
	}
	if step.Hold > 0 {
		n.Text += fmt.Sprintf(". Downtime looks the same. Nothing is deleted for its age for %.0f more minutes", max(step.Hold.Minutes(), 1))
	} else if !to.Before(from) || s.Clock.Now().Sub(to) > state.RetentionHold {
		return nil
	}
	return n
}

// clusterRules check the cluster's status.
var clusterRules = []func(c *api.Cluster) []api.Notice{checkQuorum, checkMembers, checkVersions, checkUpgrade, checkClocks, checkStreams}

func checkQuorum(c *api.Cluster) []api.Notice {
	q := c.Quorum
	n := api.Notice{Subject: clusterSubject, Severity: api.Bad, Link: linkCluster}
	switch {
	case q.State == api.QuorumLost:
		n.Code, n.Text = "no_majority", fmt.Sprintf("Quorum is lost: %d of %d voters are reachable and %d are needed. Writes are rejected",
			q.Alive, q.Voters, q.Needed)
		n.Remedy = "Restart the missing nodes with their data directories"
	case c.LeaderID == "":
		n.Code, n.Text = "no_leader", "The cluster has no leader, so writes are waiting"
		n.Remedy = "An election takes a few seconds. If it takes longer, check the network between the nodes"
	case q.Voters == 2:
		n.Code, n.Severity, n.Text = "no_spare", api.Warn, "The cluster has two voters. One failure stops writes"
		n.Remedy = "Add a third node, or promote a read replica"
	case q.MayFail == 0 && slices.ContainsFunc(c.Nodes, isVoterFarBehind):
		n.Code, n.Severity, n.Text = "no_spare", api.Warn, "The cluster has a voter that is behind. One more failure stalls writes"
		n.Remedy = "Stop no other voter until it has caught up"
	default:
		return nil
	}
	return []api.Notice{n}
}

// minNoticedLag gives a node that has just started time to catch up.
const minNoticedLag = 5 * time.Second

func isFarBehind(m api.Node) bool { return m.Behind && time.Duration(m.LagAge) > minNoticedLag }

func isVoterFarBehind(m api.Node) bool { return m.Role == api.RoleVoter && isFarBehind(m) }

func checkMembers(c *api.Cluster) (notices []api.Notice) {
	for _, m := range c.Nodes {
		n := api.Notice{Subject: m.ID, Link: linkNode + m.ID}
		switch {
		case !m.Alive:
			n.Code, n.Severity, n.Text = "member_down", api.Warn, describeDown(&m)
			if c.Quorum.MayFail == 0 && m.Role != api.RoleReplica {
				n.Severity = api.Bad
			}
			if m.LastSeen != nil {
				n.Since = m.LastSeen.UTC().Truncate(time.Second)
			}
			n.Remedy = "Restart the node with its data directory"
			if m.Role == api.RoleReplica {
				n.Remedy += ", or remove it. The quorum does not depend on a read replica"
			} else if c.Quorum.State != api.QuorumLost { // removing a node requires a quorum
				n.Remedy += ". If it is lost for good, remove it before another node fails"
			}
		case isFarBehind(m) && c.LeaderID != "":
			age := time.Duration(m.LagAge).Round(time.Second)
			n.Code, n.Severity, n.Text = "member_behind", api.Warn, fmt.Sprintf("Node %s is %s behind the leader", m.ID, age)
			n.Remedy = "It catches up automatically. If the lag grows, check its disk and network"
		case m.Lag > maxLagEntries:
			n.Code, n.Severity, n.Text = "member_behind", api.Warn, fmt.Sprintf("Node %s is %d log entries behind the others", m.ID, m.Lag)
			n.Remedy = "It catches up automatically. If the lag grows, check its disk and network"
		}
		if n.Code != "" {
			notices = append(notices, n)
		}

		if m.State == api.HashDiverged {
			notices = append(notices, api.Notice{
				Code: "state_differs", Severity: api.Bad, Subject: m.ID,
				Text:   "The data on node " + m.ID + " differs from the leader's, so its responses cannot be trusted",
				Remedy: "Stop the node, remove it, and join it again with an empty data directory", Link: linkNode + m.ID,
			})
		}
	}
	return notices
}

func describeDown(m *api.Node) string {
	if strings.HasPrefix(m.Reason, "node "+m.ID+" ") {
		return upperFirst(m.Reason)
	}
	return "Node " + m.ID + " is down: " + m.Reason
}

func checkVersions(c *api.Cluster) []api.Notice {
	var nodeVersions []string
	versions := map[string]bool{}
	for _, m := range c.Nodes {
		if m.Software != "" {
			nodeVersions = append(nodeVersions, m.ID+" "+m.Software)
			versions[m.Software] = true
		}
	}
	if len(versions) < 2 {
		return nil
	}
	return []api.Notice{{
		Code: "versions_differ", Severity: api.Warn, Subject: clusterSubject,
		Text:   "The nodes run different versions: " + strings.Join(nodeVersions, ", "),
		Remedy: "Finish the upgrade: restart the older nodes with the new version, one at a time", Link: linkCluster,
	}}
}

func checkUpgrade(c *api.Cluster) []api.Notice {
	if c.PendingVersion == 0 {
		return nil
	}
	return []api.Notice{{
		Code: "upgrade_pending", Severity: api.Warn, Subject: clusterSubject, Link: linkCluster,
		Text:   fmt.Sprintf("The upgrade from cluster version %d to %d is not finalized, so its new features are off", c.Version, c.PendingVersion),
		Remedy: "Finalize the upgrade, or return to the previous binary",
	}}
}

// checkClocks compares the clock of each live node with the median, which read replicas do not affect.
func checkClocks(c *api.Cluster) (notices []api.Notice) {
	var offsets []time.Duration
	for _, m := range c.Nodes {
		if m.Alive && m.Role != api.RoleReplica {
			offsets = append(offsets, time.Duration(m.ClockAhead))
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	slices.Sort(offsets)
	median := min(max(0, offsets[(len(offsets)-1)/2]), offsets[len(offsets)/2]) // of two, the one nearer to the cluster's time

	for _, m := range c.Nodes {
		skew := time.Duration(m.ClockAhead) - median
		if !m.Alive || skew.Abs() < maxClockSkew {
			continue
		}
		direction := "ahead of"
		if skew < 0 {
			direction = "behind"
		}
		notices = append(notices, api.Notice{
			Code: "clock_off", Severity: api.Warn, Subject: m.ID,
			Text:   fmt.Sprintf("The clock of node %s is %s %s the others", m.ID, skew.Abs().Round(100*time.Millisecond), direction),
			Remedy: "Synchronise it with NTP (chrony, systemd-timesyncd): IDs and timestamps depend on it", Link: linkNode + m.ID,
		})
	}
	return notices
}

func upperFirst(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
