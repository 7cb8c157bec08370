package naming

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/testkit/virtual"
)

// newTestSaver returns the saver of a node that has just started in dir.
func newTestSaver(dir string) *instanceSaver {
	return &instanceSaver{
		node:               "a",
		clustered:          true,
		tombstoneRetention: time.Hour,
		registry:           newTestRegistry("a"),
		dir:                dir,
		clock:              clock.System(),
		log:                slog.New(slog.DiscardHandler),
	}
}

func addWithHeartbeats(r *registry.Registry) {
	spec := &api.InstanceSpec{ID: "beating"}
	r.Register("client", []registry.Registration{{Area: rootArea, Service: "web", Spec: spec, Times: registry.Timeouts{Remove: 300}}})
}

// savedDir returns the directory of a node that has stopped with two instances, of which one needs heartbeats.
func savedDir(t *testing.T) string {
	x := newTestSaver(t.TempDir())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	time.AfterFunc(saveInterval/2, func() {
		addEphemeral(x.registry, "forever")
		addWithHeartbeats(x.registry)
		stop()
	})

	x.run(ctx, func() error { return nil }, false /* mergeDeferred */, time.Now())
	return x.dir
}

func TestARestartLoadsSavedInstancesAndAwaitsTheOthers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		x := newTestSaver(savedDir(t))
		deferredMerge, _ := x.load()
		require.Nil(t, deferredMerge)
		require.Equal(t, 1, x.registry.Counts().Instances)

		isRestored := x.loadUnsavedSum()
		require.False(t, isRestored())
		addWithHeartbeats(x.registry)
		require.True(t, isRestored())
	})
}

func TestAFileThatIsOlderThanTombstonesIsMergedOnlyOnDemand(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		x := newTestSaver(savedDir(t))
		time.Sleep(2 * x.tombstoneRetention)

		deferredMerge, _ := x.load()
		require.Zero(t, x.registry.Counts().Instances)
		deferredMerge()
		require.Equal(t, 1, x.registry.Counts().Instances)
	})
}

// Peers drop tombstones early once this node has them in memory, whether or not it could save them.
func TestAFileThatCouldNotBeUpdatedIsMergedOnlyOnDemand(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dir := savedDir(t)
		require.NoError(t, os.Mkdir(filepath.Join(dir, instancesFile+".new"), 0o700)) // makes every save fail

		x := newTestSaver(dir)
		x.load()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		time.AfterFunc(time.Second, func() { x.registry.Deregister(rootArea, "web", "forever") })
		x.run(ctx, func() error { return nil }, false /* mergeDeferred */, time.Now())

		restarted := newTestSaver(dir)
		deferredMerge, _ := restarted.load()
		require.NotNil(t, deferredMerge)
		require.Zero(t, restarted.registry.Counts().Instances)
	})
}

func TestAFileWithAWrongChecksumIsIgnored(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		x := newTestSaver(savedDir(t))
		path := filepath.Join(x.dir, instancesFile)
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		content[0]++
		require.NoError(t, os.WriteFile(path, content, 0o600))

		deferredMerge, _ := x.load()
		require.Nil(t, deferredMerge)
		require.Zero(t, x.registry.Counts().Instances)
	})
}
