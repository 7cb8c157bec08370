package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// patientAPI replaces the 5 s that a JetStream client waits for a response.
var patientAPI = jetstream.WithDefaultTimeout(wait.Timeout)

// queues returns a JetStream client for the node's queues.
func (n *node) queues() jetstream.JetStream {
	n.t.Helper()
	js, err := jetstream.NewWithDomain(n.connect(), broker.Domain, patientAPI)
	require.NoError(n.t, err)
	return js
}

func (n *node) makeQueue(topic, queue string, spec api.QueueSpec) {
	n.t.Helper()
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: topic})
	call(n, &api.SetQueue, &api.SetQueueRequest{Queue: queue, QueueSpec: spec})
	call(n, &api.Bind, &api.Binding{Topic: topic, Queue: queue})
}

// publish sends a message as any JetStream client does. The first message to a new topic may arrive
// before the bridge has subscribed.
func (n *node) publish(js jetstream.JetStream, m *nats.Msg, o ...jetstream.PublishOpt) *jetstream.PubAck {
	n.t.Helper()
	var ack *jetstream.PubAck
	wait.For(n.t, "the topic takes messages", func() bool {
		var err error
		ack, err = js.PublishMsg(n.t.Context(), m, o...)
		if !errors.Is(err, jetstream.ErrNoStreamResponse) {
			require.NoError(n.t, err)
		}
		return err == nil
	})
	return ack
}

func fetchOne(t testing.TB, c jetstream.Consumer) jetstream.Msg {
	t.Helper()
	m, err := c.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)
	return m
}

func TestJetStreamClientsWorkOnQueues(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	plain, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	sent := &nats.Msg{Subject: "orders.order.created", Data: []byte("first"), Header: nats.Header{"Trace": {"1", "2"}, "Nats-Msg-Id": {"a1"}}}
	ack := n.publish(plain, sent)
	require.Equal(t, "orders", ack.Stream)
	require.False(t, ack.Duplicate)
	twice := n.publish(plain, sent)
	require.True(t, twice.Duplicate)
	require.Equal(t, ack.Sequence, twice.Sequence)

	work, err := n.queues().Consumer(t.Context(), "orders", "work")
	require.NoError(t, err)
	m := fetchOne(t, work)
	require.Equal(t, "orders.order.created", m.Subject())
	require.Equal(t, "first", string(m.Data()))
	require.Equal(t, sent.Header, m.Headers())
	meta, err := m.Metadata()
	require.NoError(t, err)
	require.Equal(t, ack.Sequence, meta.Sequence.Stream)
	require.Equal(t, uint64(1), meta.NumDelivered)
	require.Equal(t, "work", meta.Consumer)

	// Each kind of acknowledgement has the same effect as in JetStream.
	require.NoError(t, m.NakWithDelay(10*time.Millisecond))
	m = fetchOne(t, work)
	meta, err = m.Metadata()
	require.NoError(t, err)
	require.Equal(t, uint64(2), meta.NumDelivered)
	require.NoError(t, m.InProgress())
	require.NoError(t, m.DoubleAck(t.Context()))
	require.Error(t, m.(interface{ Ack() error }).Ack(), "the library keeps a second ack back")

	n.publish(plain, &nats.Msg{Subject: "orders", Data: []byte("without key")})
	m = fetchOne(t, work)
	require.Equal(t, "orders", m.Subject())
	require.NoError(t, m.TermWithReason("nonsense"))
	wait.For(t, "it is a dead letter", func() bool {
		dead := call(n, &api.ListDead, &api.DeadRequest{Queue: "work"}).Messages
		return len(dead) == 1 && dead[0].Death.Reason != ""
	})

	_, err = work.Next(jetstream.FetchMaxWait(50 * time.Millisecond))
	require.ErrorIs(t, err, nats.ErrTimeout)
	none, err := work.FetchNoWait(10)
	require.NoError(t, err)
	require.Empty(t, none.Messages())
}

func TestJetStreamClientsCreateTopicsAndQueues(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	js := n.queues()
	stream, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "bills", Subjects: []string{"bills.>"}})
	require.NoError(t, err)
	config := jetstream.ConsumerConfig{Durable: "paid:books", FilterSubjects: []string{"bills.paid", "bills.*.paid"}}
	paid, err := stream.CreateOrUpdateConsumer(t.Context(), config)
	require.NoError(t, err)
	require.ElementsMatch(t, config.FilterSubjects, paid.CachedInfo().Config.FilterSubjects)
	audit, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "paid:audit"})
	require.NoError(t, err)

	const all = 1000
	var futures []jetstream.PubAckFuture
	n.publish(js, &nats.Msg{Subject: "bills.open"})
	for i := range all {
		f, err := js.PublishAsync("bills.b7.paid", fmt.Appendf(nil, "%04d", i))
		require.NoError(t, err)
		futures = append(futures, f)
	}
	for _, f := range futures {
		select {
		case <-f.Ok():
		case err := <-f.Err():
			require.NoError(t, err)
		}
	}

	// Each group gets all of them, in the order in which they were published.
	for _, c := range []jetstream.Consumer{paid, audit} {
		var mu sync.Mutex
		var got []string
		done := make(chan struct{})
		reading, err := c.Consume(func(m jetstream.Msg) {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, string(m.Data()))
			if err := m.Ack(); err != nil {
				t.Error(err)
			}
			if len(got) == all {
				close(done)
			}
		})
		require.NoError(t, err)
		wait.Receive(t, "all messages arrive", done)
		reading.Stop()
		mu.Lock()
		for i, text := range got {
			require.Equal(t, fmt.Sprintf("%04d", i), text)
		}
		mu.Unlock()
	}
	wait.For(t, "all are acknowledged", func() bool {
		for _, g := range call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "paid"}).Groups {
			if g.Acked != all {
				return false
			}
		}
		return true
	})

	_, err = js.Stream(t.Context(), "none")
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
	_, err = stream.Consumer(t.Context(), "none")
	require.ErrorIs(t, err, jetstream.ErrConsumerNotFound)
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "x", AckPolicy: jetstream.AckNonePolicy})
	require.ErrorContains(t, err, "ack_policy")
	require.NoError(t, stream.DeleteConsumer(t.Context(), "paid:audit"))
	require.NoError(t, js.DeleteStream(t.Context(), "bills"))
}

func (n *node) door() *broker.Door { return server.Find[*broker.Door](n.app) }

func TestAckSettlesNoMessageOfAnotherConsumer(t *testing.T) {
	t.Parallel()
	p := startPeer(t, "$JS.mq.API.")
	p.createWork("orders")
	old := p.deliverOne("orders")
	p.call("CONSUMER.DELETE.orders.work", nil)

	for _, name := range []string{"work", "work:audit"} {
		config := object{"durable_name": name, "ack_policy": "explicit", "ack_wait": time.Hour}
		require.Nil(t, p.call("CONSUMER.CREATE.orders."+name, object{"stream_name": "orders", "config": config})["error"])
	}
	current := p.pullOne("orders")
	require.False(t, p.settle(old, "+ACK"))
	require.False(t, p.settle(&nats.Msg{Reply: strings.Replace(current.Reply, ".work.", ".work:audit.", 1)}, "+ACK"))
	require.Equal(t, 1.0, p.call("CONSUMER.INFO.orders.work", nil)["num_ack_pending"])
}

func TestWaitingRequestsCountTowardsRequestMemory(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", patient)
	budget, nc := n.door().RequestMemory(), n.connect()
	budget.Resize(4 * memory.Small) // for two waiting requests

	inbox := subscribe(t, nc, nc.NewInbox(), "")
	for range 3 {
		require.NoError(t, nc.PublishRequest("$JS.mq.API.CONSUMER.MSG.NEXT.orders.work", inbox.Subject, nil))
	}
	require.Equal(t, "Exceeded MaxWaiting", next(t, inbox).Header.Get("Description"))
	take := func() error {
		_, err := server.Find[*mq.Service](n.app).Take(memory.NewContext(t.Context(), &memory.Account{Budget: budget}),
			&api.TakeRequest{Queue: "work", Wait: operation.Duration(time.Millisecond)})
		return err
	}
	require.NoError(t, take(), "another user is still served")

	require.NoError(t, budget.AddWaiter("third"))
	err := take()
	budget.RemoveWaiter("third")
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(err))
	require.ErrorContains(t, err, "user (NATS) has 2 of 2")

	for _, key := range []string{"a", "b"} {
		call(n, &api.Publish, publication("orders", key))
		require.Equal(t, key, string(next(t, inbox).Data))
	}
	wait.For(t, "the memory is released", func() bool {
		used, _ := budget.Usage()
		return used == 0
	})
}

func TestOnlyATopicsOwnLimitIsBelowMaxPayload(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	js := n.queues()
	data := make([]byte, js.Conn().MaxPayload())

	for _, kind := range []string{"queue", "log"} {
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: kind, TopicSpec: api.TopicSpec{Kind: kind, KeepMessages: 1}})
		n.publish(js, &nats.Msg{Subject: kind + "." + strings.Repeat("k", 1000), Data: data})

		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "small" + kind, TopicSpec: api.TopicSpec{Kind: kind, KeepMessages: 1, MaxMessageBytes: 1000}})
		_, err := js.Publish(t.Context(), "small"+kind, data[:1001])
		require.ErrorAs(t, err, new(*jetstream.APIError))
	}

	// This header would gain a space, and the message would no longer pass the server.
	c, headers := n.dialRaw(`{"verbose":false,"headers":true}`), "NATS/1.0\r\nA:b\r\n\r\n"
	c.send("SUB _INBOX.a 1", fmt.Sprint("HPUB queue _INBOX.a ", len(headers), len(data)), headers+string(data[len(headers):]))
	c.expect("MSG .*", ".*over the max_payload.*")
}

// Without a leader, the bridges receive messages, pulls and acknowledgements as leaf nodes.
func TestQueuesAreReachedWithoutALeader(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	js := n.queues()
	routeThroughServer(t, js.Conn(), "orders.>")
	n.publish(js, &nats.Msg{Subject: "orders.0000"})
	server.Find[*broker.Door](n.app).SetLeading(false)

	const all = 300
	header := nats.Header{"Trace": {"1", "2"}}
	for i := 1; i < all; i++ {
		_, err := js.PublishMsgAsync(&nats.Msg{Subject: fmt.Sprintf("orders.%04d", i), Header: header, Data: []byte("a\r\nb")})
		require.NoError(t, err)
	}
	work, err := js.Consumer(t.Context(), "orders", "work")
	require.NoError(t, err)
	reading, err := work.Messages(jetstream.PullMaxMessages(10))
	require.NoError(t, err)
	for i := range all {
		m, err := reading.Next(jetstream.NextMaxWait(wait.Timeout))
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("orders.%04d", i), m.Subject())
		if i > 0 {
			require.Equal(t, header, m.Headers())
			require.Equal(t, "a\r\nb", string(m.Data()))
		}
		require.NoError(t, m.DoubleAck(t.Context()))
	}
	reading.Stop()

	server.Find[*broker.Door](n.app).SetLeading(true)
	require.NotZero(t, n.publish(js, &nats.Msg{Subject: "orders.last"}).Sequence)
	last := fetchOne(t, work)
	meta, err := last.Metadata()
	require.NoError(t, err)
	require.Zero(t, meta.NumPending)
}

func TestForgedReservedHeadersAreRemoved(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	n.publish(n.queues(), &nats.Msg{Subject: "orders", Header: nats.Header{"Trace": {"1"}, "nekoq-User": {"root"}, "Nats-Request-Info": {`{"user":"root"}`}}})

	taken := call(n, &api.Take, &api.TakeRequest{Queue: "work"}).Messages
	require.Len(t, taken, 1)
	require.Equal(t, api.Headers{{Name: "Trace", Value: "1"}}, taken[0].Headers)
}
