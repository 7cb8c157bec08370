package nodes

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access/credentials"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

// initSecure creates the CA and the superuser, and starts the first node.
func (c *Cluster) initSecure() {
	c.t.Helper()
	n := c.newNode()
	dir, addr := n.Config.Node.DataDir, n.Config.Cluster.Peer.Listen
	token, tokenID, hash := credentials.NewToken()
	founder := trust.Founder{DataDir: dir, NodeID: n.ID(), Address: addr, RootToken: tokenID, RootHash: hash, Now: time.Now()}
	_, _, err := founder.Found()
	require.NoError(c.t, err)

	ca, err := os.ReadFile(filepath.Join(dir, trust.Folder, trust.AuthorityFile))
	require.NoError(c.t, err)
	c.Token, c.TLS = token, &tls.Config{RootCAs: x509.NewCertPool()}
	require.True(c.t, c.TLS.RootCAs.AppendCertsFromPEM(ca))

	n.Config.Cluster.Peer.Peers = []string{n.ID() + "=" + addr}
	c.startAs(n, api.RoleVoter)
}

// Add joins a new node to the cluster, and waits until it is a ready voter.
func (c *Cluster) Add() *Node {
	c.t.Helper()
	return c.add(api.RoleVoter)
}

// AddReplica joins a read replica to the cluster, and waits until it is ready.
func (c *Cluster) AddReplica() *Node {
	c.t.Helper()
	return c.add(api.RoleReplica)
}

func (c *Cluster) add(role string) *Node {
	c.t.Helper()
	n := c.newNode()
	for _, member := range c.Running() {
		n.Config.Cluster.Peer.Join = append(n.Config.Cluster.Peer.Join, member.Config.Cluster.Peer.Listen)
	}
	if c.options.Secure {
		c.enrol(n, role)
	} else {
		n.Config.Cluster.Peer.Replica = role == api.RoleReplica
	}
	c.startAs(n, role)
	return n
}

// enrol invites a node, and stores its keys in its data directory.
func (c *Cluster) enrol(n *Node, role string) {
	c.t.Helper()
	admin := c.Client()
	defer admin.Close()
	invitation, err := client.Call(wait.Context(c.t), admin, &api.Invite, &api.InviteRequest{ID: n.ID(), Replica: role == api.RoleReplica})
	require.NoError(c.t, err)

	joiner := trust.Joiner{DataDir: n.Config.Node.DataDir, Software: server.Version(), Now: time.Now, Dial: loopback.For(c.t).Dial}
	joiner.Token, err = pki.ParseJoinToken(invitation.Token)
	require.NoError(c.t, err)
	joiner.Host, joiner.Port, err = net.SplitHostPort(n.Config.Cluster.Peer.Listen)
	require.NoError(c.t, err)

	grant, _, err := joiner.Join(wait.Context(c.t))
	require.NoError(c.t, err)
	require.NoError(c.t, joiner.Keep(grant))
}

func (c *Cluster) startAs(n *Node, role string) {
	c.t.Helper()
	n.Replica = role == api.RoleReplica
	c.Nodes = append(c.Nodes, n)
	n.Start().WaitReady()

	admin := c.Client(n)
	defer admin.Close()
	wait.NoError(c.t, "node "+n.ID()+" is a "+role, func() error {
		cluster, err := client.Call(c.t.Context(), admin, &api.GetCluster, &operation.Empty{})
		if err == nil && !slices.ContainsFunc(cluster.Nodes, func(m api.Node) bool { return m.ID == n.ID() && m.Role == role }) {
			return fmt.Errorf("the members are %+v", cluster.Nodes)
		}
		return err
	})
}

// Remove removes a node from the cluster, and stops it.
func (c *Cluster) Remove(n *Node) {
	c.t.Helper()
	admin := c.Client(c.Running(n)...)
	defer admin.Close()
	_, err := client.Call(wait.Context(c.t), admin, &api.RemoveMember, &api.RemoveRequest{ID: n.ID()})
	require.NoError(c.t, err)

	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(m *Node) bool { return m == n })
	if a := n.App; a != nil {
		n.App = nil
		_ = stop(a) // it may report its removal as a failure
	}
}
