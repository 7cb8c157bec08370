package broker_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

func TestAMoveContinuesAfterItsRestoreHasStalled(t *testing.T) {
	slow.Test(t, "JetStream's elections and timeouts take real time")
	t.Parallel()
	from, orders := startNodeWithOrders(t)
	target := startThree(t)[0]

	wait.NoError(t, "the restore begins", func() error { return target.door().StallMove(t.Context(), "ORDERS") })
	wait.NoError(t, "the stream is moved", func() error { return target.door().MoveStream(t.Context(), from, orders) })

	requireOrdersOn(t, target)
}

func TestAMoveSaysHowToFreeANameThatAnotherRestoreHasTaken(t *testing.T) {
	slow.Test(t, "JetStream's elections and timeouts take real time")
	t.Parallel()
	from, orders := startNodeWithOrders(t)
	nodes := startThree(t)
	target, other := nodes[0], nodes[1]
	move := func() error { return target.door().MoveStream(t.Context(), from, orders) }
	const deletion = "$JS.API.STREAM.DELETE.ORDERS"

	wait.NoError(t, "the other restore begins", func() error { return other.door().StallMove(t.Context(), "ORDERS") })
	for range 2 { // a rejected attempt must not make the name this node's own
		wait.NoError(t, "the move is rejected with a remedy", func() error {
			err := move()
			require.Error(t, err, "the move has taken the name from the other restore")
			if !strings.Contains(err.Error(), deletion) {
				return err
			}
			return nil
		})
	}

	require.NoError(t, target.connect().PublishRequest(deletion, nats.NewInbox(), nil))
	wait.NoError(t, "the stream is moved", move)

	requireOrdersOn(t, target)
}

// startNodeWithOrders starts a single node whose stream ORDERS has one message.
func startNodeWithOrders(t *testing.T) (jetstream.JetStream, *jetstream.StreamInfo) {
	t.Helper()
	js, err := jetstream.New(startNode(t, server.Deps{}, nil).connect())
	require.NoError(t, err)
	stream, err := js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: "ORDERS"})
	require.NoError(t, err)
	_, err = js.Publish(wait.Context(t), "ORDERS", []byte("first"))
	require.NoError(t, err)
	return js, stream.CachedInfo()
}

func requireOrdersOn(t *testing.T, n *node) {
	t.Helper()
	js, err := jetstream.New(n.connect())
	require.NoError(t, err)
	moved, err := js.Stream(wait.Context(t), "ORDERS")
	require.NoError(t, err)
	require.EqualValues(t, 1, moved.CachedInfo().State.Msgs)
}
