package fence

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/clock"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

var oldKey = seal.Key{1}

// oldSite is the directory with the backups of a replaced cluster.
type oldSite struct {
	t    *testing.T
	dir  string
	repo *backuprepo.Repo
}

func newOldSite(t *testing.T) *oldSite {
	o := &oldSite{t: t, dir: filepath.Join(t.TempDir(), "store")}
	store, err := objectstore.Open(o.url(), nil)
	require.NoError(t, err)
	o.repo = &backuprepo.Repo{Store: store, Cluster: "old", Keys: seal.NewKeyring(oldKey)}
	o.put("old/log/segment")
	return o
}

func (o *oldSite) url() string { return "file://" + o.dir }

func (o *oldSite) put(name string) {
	require.NoError(o.t, o.repo.Store.Put(o.t.Context(), name, strings.NewReader("noise"), 5))
}

func (o *oldSite) marker() string {
	standby, err := o.repo.PromotedStandby(o.t.Context())
	require.NoError(o.t, err)
	return standby
}

func (o *oldSite) promotion(standby string) state.Restoration {
	return state.Restoration{Held: true, Replaces: state.Predecessor{Cluster: "old", Standby: standby, URL: o.url(), Key: oldKey.ID()}}
}

// newSite is a leader that has rotated its key since the restores that made its state.
type newSite struct {
	replica.Replica
	*Keeper
	machine *state.Machine
	elect   func(context.Context, uint64)

	follows, retired atomic.Bool
}

func (n *newSite) IsLeader() bool { return !n.follows.Load() }

func (n *newSite) OnLeader(_ string, fn func(context.Context, uint64)) { n.elect = fn }

func (n *newSite) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return n.machine.View(), replica.Lag{}, nil
}

func startNewSite(t *testing.T, url string, restores ...state.Restoration) *newSite {
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: state.NewRegistry(), Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { _ = machine.Close() })
	for _, r := range restores {
		r.Taken = time.Now()
		r.Now = time.Now()
		_, err := machine.FinishRestore(r, 0)
		require.NoError(t, err)
	}

	n := &newSite{machine: machine}
	n.Keeper = New(Deps{
		Replica:   n,
		Keys:      seal.NewKeyring(oldKey, seal.NewKey()),
		URL:       url,
		IsRetired: func(string) bool { return n.retired.Load() },
		Clock:     clock.System(),
		Logger:    slog.New(slog.DiscardHandler),
	})

	var running sync.WaitGroup
	running.Go(func() { n.Run(t.Context()) })
	t.Cleanup(running.Wait)
	pass(checkInterval)
	return n
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestTheMarkerIsKeptWhileTheOldClusterHasObjects(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newOldSite(t)
		n := startNewSite(t, "", old.promotion("standby"))
		require.Equal(t, "standby", old.marker())

		require.NoError(t, old.repo.UnmarkPromoted(t.Context()))
		pass(checkInterval)
		require.Equal(t, "standby", old.marker())

		old.put("old/promoted")
		pass(checkInterval)
		require.Equal(t, "standby", old.marker())

		require.NoError(t, os.RemoveAll(filepath.Join(old.dir, "old")))
		pass(3 * checkInterval)
		require.NoDirExists(t, filepath.Join(old.dir, "old"))
		require.Empty(t, n.Problems())

		old.put("old/log/segment") // the old site has returned
		pass(checkInterval)
		require.Equal(t, "standby", old.marker())
	})
}

func TestAStoreThatIsAwayNeedsAttentionUntilItReturns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newOldSite(t)
		require.NoError(t, os.Rename(old.dir, old.dir+".away"))
		n := startNewSite(t, "file://"+t.TempDir(), old.promotion("standby"))
		require.ErrorContains(t, n.Problems()[0].Err, "not mounted")
		require.NoDirExists(t, old.dir)

		for _, reason := range []*atomic.Bool{&n.retired, &n.follows} {
			reason.Store(true)
			pass(checkInterval)
			require.Empty(t, n.Problems())
			reason.Store(false)
			pass(2 * checkInterval)
			require.Len(t, n.Problems(), 1)
		}

		require.NoError(t, os.Rename(old.dir+".away", old.dir))
		pass(checkInterval)
		require.Equal(t, "standby", old.marker())
		require.Empty(t, n.Problems())
	})
}

func TestANewLeaderWritesTheMarkerAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newOldSite(t)
		n := startNewSite(t, "", old.promotion("standby"))
		require.NoError(t, old.repo.UnmarkPromoted(t.Context()))

		n.elect(t.Context(), 2)
		synctest.Wait()
		require.Equal(t, "standby", old.marker())
	})
}

func TestTheOwnURLMayReachTheOldStore(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newOldSite(t)
		promotion := old.promotion("standby")
		promotion.Replaces.URL += ".former-mount"
		n := startNewSite(t, old.url(), promotion)

		require.Equal(t, "standby", old.marker())
		require.Empty(t, n.Problems())
	})
}

func TestACopyFencesOnlyOnceItIsActive(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newOldSite(t)
		startNewSite(t, old.url(), state.Restoration{})
		startNewSite(t, old.url(), old.promotion("standby"), state.Restoration{Held: true})
		require.Empty(t, old.marker())

		startNewSite(t, old.url(), old.promotion("standby"), state.Restoration{})
		require.Equal(t, "standby", old.marker())
	})
}

func TestEarlierPredecessorsAreFencedToo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		first, second := newOldSite(t), newOldSite(t)
		second.repo.Cluster = "second"
		second.put("second/log/segment")
		last := second.promotion("b")
		last.Replaces.Cluster = "second"
		startNewSite(t, "", first.promotion("a"), last)

		require.Equal(t, "a", first.marker())
		require.Equal(t, "b", second.marker())
	})
}

func TestTwoPromotedStandbysLearnOfEachOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newOldSite(t)
		a := startNewSite(t, "", old.promotion("a"))
		pass(time.Second)
		b := startNewSite(t, "", old.promotion("b"))

		for range 10 {
			pass(takeOverInterval / 2)
			require.Equal(t, []Problem{{Cluster: "old", Rival: true}}, a.Problems())
			require.Equal(t, []Problem{{Cluster: "old", Rival: true}}, b.Problems())
		}

		a.follows.Store(true)
		pass(takeOverInterval + rivalTimeout + checkInterval)
		require.Empty(t, b.Problems())
		require.Equal(t, "b", old.marker())
	})
}
