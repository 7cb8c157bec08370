package nodes

import (
	"time"

	"nekoq/services/testkit/memnet"
	"nekoq/services/testkit/virtual"
)

// Network returns the virtual network, for faults of single links. On the real clock it fails the test.
func (c *Cluster) Network() *memnet.Network {
	c.t.Helper()
	network := virtual.Network(c.t)
	if network == nil {
		c.t.Fatal("network faults need virtual time: run the test in virtual.Test")
	}
	return network
}

// Isolate drops the packets between a node and the other nodes. Clients still reach it.
func (c *Cluster) Isolate(n *Node) { c.eachRoute(n, c.Network().Drop) }

// Cut resets and refuses the connections between a node and the other nodes.
func (c *Cluster) Cut(n *Node) { c.eachRoute(n, c.Network().Cut) }

// Slow delays the packets between a node and the other nodes by d in each direction.
func (c *Cluster) Slow(n *Node, d time.Duration) {
	c.eachRoute(n, func(from, to string) { c.Network().Delay(from, to, d) })
}

// Heal removes all faults of the network.
func (c *Cluster) Heal() { c.Network().Heal() }

func (c *Cluster) eachRoute(n *Node, apply func(from, to string)) {
	for _, other := range c.Nodes {
		if other != n {
			apply(n.ID(), other.ID())
			apply(other.ID(), n.ID())
		}
	}
}
