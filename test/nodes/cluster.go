package nodes

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"testing"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

// Options configures NewCluster. The zero value selects three nodes without TLS or authentication.
type Options struct {
	Nodes int
	// Secure creates the cluster like `nekoq cluster init` and `nekoq cluster join`.
	Secure bool
	// Setup changes the Config and Deps of each node before its first start.
	Setup func(n *Node)
}

// Cluster is a cluster of whole nodes, named n1, n2 and so on.
type Cluster struct {
	Nodes []*Node
	// TLS trusts the CA of a secure cluster, and Token authenticates its superuser.
	TLS   *tls.Config
	Token string

	t       testing.TB
	options Options
	created int
}

// NewCluster starts a cluster, and waits until all its nodes are ready voters.
func NewCluster(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t, options: o}
	size := cmp.Or(o.Nodes, 3)
	if o.Secure {
		c.initSecure()
		for range size - 1 {
			c.Add()
		}
		return c
	}

	var peers []string
	for range size {
		n := c.newNode()
		c.Nodes, peers = append(c.Nodes, n), append(peers, n.ID()+"="+n.Config.Cluster.Peer.Listen)
	}
	for _, n := range c.Nodes {
		n.Config.Cluster.Peer.Peers = peers
		n.Start()
	}
	c.WaitReady()
	return c
}

func (c *Cluster) newNode() *Node {
	c.created++
	cfg := Config(c.t)
	cfg.Mode, cfg.Insecure, cfg.Node.ID = configs.ModeCluster, !c.options.Secure, fmt.Sprintf("n%d", c.created)
	cfg.Cluster.Peer.Listen = loopback.Addr(c.t)
	cfg.Cluster.Peer.Advertise = cfg.Cluster.Peer.Listen

	n := New(c.t, cfg, server.Deps{})
	if c.options.Setup != nil {
		c.options.Setup(n)
	}
	return n
}

// Running returns the nodes that are up, except the given ones.
func (c *Cluster) Running(except ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n.App == nil || slices.Contains(except, n) })
}

// WaitReady waits until all running nodes are ready.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	for _, n := range c.Running() {
		n.WaitReady()
	}
}

// Leader waits for a node that a majority follows, other than the given ones.
func (c *Cluster) Leader(except ...*Node) (leader *Node) {
	c.t.Helper()
	replicas := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Replica })
	wait.For(c.t, "a leader", func() bool {
		followers := map[string]int{}
		for _, n := range c.Running(replicas...) {
			id, _ := n.App.Replica().Leader()
			followers[id]++
		}
		for _, leader = range c.Running(except...) {
			if id, _ := leader.App.Replica().Leader(); id == leader.ID() && followers[id] > (len(c.Nodes)-len(replicas))/2 {
				return true
			}
		}
		return false
	})
	return leader
}

// Followers waits for a leader, and returns the other running nodes.
func (c *Cluster) Followers() []*Node {
	c.t.Helper()
	return c.Running(c.Leader())
}

// ClientConfig returns the settings of a superuser's client for the given nodes, or for all nodes if none is given.
func (c *Cluster) ClientConfig(only ...*Node) client.Config {
	cfg := client.Config{TLS: c.TLS, Token: c.Token, NoDiscovery: len(only) > 0}
	if len(only) == 0 {
		only = c.Nodes
	}
	for _, n := range only {
		cfg.Endpoints = append(cfg.Endpoints, n.Config.Native.Listen)
	}
	return cfg
}

// Client connects with ClientConfig.
func (c *Cluster) Client(only ...*Node) *client.Client {
	c.t.Helper()
	return Connect(c.t, c.ClientConfig(only...))
}
