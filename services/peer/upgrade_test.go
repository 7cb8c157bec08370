package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func manualConfig() Config {
	cfg := slowConfig()
	cfg.AutoUpgrade = false
	return cfg
}

// restartAs restarts a node with a binary that supports version, and lets the others notice.
func (n *fakeNode) restartAs(cfg Config, version uint32) *fakeNode {
	next, err := n.startAgain(cfg, version)
	require.NoError(n.g.t, err)
	time.Sleep(10 * time.Second)
	return next
}

func TestNewClusterNeedsNoFinalize(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ln, cfg := listener(t), manualConfig()
		cfg.Peers = []string{"n1=" + ln.Addr().String()}
		n := newGroup(t).start(setup{id: "n1", ln: ln, cfg: cfg})
		n.waitMembers(1)
		require.Equal(t, SupportedVersion, n.status(t).Version)
		require.Zero(t, n.status(t).PendingVersion)
	})
}

func TestOneNodeHoldsTheUpgradeUntilFinalize(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const old = SupportedVersion - 1
		g, cfg := newGroup(t), slowConfig()
		n1 := g.soleVoter(old)
		cfg.Join = []string{n1.addr}
		n2 := g.start(setup{id: "n2", ln: listener(t), cfg: cfg, version: old})
		time.Sleep(10 * time.Second)
		n3 := g.start(setup{id: "n3", ln: listener(t), cfg: cfg})
		time.Sleep(10 * time.Second)
		n1.restartAs(slowConfig(), SupportedVersion)

		_, err := n3.svc.Finalize(t.Context())
		require.ErrorContains(t, err, "node n2 supports cluster version")

		n2 = n2.restartAs(manualConfig(), SupportedVersion)
		require.Equal(t, SupportedVersion, n3.status(t).PendingVersion)

		// A leader that has never heard the setting of n2 must wait for it too.
		n2.stop()
		n3 = n3.restartAs(slowConfig(), SupportedVersion)
		_, err = n3.svc.Transfer(t.Context(), api.TransferRequest{To: "n3"})
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		_, err = n3.svc.Finalize(t.Context())
		require.ErrorContains(t, err, "node n2, which is not responding")

		n2 = n2.restartAs(manualConfig(), SupportedVersion)
		done, err := n2.svc.Finalize(t.Context())
		require.NoError(t, err)
		require.Equal(t, api.Finalized{Previous: old, Version: SupportedVersion}, done)
		require.Equal(t, SupportedVersion, n3.status(t).Version)
		require.Zero(t, n3.status(t).PendingVersion)
	})
}

// Read replicas exist only in the newest version, so no state can rise past one. This checks the decision alone.
func TestUpgradeStopsWaitingForAnAbsentReplica(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const next = SupportedVersion + 1
		g := newGroup(t)
		n1 := g.soleVoter(0)
		r := g.startReplica("r1", n1)
		time.Sleep(10 * time.Second)
		n1 = n1.restartAs(manualConfig(), next)

		r.stop()
		time.Sleep(replicaGrace - time.Minute)
		_, err := n1.svc.Finalize(t.Context())
		require.ErrorContains(t, err, "node r1, which is not responding")
		require.Zero(t, n1.status(t).PendingVersion)

		time.Sleep(2 * time.Minute)
		require.Equal(t, next, n1.status(t).PendingVersion)
	})
}

func TestUpgraderAsksEveryNodeFirst(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		u := &upgrader{env: f.env, roster: f.roster, cluster: f.cluster, health: f.health, pinger: f.pinger, supported: SupportedVersion}
		members := f.roster.list(f.roster.current())

		f.hear("n2", api.Report{Version: SupportedVersion})
		require.ErrorContains(t, u.raiseVersion(t.Context(), members), "node n3, which is not responding")

		f.hear("n3", api.Report{Version: SupportedVersion - 1})
		require.ErrorContains(t, u.raiseVersion(t.Context(), members), "upgrade it first")

		f.hear("n3", api.Report{Version: SupportedVersion, ManualUpgrade: true})
		require.NoError(t, u.raiseVersion(t.Context(), members))
		require.Equal(t, SupportedVersion, u.pendingVersion(f.roster.refresh()))

		f.hear("n3", api.Report{Version: SupportedVersion})
		require.NoError(t, u.raiseVersion(t.Context(), members))
		require.Equal(t, SupportedVersion, f.roster.refresh().ClusterVersion)
	})
}
