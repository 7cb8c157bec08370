package broker_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

func TestAMoveContinuesAfterItsRestoreHasStalled(t *testing.T) {
	slow.Test(t, "JetStream's elections and timeouts take real time")
	t.Parallel()
	from, err := jetstream.New(startNode(t, server.Deps{}, nil).connect())
	require.NoError(t, err)
	stream, err := from.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: "ORDERS"})
	require.NoError(t, err)
	_, err = from.Publish(wait.Context(t), "ORDERS", []byte("first"))
	require.NoError(t, err)

	target := startThree(t)[0]
	var retry func() error
	wait.NoError(t, "the restore begins", func() (err error) {
		retry, err = target.door().StallMove(t.Context(), from, stream.CachedInfo())
		return err
	})
	wait.NoError(t, "the stream is moved", retry)

	to, err := jetstream.New(target.connect())
	require.NoError(t, err)
	moved, err := to.Stream(wait.Context(t), "ORDERS")
	require.NoError(t, err)
	require.EqualValues(t, 1, moved.CachedInfo().State.Msgs)
}
