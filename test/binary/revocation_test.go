package binary_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// After the thaw, the messages and the revocation wait in different sockets.
func TestAThawedNodeDeliversNothingToARevokedSubscriber(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	near, far := c.Leader(), c.Nodes[0]
	if far == near {
		far = c.Nodes[1]
	}
	connect := func(n *process.Nekoq, token string) (conn *nats.Conn) {
		wait.NoError(t, "the client is admitted", func() (err error) {
			conn, err = nats.Connect(n.NATS, nats.Token(token), nats.Secure(n.TLS), nats.NoReconnect())
			return err
		})
		t.Cleanup(conn.Close)
		return conn
	}

	admin := c.ConnectAs(near.Token, near.Native)
	token, err := client.Call(wait.Context(t), admin, &api.CreateToken, &api.CreateTokenRequest{})
	require.NoError(t, err)
	publisher, subscriber, received := connect(near, near.Token), connect(far, token.Text), make(chan *nats.Msg, 1<<16)
	_, err = subscriber.ChanSubscribe("news.*", received)
	require.NoError(t, err)
	wait.For(t, "messages arrive", func() bool { return publisher.Publish("news.open", nil) == nil && len(received) > 0 })

	require.NoError(t, far.Freeze())
	_, err = client.Call(wait.Context(t), admin, &api.RevokeToken, &api.TokenRequest{ID: token.ID})
	require.NoError(t, err)
	require.NoError(t, publisher.Publish("news.secret", nil))
	require.NoError(t, publisher.FlushTimeout(wait.Timeout))
	require.NoError(t, far.Thaw())

	wait.For(t, "the subscriber is disconnected", subscriber.IsClosed)
	for range len(received) {
		require.Equal(t, "news.open", (<-received).Subject)
	}
}
