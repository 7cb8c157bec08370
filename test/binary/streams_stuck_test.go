package binary_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

// A publish waits forever for a file here, with the stream's lock held. So this needs a process of its own.
func TestAStuckStreamBlocksNeitherTheStatusNorABackup(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0, "mq.nats.sync_interval=100ms")
	n, ctx := c.Nodes[0], wait.Context(t)
	js, err := jetstream.New(connectNATS(t, n, n.NATS))
	require.NoError(t, err)
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "other"})
	require.NoError(t, err)
	const limit = 500
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "stuck", Subjects: []string{"a", "b"}, MaxMsgs: limit, MaxBytes: 120_000, Compression: jetstream.S2Compression,
	})
	require.NoError(t, err)

	// The large message starts a new file. The server then locks the first, and compresses it into a pipe that nobody reads.
	pipe := filepath.Join(natsserver.StreamDir(filepath.Join(n.Dir, "nats", "alone"), "stuck"), "msgs", "1.blk.tmp")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	for range limit {
		require.NoError(t, js.Conn().Publish("a", nil))
	}
	require.NoError(t, js.Conn().Publish("b", make([]byte, 30_000)))

	wait.For(t, "it needs attention", func() bool {
		require.NoError(t, js.Conn().Publish("a", nil)) // removes a message from the first file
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
	require.NoError(t, os.Remove(pipe))
	c.Restart(n)
	js, err = jetstream.New(connectNATS(t, n, n.NATS))
	require.NoError(t, err)
	_, err = js.Publish(wait.Context(t), "a", nil)
	require.NoError(t, err)
}
