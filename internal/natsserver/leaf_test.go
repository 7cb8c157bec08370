package natsserver

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

type leafMessage struct{ subject, reply, headers, data string }

func startWithLeaf(t *testing.T) (_ *nats.Conn, _ *Leaf, received chan leafMessage, closed chan struct{}) {
	srv := start(t, newServer(t, server.Options{LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: -1, Username: "u", Password: "p"}}))
	_, err := DialLeaf(srv, "u", "wrong", "bridge", nil, nil)
	require.Error(t, err)

	received, closed = make(chan leafMessage, 100), make(chan struct{})
	leaf, err := DialLeaf(srv, "u", "p", "bridge", func(m *nats.Msg, headers []byte) {
		received <- leafMessage{m.Subject, m.Reply, string(headers), string(m.Data)}
	}, func() { close(closed) })
	require.NoError(t, err)
	t.Cleanup(leaf.Close)
	return connect(t, srv), leaf, received, closed
}

func TestLeafIsTheFallbackOfItsGroup(t *testing.T) {
	t.Parallel()
	conn, leaf, received, _ := startWithLeaf(t)
	require.NoError(t, leaf.Subscribe("orders", "group"))
	require.NoError(t, leaf.Flush())

	member := subscribe(t, conn, "orders", "group")
	for range 50 {
		require.NoError(t, conn.Publish("orders", nil))
		next(t, member)
	}
	require.NoError(t, member.Unsubscribe())

	require.NoError(t, conn.Publish("orders", []byte("one")))
	require.Equal(t, leafMessage{subject: "orders", data: "one"}, <-received)
	require.NoError(t, conn.PublishMsg(&nats.Msg{Subject: "orders", Reply: "inbox", Header: nats.Header{"A": {"b"}}, Data: []byte("two")}))
	require.Equal(t, leafMessage{"orders", "inbox", "NATS/1.0\r\nA: b\r\n\r\n", "two"}, <-received)

	require.NoError(t, leaf.Unsubscribe("orders", "group"))
	require.NoError(t, leaf.Flush())
	_, err := conn.Request("orders", nil, wait.Timeout)
	require.ErrorIs(t, err, nats.ErrNoResponders)
}

func TestLeafKeepsUnicodeSpaces(t *testing.T) {
	t.Parallel()
	conn, leaf, received, _ := startWithLeaf(t)
	require.NoError(t, leaf.Subscribe("home.>", "group"))
	require.NoError(t, leaf.Flush())

	require.NoError(t, conn.Publish("home.Living\u00a0Room", nil))
	require.Equal(t, leafMessage{subject: "home.Living\u00a0Room"}, <-received)
}

func TestLeafDeliversUnderAnotherSubject(t *testing.T) {
	t.Parallel()
	conn, leaf, _, _ := startWithLeaf(t)
	inbox, member := subscribe(t, conn, "inbox", ""), subscribe(t, conn, "inbox", "workers")

	const ack = "$JS.ACK.orders.billing.1.1.1.1.0"
	first := Delivery{Subject: "orders.new", Ack: ack, Headers: []byte("NATS/1.0\r\nA: b\r\n\r\n"), Data: []byte("one")}
	expect := func(sub *nats.Subscription) {
		m := next(t, sub)
		require.Equal(t, []string{"orders.new", ack, "b", "one"}, []string{m.Subject, m.Reply, m.Header.Get("A"), string(m.Data)})
		m = next(t, sub)
		require.Equal(t, []string{"inbox", "two"}, []string{m.Subject, string(m.Data)})
	}

	require.NoError(t, leaf.Send("inbox", nil, first, Delivery{Data: []byte("two")}))
	expect(inbox)
	require.NoError(t, leaf.Send("inbox", []string{"gone", "workers"}, first, Delivery{Data: []byte("two")}))
	expect(inbox)
	expect(member)
}

// A route marks the messages of a leaf node, and passes them in a form of their own.
func TestLeafDeliversOverARoute(t *testing.T) {
	t.Parallel()
	near := start(t, newServer(t, server.Options{
		Cluster:  server.ClusterOpts{Name: "pair", Host: "127.0.0.1", Port: -1},
		LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: -1, Username: "u", Password: "p"},
	}))
	leaf, err := DialLeaf(near, "u", "p", "bridge", func(*nats.Msg, []byte) {}, func() {})
	require.NoError(t, err)
	t.Cleanup(leaf.Close)

	conn := connect(t, startMember(t, "far", "" /* store */, near.ClusterAddr()))
	subs := []*nats.Subscription{subscribe(t, conn, "inbox", ""), subscribe(t, conn, "inbox", "workers")}
	wait.For(t, "the subscriptions arrive", func() bool { return near.GlobalAccount().Interest("inbox") == 2 })

	const ack = "$JS.ACK.orders.billing.1.1.1.1.0"
	for _, headers := range [][]byte{nil, []byte("NATS/1.0\r\nA: b\r\n\r\n")} {
		require.NoError(t, leaf.Send("inbox", []string{"workers"}, Delivery{Subject: "orders.new", Ack: ack, Headers: headers, Data: []byte("one")}))
		for _, sub := range subs {
			m := next(t, sub)
			require.Equal(t, []string{"orders.new", ack, "one"}, []string{m.Subject, m.Reply, string(m.Data)})
			require.Equal(t, headers != nil, m.Header.Get("A") == "b")
		}
	}
}

func TestFailedSendClosesTheLeaf(t *testing.T) {
	t.Parallel()
	_, leaf, _, closed := startWithLeaf(t)
	require.NoError(t, leaf.conn.SetWriteDeadline(time.Unix(1, 0)))
	require.Error(t, leaf.Send("inbox", nil, Delivery{}))
	<-closed
	require.True(t, leaf.IsClosed())
}

func TestLeafSurvivesMalformedHeaders(t *testing.T) {
	m, headers, err := readMessage(bufio.NewReader(strings.NewReader("bad\r\n\r\nbody\r\n")), true, []string{"orders", "7", "11"})
	require.NoError(t, err)
	require.Equal(t, "bad\r\n\r\n", string(headers))
	require.Equal(t, "body", string(m.Data))
}
