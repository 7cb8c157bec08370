package broker_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/internal/natsserver"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/console"
	"nekoq/services/testkit/wait"
)

func TestWriteErrorNeedsAttentionUntilTheRestart(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.NATS.Listen = addr })
	door := server.Find[*broker.Door](n.app)
	needsAttention := func() bool {
		return slices.ContainsFunc(door.Rules(), func(r console.Rule) bool { return r.Code == "streams_given_up" && len(r.Judge(t.Context())) > 0 })
	}

	conn := n.connect(nats.Name("Slow Consumer"), nats.ReconnectWait(10*time.Millisecond), nats.MaxReconnects(-1))
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}})
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "orders", []byte("before"))
	require.NoError(t, err)

	// The stream cannot create blocks, and the test write that precedes a restart fails too.
	dir, store := door.Directory()
	blocks, probe := filepath.Join(natsserver.StreamDir(store, "ORDERS"), "msgs"), filepath.Join(dir, "probe")
	require.NoError(t, os.MkdirAll(filepath.Join(probe, "full"), 0o700))
	require.NoError(t, os.Rename(blocks, filepath.Join(dir, "blocks")))
	require.NoError(t, os.WriteFile(blocks, nil, 0o600))
	for range 12 {
		require.NoError(t, conn.Publish("orders", make([]byte, 900<<10)))
	}
	wait.For(t, "the stream needs attention", needsAttention)
	require.NoError(t, door.Ready(t.Context()))

	// A subscriber that never reads is counted, also after the restart.
	require.Zero(t, door.SlowConsumers())
	slow, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	fmt.Fprint(slow, "CONNECT {}\r\nSUB flood 1\r\n")
	for door.SlowConsumers() == 0 {
		require.NoError(t, conn.Publish("flood", make([]byte, 900<<10)))
	}
	require.NoError(t, slow.Close())

	require.NoError(t, os.Remove(blocks))
	require.NoError(t, os.Rename(filepath.Join(dir, "blocks"), blocks))
	require.NoError(t, os.RemoveAll(probe))
	wait.NoError(t, "the stream accepts messages again", func() error {
		_, err := js.Publish(attempt(t), "orders", []byte("after"))
		return err
	})
	require.False(t, needsAttention())
	require.Positive(t, door.SlowConsumers())

	first, err := stream.GetMsg(t.Context(), 1)
	require.NoError(t, err)
	require.Equal(t, "before", string(first.Data))
}
