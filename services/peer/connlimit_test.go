package peer

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/testkit/virtual"
)

func TestRaftStreamsCountTowardTheLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g, cfg := newGroup(t), testConfig()
		cfg.MaxConnections = 24
		listeners := []net.Listener{listener(t), listener(t), listener(t)}
		for i, ln := range listeners {
			cfg.Peers = append(cfg.Peers, fmt.Sprintf("n%d=%s", i, ln.Addr()))
		}
		var nodes []*fakeNode
		for i, ln := range listeners {
			nodes = append(nodes, g.start(setup{id: fmt.Sprint("n", i), ln: ln, cfg: cfg}))
		}
		for _, n := range nodes {
			n.waitMembers(3)
		}

		open := func(from *fakeNode) (works func() bool) {
			out, err := from.svc.DialRaft(t.Context(), "n0")
			require.NoError(t, err)
			in, err := nodes[0].svc.RaftListener().Accept()
			require.NoError(t, err)
			return func() bool {
				_, _ = out.Write([]byte{1})
				_, err := io.ReadFull(in, make([]byte, 1))
				return err == nil
			}
		}

		before, leaked := open(nodes[1]), open(nodes[2])
		for range cfg.MaxConnections {
			open(nodes[2])
		}
		require.False(t, leaked(), "the oldest stream of the node with the most")
		require.True(t, before(), "an older stream of another node")
		require.True(t, open(nodes[1])())
		require.True(t, open(nodes[2])())
	})
}

func TestMembersKeepTheirReserveOfConnections(t *testing.T) {
	var set connSet
	accept := func(node string) (evicted string) {
		set.add(&raftConn{}, connInfo{Hello: handshake.Hello{NodeID: node}, kind: handshake.Raft, arrival: uint64(len(set.all) + 1)})
		_, evicted = set.evict(8, map[string]table.Member{"a": {}, "b": {}})
		return evicted
	}

	for range reservedConns {
		require.Empty(t, accept("a"))
		require.Empty(t, accept("b"))
	}
	require.Equal(t, "unknown", accept("unknown"))
	require.Equal(t, "a", accept("a"))
	require.Len(t, set.all, 2*reservedConns)
}
