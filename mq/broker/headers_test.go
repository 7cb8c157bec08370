package broker_test

import (
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/server"
)

// A trace would be published with the permissions of the node, to a subject that the producer chose.
func TestRelayedMessagesAreNotTraced(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeDirect("calls")
	n.makeQueue("orders", "work", api.QueueSpec{})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})

	nc := n.connect()
	inbox := subscribe(t, nc, nats.NewInbox(), "")
	calls, events := subscribe(t, nc, "calls", ""), subscribe(t, nc, "events", "")
	traced := api.Headers{{Name: natsserver.MsgTraceDest, Value: "bank.paid"}}

	publish := func(topic string, m api.NewMessage) {
		call(n, &api.Publish, &api.PublishRequest{Topic: topic, Messages: []api.NewMessage{m}})
	}
	paths := map[string]func(api.NewMessage) *nats.Msg{
		"at most once": func(m api.NewMessage) *nats.Msg {
			publish("calls", m)
			return next(t, calls)
		},
		"event log": func(m api.NewMessage) *nats.Msg {
			publish("events", m)
			return next(t, events)
		},
		"queue": func(m api.NewMessage) *nats.Msg {
			publish("orders", m)
			consumer, err := n.queues().Consumer(t.Context(), "orders", "work")
			require.NoError(t, err)
			got := fetchOne(t, consumer)
			require.NoError(t, got.DoubleAck(t.Context()))
			return &nats.Msg{Header: got.Headers()}
		},
	}
	for path, relay := range paths {
		got := relay(api.NewMessage{Headers: traced})
		require.Equal(t, []string{natsserver.MsgTraceDestDisabled}, got.Header.Values(natsserver.MsgTraceDest), path)

		got = relay(api.NewMessage{ID: "a\r\n" + natsserver.MsgTraceDest + ": bank.paid"})
		require.Equal(t, nats.Header{nats.MsgIdHdr: {"a  " + natsserver.MsgTraceDest + ": bank.paid"}}, got.Header, path)
	}

	call(n, &api.Reply, &api.ReplyRequest{ReplyTo: inbox.Subject, Headers: traced})
	require.Equal(t, natsserver.MsgTraceDestDisabled, next(t, inbox).Header.Get(natsserver.MsgTraceDest))
}
