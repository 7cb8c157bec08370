package system

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// Pages of the portal where something can be done.
const (
	linkCluster = "/portal/cluster"
	linkLog     = "/portal/cluster/%s/log"
)

// Marks from which on something needs attention.
const (
	diskMark   = 512 << 20 // free bytes
	filesMark  = 0.8       // of the file descriptors
	syncMark   = 0.1       // seconds of a sync, for a minute
	behindMark = 5000      // log entries
	clockMark  = time.Second
)

// ownRules judge a node by what it knows of itself. The subject is the node.
var ownRules = []func(s *Service, ctx context.Context) *api.Notice{
	judgeReadiness, judgeDisk, judgeFiles, judgeSync,
}

func judgeReadiness(s *Service, ctx context.Context) *api.Notice {
	if s.Graph.Ready(ctx) == nil {
		return nil
	}

	var why []string
	for _, part := range s.Graph.Snapshot() {
		code, message, _ := strings.Cut(part.Error, ": ")
		// That there is no leader is the cluster's matter, and maintenance has a notice of its own.
		if part.Error != "" && code != string(errs.NoLeader) && code != string(errs.ShuttingDown) {
			why = append(why, part.Name+": "+message)
		}
	}
	if len(why) == 0 {
		return nil
	}
	return &api.Notice{
		Code: "not_ready", Severity: api.Bad, Text: "The node is not fully ready. " + upperFirst(strings.Join(why, "; ")),
		Remedy: "Follow the advice in the message, and check the node's log for details", Link: fmt.Sprintf(linkLog, s.NodeID),
	}
}

func judgeDisk(s *Service, _ context.Context) *api.Notice {
	free, reserve, err := s.Disk()
	if err != nil || free >= max(diskMark, 2*reserve) {
		return nil
	}
	n := &api.Notice{
		Code: "disk_nearly_full", Severity: api.Warn, Text: "The disk of the data directory has " + sizeText(free) + " left",
		Remedy: "Free space on that disk, or enlarge it", Link: linkCluster,
	}
	if free < reserve {
		n.Code, n.Severity = "disk_full", api.Bad
		n.Text += "; below " + sizeText(reserve) + " the node rejects writes"
	}
	return n
}

func judgeFiles(s *Service, _ context.Context) *api.Notice {
	open, limit := s.Past.latest("files", 1), s.Past.latest("files_limit", 1)
	if len(open) == 0 || len(limit) == 0 || open[0] < filesMark*limit[0] {
		return nil
	}
	return &api.Notice{
		Code: "files_nearly_used", Severity: api.Warn, Text: fmt.Sprintf("%.0f of %.0f file descriptors are in use; at the limit, the node cannot accept connections", open[0], limit[0]),
		Remedy: "Raise the limit (ulimit -n, or LimitNOFILE in the systemd unit) and restart the node, or close connections", Link: linkCluster,
	}
}

func judgeSync(s *Service, _ context.Context) *api.Notice {
	const minute = int(time.Minute / historyStep)
	times := s.Past.latest("sync_p99", minute)
	if len(times) < minute || slices.Min(times) < syncMark {
		return nil
	}
	return &api.Notice{
		Code: "disk_slow", Severity: api.Warn, Text: fmt.Sprintf("Disk syncs take %.0f ms or more, which delays every write", 1000*slices.Min(times)),
		Remedy: "Put the data directory on a dedicated disk, preferably a local SSD", Link: linkCluster,
	}
}

// clusterRules judge the members.
var clusterRules = []func(c *api.Cluster) []api.Notice{judgeQuorum, judgeMembers, judgeVersions, judgeClocks}

func judgeQuorum(c *api.Cluster) []api.Notice {
	q := c.Quorum
	n := api.Notice{Subject: wholeCluster, Severity: api.Bad, Link: linkCluster}
	switch {
	case q.State == api.QuorumLost:
		n.Code, n.Text = "no_majority", fmt.Sprintf("Quorum is lost: %d of %d voters are reachable and %d are needed. Writes are rejected", q.Alive, q.Voters, q.Needed)
		n.Remedy = "Restart the missing nodes with their data directories"
	case c.LeaderID == "":
		n.Code, n.Text = "no_leader", "The cluster has no leader, so writes are waiting"
		n.Remedy = "An election takes a few seconds. If it takes longer, check the network between the nodes"
	case q.Voters == 2:
		n.Code, n.Severity, n.Text = "no_spare", api.Warn, "The cluster has two voters. One failure stops writes"
		n.Remedy = "Add a third node"
	default:
		return nil
	}
	return []api.Notice{n}
}

func judgeMembers(c *api.Cluster) (all []api.Notice) {
	for _, m := range c.Nodes {
		n := api.Notice{Subject: m.ID, Link: linkCluster}
		switch {
		case !m.Alive:
			n.Code, n.Severity, n.Text = "member_down", api.Warn, upperFirst(strings.TrimPrefix(m.Reason, "node "+m.ID+" "))
			if c.Quorum.MayFail == 0 {
				n.Severity = api.Bad
			}
			if m.LastSeen != nil {
				n.Since = m.LastSeen.UTC().Truncate(time.Second)
			}
			n.Remedy = "Restart the node with its data directory"
			if c.Quorum.State != api.QuorumLost { // else nothing can be removed any more
				n.Remedy += ". If it is lost for good, remove it before another node fails"
			}
		case m.Lag > behindMark:
			n.Code, n.Severity, n.Text = "member_behind", api.Warn, fmt.Sprintf("The node is %d log entries behind the others", m.Lag)
			n.Remedy = "It catches up automatically. If the lag grows, check its disk and network"
		}
		if n.Code != "" {
			all = append(all, n)
		}

		if m.State == api.HashDiverged {
			all = append(all, api.Notice{
				Code: "state_differs", Severity: api.Bad, Subject: m.ID, Text: "The node's data differs from the leader's, so its responses cannot be trusted",
				Remedy: "Stop the node, remove it, and join it again with an empty data directory", Link: linkCluster,
			})
		}
	}
	return all
}

func judgeVersions(c *api.Cluster) []api.Notice {
	var runs []string
	versions := map[string]bool{}
	for _, m := range c.Nodes {
		if m.Software != "" {
			runs = append(runs, m.ID+" "+m.Software)
			versions[m.Software] = true
		}
	}
	if len(versions) < 2 {
		return nil
	}
	return []api.Notice{{
		Code: "versions_differ", Severity: api.Warn, Subject: wholeCluster, Text: "The nodes run different versions: " + strings.Join(runs, ", "),
		Remedy: "Finish the upgrade: restart the older nodes with the new version, one at a time", Link: linkCluster,
	}}
}

// judgeClocks compares each clock with the one in the middle.
func judgeClocks(c *api.Cluster) (all []api.Notice) {
	var ahead []time.Duration
	for _, m := range c.Nodes {
		if m.Alive {
			ahead = append(ahead, time.Duration(m.ClockAhead))
		}
	}
	if len(ahead) < 2 {
		return nil
	}
	slices.Sort(ahead)
	middle := ahead[len(ahead)/2]

	for _, m := range c.Nodes {
		off := time.Duration(m.ClockAhead) - middle
		if !m.Alive || off.Abs() < clockMark {
			continue
		}
		word := "ahead of"
		if off < 0 {
			word = "behind"
		}
		all = append(all, api.Notice{
			Code: "clock_off", Severity: api.Warn, Subject: m.ID, Text: fmt.Sprintf("The node's clock is %s %s the others", off.Abs().Round(100*time.Millisecond), word),
			Remedy: "Synchronise it with NTP (chrony, systemd-timesyncd): IDs and timestamps depend on it", Link: linkCluster,
		})
	}
	return all
}

// sizeText is a number of bytes for people.
func sizeText(bytes int64) string {
	size, unit := float64(bytes), 0
	for size >= 1024 && unit < 4 {
		size /= 1024
		unit++
	}
	return fmt.Sprintf("%.3g %s", size, [...]string{"bytes", "KiB", "MiB", "GiB", "TiB"}[unit])
}

func upperFirst(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
