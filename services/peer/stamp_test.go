package peer

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

// restart starts the node again, with the same data directory and address.
func (n *fakeNode) restart(peers []string) *fakeNode {
	n.g.t.Helper()
	ln, err := loopback.For(n.g.t).Listen(n.addr)
	require.NoError(n.g.t, err)
	cfg := testConfig()
	cfg.Peers = peers
	return n.g.start(setup{id: n.id, dir: n.dir, ln: ln, cfg: cfg})
}

// waitStamped waits until the other nodes know the data directory's stamp.
func (n *fakeNode) waitStamped(of *fakeNode) {
	n.g.t.Helper()
	eventually(n.g.t, func() string {
		if n.svc.roster.refresh().Members[of.id].Stamp != of.svc.identity.Get().Stamps.Current {
			return "the table lacks the stamp of " + of.id
		}
		return ""
	})
}

// A node whose data directory was restored from an older copy fails with a remedy, and stays rejected
// across restarts.
func TestStaleDataDirIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, peers := g.three()
		n3 := nodes[2]
		nodes[0].waitStamped(n3)
		n3.stop()
		old := t.TempDir()
		require.NoError(t, os.CopyFS(old, os.DirFS(n3.dir)))

		n3 = n3.restart(peers)
		nodes[0].waitStamped(n3)
		n3.stop()
		n3.dir = old
		for range 3 {
			n3 = n3.restart(peers)
			err := n3.failure(t)
			require.Equal(t, errs.IdentityRefused, errs.CodeOf(err))
			require.ErrorContains(t, err, "the data directory of node n3 is an older copy")
			require.ErrorContains(t, err, "nekoq cluster remove n3")
			require.NoError(t, nodes[0].svc.Ready(t.Context()), "the others go on")
			n3.stop()
		}
	})
}

// A crash between writing a stamp to the data directory and to the member table never makes a valid
// directory look stale.
func TestUnreplicatedStampIsAccepted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, peers := g.three()
		n3 := nodes[2]
		for range 3 {
			nodes[0].waitStamped(n3)
			n3.stop()
			require.NoError(t, n3.svc.identity.RenewStamps())
			n3 = n3.restart(peers)
			n3.waitMembers(3)
		}
		nodes[0].waitStamped(n3)
		select {
		case err := <-n3.svc.Failed():
			t.Fatal(err)
		default:
		}
	})
}

// A running node renews its stamp periodically, so that a copy of a live data directory becomes stale too.
func TestStampIsRenewedWhileTheNodeRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, _ := g.three()
		for _, n := range nodes {
			nodes[0].waitStamped(n)
		}
		s := nodes[1].svc
		before := s.identity.Get().Stamps
		s.tasks.spawn(func() { s.stampLoop(s.clock.Now().Add(-renewStampAfter + time.Millisecond)) })
		eventually(t, func() string {
			if s.identity.Get().Stamps.Previous != before.Current {
				return "the stamp is the old one"
			}
			return ""
		})
		nodes[0].waitStamped(nodes[1])
	})
}
