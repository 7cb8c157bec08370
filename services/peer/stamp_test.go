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

// restart starts the node again, in its folder and at its address.
func (n *fakeNode) restart(peers []string) *fakeNode {
	n.g.t.Helper()
	ln, err := loopback.For(n.g.t).Listen(n.addr)
	require.NoError(n.g.t, err)
	cfg := testConfig()
	cfg.Peers = peers
	return n.g.start(setup{id: n.id, dir: n.dir, ln: ln, cfg: cfg})
}

// waitStamped waits until the others know the stamp that the folder has.
func (n *fakeNode) waitStamped(of *fakeNode) {
	n.g.t.Helper()
	eventually(n.g.t, func() string {
		if n.svc.refresh().Members[of.id].Stamp != of.svc.id.Get().Stamps.Present {
			return "the table lacks the stamp of " + of.id
		}
		return ""
	})
}

// A node whose folder was put back from an older copy ends with the way out, and stays
// refused however often it is started.
func TestOlderFolderIsRefused(t *testing.T) {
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

// A crash between the two places of a stamp never makes a good folder look old.
func TestStampThatTheTableLacks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, peers := g.three()
		n3 := nodes[2]
		for range 3 {
			nodes[0].waitStamped(n3)
			n3.stop()
			require.NoError(t, n3.svc.id.RenewStamps())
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

// A running node renews its stamp from time to time, so that a copy of the folder in use
// grows old too.
func TestStampIsRenewedWhileTheNodeRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, _ := g.three()
		for _, n := range nodes {
			nodes[0].waitStamped(n)
		}
		s := nodes[1].svc
		before := s.id.Get().Stamps
		s.goes(func() { s.keepStamp(s.clock.Now().Add(-renewStampAfter + time.Millisecond)) })
		eventually(t, func() string {
			if s.id.Get().Stamps.Before != before.Present {
				return "the stamp is the old one"
			}
			return ""
		})
		nodes[0].waitStamped(nodes[1])
	})
}
