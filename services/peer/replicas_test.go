package peer

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// slowConfig lets minutes of virtual time pass quickly.
func slowConfig() Config {
	cfg := testConfig()
	cfg.PingInterval, cfg.DeadAfter, cfg.RedialMax = time.Second, 5*time.Second, time.Second
	return cfg
}

func (g *group) soleVoter(version uint32) *fakeNode {
	ln, cfg := listener(g.t), slowConfig()
	cfg.Peers = []string{"n1=" + ln.Addr().String()}
	n := g.start(setup{id: "n1", ln: ln, cfg: cfg, version: version})
	n.waitMembers(1)
	return n
}

func (g *group) startReplica(id string, member *fakeNode) *fakeNode {
	cfg := slowConfig()
	cfg.Join, cfg.Replica = []string{member.addr}, true
	return g.start(setup{id: id, ln: listener(g.t), cfg: cfg})
}

func (n *fakeNode) startAgain(cfg Config, version uint32) (*fakeNode, error) {
	n.stop()
	ln, err := loopback.For(n.g.t).Listen(n.addr)
	require.NoError(n.g.t, err)
	return n.g.try(setup{id: n.id, dir: n.dir, ln: ln, cfg: cfg, version: version})
}

func (n *fakeNode) awaitFailure() error {
	wait.For(n.g.t, "node "+n.id+" fails", func() bool { return len(n.svc.Failed()) > 0 })
	return <-n.svc.Failed()
}

func TestReplicaVotesOnlyAfterPromotion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g, ctx := newGroup(t), t.Context()
		n1 := g.soleVoter(0)
		r := g.startReplica("r1", n1)
		require.True(t, r.svc.IsReplica("r1"))
		r.waitMembers(2)
		time.Sleep(10 * time.Second)
		require.Empty(t, notYet(find(t, n1.status(t), "r1"), api.RoleReplica))

		_, err := r.svc.Transfer(ctx, api.TransferRequest{To: "r1"})
		require.ErrorContains(t, err, "the only voter")
		_, err = r.svc.Remove(ctx, api.RemoveRequest{ID: "n1", Force: true})
		require.ErrorContains(t, err, "the last voter")

		r.stop()
		require.Equal(t, api.Quorum{Voters: 1, Needed: 1, Alive: 1, State: api.QuorumHealthy}, n1.status(t).Quorum)
		_, err = n1.svc.Promote(ctx, api.PromoteRequest{ID: "r1"})
		require.Equal(t, errs.FailedPrecond, errs.CodeOf(err))

		withSetting := *r.svc.cfg
		r, err = r.startAgain(slowConfig(), 0)
		require.NoError(t, err)
		require.True(t, r.svc.IsReplica("r1"), "the role outlives the setting")
		eventually(t, func() string { return notYet(find(t, n1.status(t), "r1"), api.RoleReplica) })
		_, err = n1.svc.Promote(ctx, api.PromoteRequest{ID: "r1"})
		require.NoError(t, err)
		wait.For(t, "the node learns of its promotion", func() bool { return !r.svc.IsReplica("r1") })
		require.Equal(t, []string{"n1", "r1"}, n1.svc.roster.voters())

		r, err = r.startAgain(withSetting, 0)
		require.NoError(t, err)
		require.False(t, r.svc.IsReplica("r1"))
		_, err = n1.startAgain(withSetting, 0)
		require.ErrorContains(t, err, "entered its cluster as a voter")
	})
}

func TestInitialNodeCannotBeAReplica(t *testing.T) {
	cfg := DefaultConfig()
	cfg.Peers, cfg.Replica = []string{"n1=127.0.0.1:9311"}, true
	require.Contains(t, fmt.Sprint(cfg.ValidateFor("n1")), "false on the initial nodes")
}

func TestReplicaWithAnOldBinaryStops(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		n1 := g.soleVoter(0)
		g.heldAtStart = true // it never sees the cluster's version
		r := g.startReplica("r1", n1)
		wait.For(t, "the replica has joined", r.svc.formation.formed.Load)

		r, err := r.startAgain(slowConfig(), SupportedVersion-1)
		require.NoError(t, err)
		require.ErrorContains(t, r.awaitFailure(), "upgrade the node")
	})
}

func TestRotationGoesOnWithoutAnAbsentReplica(t *testing.T) {
	for _, change := range []string{changeKey, changeCA} {
		t.Run(change, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				g := newGroup(t)
				n1 := g.soleVoter(0)
				r := g.startReplica("r1", n1)
				r.waitMembers(2)
				waitsFor := func() string { return n1.svc.security.status(n1.svc.roster.refresh()).WaitsFor }
				_, err := n1.svc.ChangeSecurity(t.Context(), api.SecurityRequest{Change: changeSecure})
				require.NoError(t, err)
				wait.For(t, "the cluster is secure", func() bool { return r.svc.trust.Trust().Phase == table.Secure })

				r.stop()
				_, err = n1.svc.ChangeSecurity(t.Context(), api.SecurityRequest{Change: change})
				require.NoError(t, err)
				time.Sleep(replicaGrace)
				require.Contains(t, waitsFor(), "r1")
				time.Sleep(30 * time.Second)
				require.Empty(t, waitsFor())

				g.heldAtStart = change == changeCA // the fake log needs no connection
				r, err = r.startAgain(slowConfig(), 0)
				require.NoError(t, err)
				if change == changeCA {
					require.ErrorContains(t, r.awaitFailure(), "nekoq cluster invite --replica r1")
					return
				}
				wait.For(t, "the replica has the new key", func() bool { return r.svc.trust.HasKeys(n1.svc.trust.Trust()) })
			})
		})
	}
}

func TestReplicasDoNotOutvoteAHash(t *testing.T) {
	for voterHash, verdicts := range map[string][]string{"a": {api.HashEqual, api.HashDiverged}, "": {"", ""}} {
		rep := api.HashReport{LeaderID: "n1", Nodes: []api.NodeHash{{ID: "n1", Chain: voterHash}, {ID: "r1", Chain: "b"}, {ID: "r2", Chain: "b"}}}
		markDiverged(&rep, []string{"n1"}, func(n api.NodeHash) string { return n.Chain })
		require.Equal(t, verdicts, []string{rep.Nodes[0].Verdict, rep.Nodes[1].Verdict})
	}
}

func TestLaggingReplicaIsNotReady(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		r := g.startReplica("r1", g.soleVoter(0))
		r.waitMembers(2)
		r.hold(true)
		wait.For(t, "the replica is behind", r.svc.IsBehind)
		require.ErrorContains(t, r.svc.Ready(t.Context()), "catching up")
		r.hold(false)
		r.waitMembers(2)
	})
}
