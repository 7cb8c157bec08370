package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/testkit/wait"
)

func TestAStreamWithSubjectsOfItsOwnIsReachedOverREST(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	old, err := n.connect().JetStream(nats.Domain(broker.Domain), nats.MaxWait(wait.Timeout))
	require.NoError(t, err)
	_, err = old.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	require.NoError(t, err)

	plain, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	_, err = plain.Publish(ctx, "orders.new", nil)
	require.NoError(t, err)
	call(n, &api.Publish, &api.PublishRequest{Topic: "ORDERS", Messages: []api.NewMessage{{Key: "orders.paid"}, {Key: "orders.sent"}}})

	sub, err := old.PullSubscribe("orders.*", "work")
	require.NoError(t, err)
	for _, subject := range []string{"orders.new", "orders.paid"} {
		got, err := sub.Fetch(1, nats.MaxWait(wait.Timeout))
		require.NoError(t, err)
		require.Equal(t, subject, got[0].Subject)
		require.Empty(t, got[0].Header)
	}
	require.Equal(t, "orders.sent", call(n, &api.Take, &api.TakeRequest{Queue: "work"}).Messages[0].Key)
}

func TestMaxAgeRemovesMessagesFromConsumers(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	js := n.queues()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "commands", MaxAge: 100 * time.Millisecond})
	require.NoError(t, err)
	work, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "work"})
	require.NoError(t, err)
	n.publish(js, &nats.Msg{Subject: "commands.open"})

	wait.For(t, "the message expires", func() bool {
		info, err := stream.Info(ctx)
		return err == nil && info.State.Msgs == 0
	})
	info, err := work.Info(ctx)
	require.NoError(t, err)
	require.Zero(t, info.NumPending)
}

func TestPermissionsFollowTheStreamOfAConsumer(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	n.makeQueue("payroll", "work", api.QueueSpec{})
	alice := connectAs(t, n.app.NATSAddr().String(), n.enableAuth("allow * topic/SHOP", "allow * topic/shop", "allow * queue/work_SHOP"))
	js, err := jetstream.NewWithDomain(alice, broker.Domain, patientAPI)
	require.NoError(t, err)

	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "SHOP", Subjects: []string{"bank.>"}})
	require.ErrorContains(t, err, "alice may not admin topic/bank")
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "SHOP", Subjects: []string{"shop.>"}})
	require.NoError(t, err)
	work, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "work"})
	require.NoError(t, err)
	n.publish(js, &nats.Msg{Subject: "shop.new"})
	require.NoError(t, fetchOne(t, work).DoubleAck(ctx))

	const pullOfOthers = "$JS.mq.API.CONSUMER.MSG.NEXT.payroll.work"
	require.NoError(t, alice.PublishRequest(pullOfOthers, alice.NewInbox(), nil))
	requireViolation(t, alice, pullOfOthers)
}

func TestDeletionDisconnectsOnlySubscribers(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	credentials := n.enableAuth("allow * topic/shop*", "allow * queue/shop*")
	caller := connectAs(t, n.app.NATSAddr().String(), credentials)
	js, err := jetstream.NewWithDomain(caller, broker.Domain, patientAPI)
	require.NoError(t, err)
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "shop", Subjects: []string{"shop.>"}})
	require.NoError(t, err)
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "shopw"})
	require.NoError(t, err)

	subscriber := connectAs(t, n.app.NATSAddr().String(), credentials)
	_, err = subscriber.SubscribeSync("shop.new")
	require.NoError(t, err)
	require.NoError(t, subscriber.FlushTimeout(wait.Timeout))

	require.NoError(t, stream.DeleteConsumer(ctx, "shopw"))
	require.NoError(t, js.DeleteStream(ctx, "shop"))
	wait.For(t, "the subscriber is disconnected", func() bool { return !subscriber.IsConnected() || subscriber.Stats().Reconnects > 0 })
	require.NoError(t, caller.Publish("shop.new", nil))
	requireViolation(t, caller, "shop.new")
	require.Zero(t, caller.Stats().Reconnects)
}

func TestPurgeLeavesNoOlderMessagesBehind(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	n.makeQueue("orders", "work", api.QueueSpec{})
	js := n.queues()
	n.publish(js, &nats.Msg{Subject: "orders.old"})
	stream, err := js.UpdateStream(ctx, jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders.>"}})
	require.NoError(t, err)
	require.ErrorContains(t, stream.Purge(ctx), "from before the topic orders became a stream")

	work, err := stream.Consumer(ctx, "work")
	require.NoError(t, err)
	require.NoError(t, fetchOne(t, work).DoubleAck(ctx))
	n.publish(js, &nats.Msg{Subject: "orders.new"})
	require.NoError(t, stream.Purge(ctx))
}

func TestLongListsComeInPages(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	js, metadata := n.queues(), map[string]string{"notes": strings.Repeat("x", 120<<10)}
	const count = 10
	for i := range count {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fmt.Sprint("s", i), Metadata: metadata})
		require.NoError(t, err)
		_, err = js.CreateConsumer(ctx, "s0", jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), Metadata: metadata})
		require.NoError(t, err)
	}

	seen, streams := map[string]bool{}, js.ListStreams(ctx)
	for info := range streams.Info() {
		seen[info.Config.Name] = true
	}
	require.NoError(t, streams.Err())

	stream, err := js.Stream(ctx, "s0")
	require.NoError(t, err)
	consumers := stream.ListConsumers(ctx)
	for info := range consumers.Info() {
		seen[info.Name] = true
	}
	require.NoError(t, consumers.Err())
	require.Len(t, seen, 2*count)
}

func TestAMisspelledOptOutIsRejected(t *testing.T) {
	t.Parallel()
	js, err := jetstream.New(startNode(t, server.Deps{}, nil).connect(), patientAPI)
	require.NoError(t, err)
	with := func(value string) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: "own", Metadata: map[string]string{"nekoq-replicas": value}}
	}

	_, err = js.CreateStream(t.Context(), with("manul"))
	require.ErrorContains(t, err, `nekoq-replicas is "manul"; use nekoq-replicas=manual`)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "own", Metadata: map[string]string{"nekoq_replica": "manual"}})
	require.ErrorContains(t, err, "metadata nekoq_replica is")
	_, err = js.CreateStream(t.Context(), with("manual"))
	require.NoError(t, err)
	_, err = js.UpdateStream(t.Context(), with("3"))
	require.ErrorContains(t, err, `nekoq-replicas is "3"`)
}
