package peer

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/testkit/virtual"
)

// emptyRaft is a Raft node at its first start.
type emptyRaft struct{ Raft }

func (emptyRaft) HasState() bool           { return false }
func (emptyRaft) Bootstrap([]Server) error { return nil }
func (emptyRaft) Start() error             { return nil }

func startFormation(t *testing.T, f *fixture) *formation {
	id, err := identity.Open(t.TempDir(), f.nodeID)
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(f.tasks.ctx)
	form := &formation{
		env:      f.env,
		attached: &Attached{Raft: emptyRaft{}},
		identity: id,
		tasks:    f.tasks,
		roster:   f.roster,
		clocks:   f.clocks,
		pinger:   f.pinger,
		fail:     func(err error) { t.Error(err) },
		ctx:      ctx,
		cancel:   cancel,
		done:     make(chan struct{}),
	}
	form.start()
	return form
}

func TestFormationBootstrapsWithAMajorityAfterTheWait(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.hear("n2", api.Report{})
		form := startFormation(t, f)
		time.Sleep(f.cfg.BootstrapWait - time.Millisecond)
		require.Contains(t, form.waitingFor(), "waiting for n3")
		require.False(t, form.bootstrapped.Load())

		<-form.done
		require.True(t, form.bootstrapped.Load())
		require.True(t, form.formed.Load())
	})
}

func TestFormationDoesNotBootstrapAnExistingCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.hear("n2", api.Report{ClusterID: "c1"})
		form := startFormation(t, f)

		<-form.done
		require.False(t, form.bootstrapped.Load())
		require.True(t, form.formed.Load())
	})
}

func TestIsolatedFormationWaitsUntilItIsDrained(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		form := startFormation(t, f)
		time.Sleep(10 * f.cfg.BootstrapWait)
		require.Contains(t, form.waitingFor(), "have 1 of 3 nodes")

		require.NoError(t, form.drain(t.Context()))
		require.False(t, form.formed.Load())
	})
}
