package sdk_test

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/process"
)

// strandWatches cuts the node with the runners' watches off from its leader, while they still reach it.
func (s *stage) strandWatches() {
	n := s.Follower()
	position := slices.Index(s.Nodes, n)
	fromPeers, restore := s.proxyClusterPort(n)
	defer restore()

	// Released SDKs do not move their watches, so they must avoid the node.
	isReleased := func(r *runner) bool { return strings.HasPrefix(r.name, "released-") }
	for _, r := range s.runners {
		for i, link := range r.links {
			if (i == position) == isReleased(r) {
				link.Cut()
			}
		}
	}
	s.check("on-one-node")

	for _, r := range s.runners {
		if !isReleased(r) {
			r.eachLink((*faultproxy.Link).Heal)
		}
	}
	fromPeers.Cut()

	other := s.ConnectTo(s.OtherThan(n).Native)
	for _, r := range s.runners {
		item := client.ConfAddress{Area: "default", Group: r.name, Key: "value"}
		_, err := other.Conf().Publish(s.T.Context(), client.ConfPublish{Address: item, Bytes: []byte("moved")})
		require.NoError(s.T, err)
	}
	for _, r := range s.runners {
		r.await("config", "moved")
		r.eachLink((*faultproxy.Link).Heal)
	}
}

// proxyClusterPort restarts a node so that the other nodes reach it through a link.
func (s *stage) proxyClusterPort(n *process.Nekoq) (link *faultproxy.Link, restore func()) {
	free, err := process.FreePorts(1)
	require.NoError(s.T, err)
	link = faultproxy.New(func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", free[0]) })

	n.Kill()
	listener, err := net.Listen("tcp", n.Cluster)
	require.NoError(s.T, err)
	go link.Serve(listener)
	s.Restart(n, "--set", "cluster.listen="+free[0], "--set", "cluster.advertise="+n.Cluster)

	return link, func() {
		n.Kill()
		require.NoError(s.T, listener.Close())
		link.Close()
		s.Restart(n)
	}
}
