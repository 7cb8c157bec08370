package portaltest

import (
	"os"
	"testing"
	"time"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/test/nodes"
)

// Node is a member of a cluster, with its portal.
type Node struct {
	*Server
	ID   string
	node *nodes.Node
}

// StartCluster runs n1, n2 and n3 on free ports, and returns when they serve. change adjusts their settings.
func StartCluster(t testing.TB, change ...func(*configs.Config)) (members []*Node) {
	t.Helper()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		raft := &n.Config.Cluster.Raft // a stall must not start an election
		raft.HeartbeatTimeout, raft.ElectionTimeout, raft.LeaderLease = 4*time.Second, 4*time.Second, 4*time.Second
		n.Config.Portal.Files = os.Getenv("PORTAL_FILES")
		for _, f := range change {
			f(&n.Config)
		}
	}})

	for _, n := range c.Nodes {
		members = append(members, newNode(t, n))
	}
	return members
}

// StartNode runs a single node. Unlike Start it opens a client port, which agents need.
func StartNode(t testing.TB, change func(*configs.Config)) *Node {
	t.Helper()
	return newNode(t, nodes.Local(t, func(c *configs.Config) { c.Node.DataDir, c.Portal.Files = "", os.Getenv("PORTAL_FILES") }, change))
}

func newNode(t testing.TB, n *nodes.Node) *Node {
	return &Node{Server: At(t, n.URL("")), ID: n.ID(), node: n}
}

// Client returns a Go client of the node, which authenticates with the token unless that is empty.
func (n *Node) Client(token string) *client.Client {
	n.t.Helper()
	return nodes.Connect(n.t, client.Config{Endpoints: []string{n.node.App.NativeAddr().String()}, Token: token})
}

// Stop shuts the node down gracefully. It is idempotent.
func (n *Node) Stop() { n.node.Stop() }
