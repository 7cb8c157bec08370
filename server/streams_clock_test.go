package server_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
)

func TestABucketCanBePutBackAfterAClockThatWasAhead(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	sw, stop := startSwitch(t, dir, nil)
	js, disconnect := jetStream(t, sw)
	config := jetstream.KeyValueConfig{Bucket: "carts", TTL: time.Hour}
	bucket, err := js.CreateKeyValue(ctx, config)
	require.NoError(t, err)
	_, err = bucket.PutString(ctx, "ann", "tea")
	require.NoError(t, err)
	disconnect()
	stop()

	// nats-server reads the real clock, so the test deletes in its place.
	sw, err = localswitch.Start(ctx, localswitch.Options{DataDir: dir, Clock: fakeclock.New(time.Now().AddDate(0, 0, 100))})
	require.NoError(t, err)
	js, disconnect = jetStream(t, sw)
	require.NoError(t, js.DeleteKeyValue(ctx, "carts"))
	disconnect()
	require.NoError(t, sw.Stop(wait.Context(t)))

	sw, stop = startSwitch(t, dir, nil)
	wait.NoError(t, "the copy needs attention", func() error { return contains(noticesOf(t, sw), "streams_expired") })
	stop()
	copies, err := filepath.Glob(filepath.Join(dir, "nats/expired/*/KV_carts"))
	require.NoError(t, err)
	require.Len(t, copies, 1)
	require.NoError(t, os.CopyFS(natsserver.StreamDir(filepath.Join(dir, "nats/alone"), "KV_carts"), os.DirFS(copies[0])))
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "nats/expired")))

	sw, _ = startSwitch(t, dir, nil)
	js, disconnect = jetStream(t, sw)
	defer disconnect()
	bucket, err = js.CreateKeyValue(ctx, config)
	require.NoError(t, err)
	entry, err := bucket.Get(ctx, "ann")
	require.NoError(t, err)
	require.Equal(t, "tea", string(entry.Value()))
	require.NotContains(t, noticesOf(t, sw), "streams_")
}
