package binary_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

// nats-server loops forever in this publish, with the stream's lock held. So this needs a process of its own.
func TestAStuckStreamBlocksNeitherTheStatusNorABackup(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0, "mq.nats.sync_interval=100ms")
	n, ctx := c.Nodes[0], wait.Context(t)
	js, err := jetstream.New(connectNATS(t, n, n.NATS))
	require.NoError(t, err)
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "other"})
	require.NoError(t, err)
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "stuck", Subjects: []string{"a", "b"}, MaxMsgsPerSubject: 3, MaxBytes: 120_000})
	require.NoError(t, err)

	for _, subject := range []string{"a", "a", "a", "b"} {
		_, err = js.Publish(ctx, subject, make([]byte, 10_000))
		require.NoError(t, err)
	}
	require.NoError(t, stream.DeleteMsg(ctx, 3))
	require.NoError(t, stream.DeleteMsg(ctx, 1))
	wait.For(t, "the first file is compacted", func() bool {
		info, err := os.Stat(filepath.Join(natsserver.StreamDir(filepath.Join(n.Dir, "nats", "alone"), "stuck"), "msgs", "1.blk"))
		return err == nil && info.Size() < 20_000
	})
	for range 3 {
		require.NoError(t, js.Conn().Publish("a", nil))
	}

	wait.For(t, "it needs attention", func() bool {
		return strings.Contains(mustCall(t, n, "GET", "/v1/system/attention", ""), "streams_stuck")
	})
	mustCall(t, n, "GET", "/readyz", "")
	require.Contains(t, mustCall(t, n, "GET", "/metrics", ""), `nekoq_streams{state="no_leader"} 1`)
	require.Contains(t, mustCall(t, n, "GET", "/v1/system/cluster", ""), `"name":"stuck","state":"no_leader"`)

	for range min(runtime.NumCPU(), 16) + 1 { // more than JetStream has workers
		wait.NoError(t, "a backup lacks only that stream", func() error {
			out, err := runCLI(t, bin, n, "backup", "--allow-incomplete", filepath.Join(t.TempDir(), "backup.nqb"))
			if err != nil || !strings.Contains(out, ", 1 stream") || !strings.Contains(out, "stuck") {
				return fmt.Errorf("%s (%v)", out, err)
			}
			return nil
		})
	}
	_, err = js.Publish(wait.Context(t), "other", nil)
	require.NoError(t, err)

	n.Kill()
	c.Restart(n)
	js, err = jetstream.New(connectNATS(t, n, n.NATS))
	require.NoError(t, err)
	_, err = js.Publish(wait.Context(t), "a", nil)
	require.NoError(t, err)
}
