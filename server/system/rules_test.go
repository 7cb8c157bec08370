package system

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// Each cluster problem yields a notice with a remedy, and a healthy cluster yields none.
func TestClusterRules(t *testing.T) {
	evaluate := func(change func(c *api.Cluster)) (codes []string) {
		c := api.Cluster{LeaderID: "n1", Nodes: []api.Node{
			{ID: "n1", Role: "voter", Alive: true, Software: "v1"}, {ID: "n2", Role: "voter", Alive: true, Software: "v1"}, {ID: "n3", Role: "voter", Alive: true, Software: "v1"},
		}}
		if change != nil {
			change(&c)
		}
		for _, n := range c.Nodes {
			c.Quorum.Voters++
			if n.Alive {
				c.Quorum.Alive++
			}
		}
		c.Quorum.Judge()
		for _, rule := range clusterRules {
			for _, n := range rule(&c) {
				require.NotEmpty(t, n.Subject, n.Code)
				require.Regexp(t, `^[A-Z]`, n.Text, n.Code)
				if n.Subject != clusterSubject {
					require.Equal(t, 1, strings.Count(n.Text, n.Subject), n.Text)
				}
				require.NotEmpty(t, n.Remedy, n.Code)
				codes = append(codes, n.Code+" "+n.Subject+" "+string(n.Severity))
			}
		}
		return codes
	}
	down := func(n *api.Node) { n.Alive, n.Reason = false, "node "+n.ID+" does not answer" }

	require.Empty(t, evaluate(nil))
	require.Equal(t, []string{"member_down n3 bad"}, evaluate(func(c *api.Cluster) { down(&c.Nodes[2]) }))
	require.Equal(t, []string{"no_majority cluster bad", "member_down n2 bad", "member_down n3 bad"}, evaluate(func(c *api.Cluster) {
		c.LeaderID = ""
		down(&c.Nodes[1])
		down(&c.Nodes[2])
	}))
	// Removing a node requires a quorum, so the remedy does not suggest it.
	lost := api.Cluster{Quorum: api.Quorum{State: api.QuorumLost}, Nodes: []api.Node{{ID: "n1", Reason: "node n1 does not answer"}}}
	require.NotContains(t, checkMembers(&lost)[0].Remedy, "remove")
	lost.Quorum.State = api.QuorumDegraded
	require.Contains(t, checkMembers(&lost)[0].Remedy, "remove")

	require.Equal(t, []string{"no_leader cluster bad"}, evaluate(func(c *api.Cluster) { c.LeaderID = "" }))
	require.Equal(t, []string{"no_spare cluster warn"}, evaluate(func(c *api.Cluster) { c.Nodes = c.Nodes[:2] }))
	require.Equal(t, []string{"member_behind n2 warn"}, evaluate(func(c *api.Cluster) { c.Nodes[1].Lag = 100_000 }))
	require.Equal(t, []string{"member_behind n2 warn"}, evaluate(func(c *api.Cluster) {
		c.Nodes[1].Behind = true
		c.Nodes[1].LagAge = operation.Duration(time.Minute)
	}))
	behind := api.Node{Role: api.RoleVoter, Alive: true, Behind: true, LagAge: operation.Duration(time.Minute)}
	require.Equal(t, "no_spare", checkQuorum(&api.Cluster{LeaderID: "n1", Quorum: api.Quorum{Voters: 3}, Nodes: []api.Node{behind}})[0].Code)
	require.Equal(t, []string{"state_differs n2 bad"}, evaluate(func(c *api.Cluster) { c.Nodes[1].State = api.HashDiverged }))
	require.Equal(t, []string{"versions_differ cluster warn"}, evaluate(func(c *api.Cluster) { c.Nodes[1].Software = "v2" }))
	require.Equal(t, []string{"clock_off n2 warn"}, evaluate(func(c *api.Cluster) { c.Nodes[1].ClockAhead = operation.Duration(time.Minute) }))
	// The skewed clock is that of the responding node.
	require.Equal(t, []string{"clock_off n1 warn"}, evaluate(func(c *api.Cluster) {
		c.Nodes[1].ClockAhead, c.Nodes[2].ClockAhead = operation.Duration(-time.Minute), operation.Duration(-time.Minute)
	}))

	// Of two nodes, the one that is off the cluster's time is reported.
	for _, offset := range []time.Duration{time.Minute, -time.Minute} {
		notices := checkClocks(&api.Cluster{Nodes: []api.Node{{ID: "n1", Alive: true}, {ID: "n2", Alive: true, ClockAhead: operation.Duration(offset)}}})
		require.Len(t, notices, 1)
		require.Equal(t, "n2", notices[0].Subject)
	}
}

// A notice keeps its start time while it is active, and gets a new start time if it recurs.
func TestNoticeTracker(t *testing.T) {
	var w noticeTracker
	start := time.Unix(1_700_000_000, 0).UTC()
	notices := func() []api.Notice { return []api.Notice{{Code: "a", Subject: "n1"}} }
	require.Equal(t, start, w.fillSince(notices(), start)[0].Since)
	require.Equal(t, start, w.fillSince(notices(), start.Add(time.Minute))[0].Since)
	w.fillSince(nil, start.Add(2*time.Minute))
	require.Equal(t, start.Add(time.Hour), w.fillSince(notices(), start.Add(time.Hour))[0].Since)
}
