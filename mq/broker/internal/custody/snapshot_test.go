package custody

import (
	"bytes"
	"crypto/rand"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

func TestASnapshotOutlastsAWriterThatStalls(t *testing.T) {
	t.Parallel()
	const messages = 32 // more than the window and the chunks of the stall
	f := openTestFolder(t, t.TempDir())
	f.create(jetstream.StreamConfig{Name: "orders"}, 0)
	data := make([]byte, 100<<10)
	for range messages {
		rand.Read(data)
		_, err := f.js.Publish(t.Context(), "orders", data)
		require.NoError(t, err)
	}
	acks, err := f.temporary.conn.SubscribeSync("$JS.SNAPSHOT.ACK.>")
	require.NoError(t, err)

	// Six acknowledgements take longer than the server waits for one.
	stall := func(*server.JSApiStreamRestoreRequest) (err error) {
		for i := 0; i < 6 && err == nil; i++ {
			_, err = acks.NextMsg(wait.Timeout)
		}
		return err
	}
	var content bytes.Buffer
	require.NoError(t, takeSnapshot(t.Context(), natsserver.Snapshot{Conn: f.temporary.conn, Stream: "orders"}, stall, &content))

	_, sequences, err := natsserver.ReadSequences("orders", &content)
	require.NoError(t, err)
	require.Equal(t, messages, sequences.Size())
}
