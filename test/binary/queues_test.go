package binary_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// TestQueues checks each guarantee of queues over every protocol that it applies to, on one cluster.
// `make bench` measures rates and latencies.
func TestQueues(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, process.StableLeader()...)
	q := &queues{cluster: c, t: t, mq: c.Client.MQ()}
	prepared := q.prepare()

	t.Run("bindings are evaluated once", func(t *testing.T) { q.on(t).testRebinding() })
	t.Run("late acks", func(t *testing.T) { q.on(t).testLateAcks() })
	t.Run("a full queue rejects publishes", func(t *testing.T) { q.on(t).testFullQueue() })
	t.Run("delays", func(t *testing.T) { q.on(t).testDelays() })
	t.Run("members are asked", func(t *testing.T) { q.on(t).testAsk() })
	t.Run("confirmed stays confirmed", func(t *testing.T) { q.on(t).testConfirmed() })
	t.Run("prepared messages", func(t *testing.T) { q.on(t).testPrepared(prepared) })
}

type queues struct {
	*cluster
	t  *testing.T
	mq client.MQ
}

func (q *queues) on(t *testing.T) *queues { return &queues{q.cluster, t, q.mq} }

// route makes a topic and a queue of the same name, bound by the patterns.
func (q *queues) route(name string, topic client.TopicSpec, queue client.QueueSpec, patterns ...string) {
	q.t.Helper()
	_, err := q.mq.CreateTopic(q.t.Context(), name, topic)
	require.NoError(q.t, err)
	_, err = q.mq.CreateQueue(q.t.Context(), name, queue)
	require.NoError(q.t, err)
	for _, p := range patterns {
		_, err = q.mq.Bind(q.t.Context(), client.Binding{Topic: name, Queue: name, Key: p})
		require.NoError(q.t, err)
	}
}

func (q *queues) publish(topic, key string, n int) {
	q.t.Helper()
	messages := make([]client.NewMessage, n)
	for i := range messages {
		messages[i] = client.NewMessageOf(key, []byte(strconv.Itoa(i)))
	}
	_, err := q.mq.Publish(q.t.Context(), topic, messages...)
	require.NoError(q.t, err)
}

// drain receives and acknowledges all waiting messages, and returns their contents in order.
func (q *queues) drain(queue string, atLeast int) (contents []string) {
	q.t.Helper()
	for {
		timeout := 100 * time.Millisecond
		if len(contents) < atLeast {
			timeout = time.Minute
		}
		messages, err := q.mq.Take(q.t.Context(), client.TakeMessages{Queue: queue, Max: 1000, Wait: operation.Duration(timeout)})
		require.NoError(q.t, err)
		if len(messages) == 0 {
			return contents
		}
		for i := range messages {
			contents = append(contents, string(messages[i].Bytes()))
		}
		require.NoError(q.t, q.mq.Ack(q.t.Context(), queue, messages...))
	}
}

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

// Two bindings match, and one is removed while the messages wait. Each message is delivered once and in
// order, and a binding does not route messages published before it existed.
func (q *queues) testRebinding() {
	q.route("rebound", client.TopicSpec{}, client.QueueSpec{}, "other")
	q.publish("rebound", "order.created", 5)
	for _, pattern := range []string{"order.*", "order.created"} {
		_, err := q.mq.Bind(q.t.Context(), client.Binding{Topic: "rebound", Queue: "rebound", Key: pattern})
		require.NoError(q.t, err)
	}
	q.publish("rebound", "order.created", 1000)
	require.NoError(q.t, q.mq.Unbind(q.t.Context(), client.Binding{Topic: "rebound", Queue: "rebound", Key: "order.created"}))
	require.Equal(q.t, numbers(1000), q.drain("rebound", 1000))
}

// jetStream returns a JetStream client for the queues, connected to the given node.
func (q *queues) jetStream(n *process.Nekoq, domain string) jetstream.JetStream {
	q.t.Helper()
	nc := connectNATS(q.t, n, n.NATS)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(wait.Timeout))
	if domain != "" {
		js, err = jetstream.NewWithDomain(nc, domain, jetstream.WithDefaultTimeout(wait.Timeout))
	}
	require.NoError(q.t, err)

	// The port opens a moment before the queues are served behind it.
	wait.NoError(q.t, "JetStream responds", func() error {
		ctx, cancel := context.WithTimeout(q.t.Context(), 2*time.Second) // without a leader JetStream does not respond
		defer cancel()
		_, err := js.AccountInfo(ctx)
		return err
	})
	return js
}

// worker receives one message over some protocol, and returns the function that acknowledges it.
type worker func(queue string) (ack func() error)

func (q *queues) workers() map[string]worker {
	ctx := q.t.Context()
	js := q.jetStream(q.Nodes[1], "mq")
	return map[string]worker{
		"go": func(queue string) func() error {
			m, err := q.mq.Take(ctx, client.TakeMessages{Queue: queue, Wait: operation.Duration(time.Minute)})
			require.NoError(q.t, err)
			require.Len(q.t, m, 1)
			return func() error { return q.mq.Ack(ctx, queue, m...) }
		},
		"rest": func(queue string) func() error {
			status, body := harness.Call(q.t, q.Nodes[2], http.MethodPost, "/v1/mq/queues/"+queue+"/take", `{"wait":"20s"}`)
			require.Equal(q.t, http.StatusOK, status, body)
			var taken api.Taken
			require.NoError(q.t, json.Unmarshal([]byte(body), &taken))
			require.Len(q.t, taken.Messages, 1)
			return func() error {
				status, body := harness.Call(q.t, q.Nodes[0], http.MethodPost, "/v1/mq/queues/"+queue+"/receipts/ack", `{"receipts":["`+taken.Messages[0].Receipt+`"]}`)
				if status != http.StatusOK {
					return errors.New(body)
				}
				return nil
			}
		},
		"nats": func(queue string) func() error {
			consumer, err := js.Consumer(ctx, queue, queue)
			require.NoError(q.t, err)
			m, err := consumer.Next(jetstream.FetchMaxWait(time.Minute))
			require.NoError(q.t, err)
			return func() error { return m.DoubleAck(ctx) }
		},
	}
}

// A message is redelivered after its ack timeout. The first consumer's receipt is rejected and the second's
// is accepted. Over NATS, as in JetStream, the ack of any delivery settles the message.
func (q *queues) testLateAcks() {
	workers := q.workers()
	for first, second := range map[string]string{"go": "rest", "rest": "nats", "nats": "go"} {
		q.t.Run(first+" and "+second, func(t *testing.T) {
			at, name := q.on(t), "late-"+first
			at.route(name, client.TopicSpec{}, client.QueueSpec{AckWait: operation.Duration(50 * time.Millisecond)}, "")
			at.publish(name, "", 1)
			late := workers[first](name)
			inTime := workers[second](name)
			if first == "nats" {
				require.NoError(t, late())
			} else {
				require.Error(t, late())
				require.NoError(t, inTime())
			}
			require.Empty(t, at.drain(name, 0))
		})
	}
}

// A full queue rejects publishes on every protocol and names the limit, while key writes continue.
func (q *queues) testFullQueue() {
	ctx := q.t.Context()
	q.route("full", client.TopicSpec{}, client.QueueSpec{MaxMessages: 10}, "")
	q.publish("full", "", 10)

	_, err := q.mq.Publish(ctx, "full", client.NewMessageOf("", nil))
	require.Equal(q.t, errs.QuotaExceeded, errs.CodeOf(err), "%v", err)
	require.ErrorContains(q.t, err, "10")
	status, body := harness.Call(q.t, q.Nodes[1], http.MethodPost, "/v1/mq/topics/full/publish", "x")
	require.NotEqual(q.t, http.StatusCreated, status)
	require.Contains(q.t, body, "quota_exceeded")
	_, err = q.jetStream(q.Nodes[2], "").Publish(ctx, "full.x", nil)
	require.Error(q.t, err)
	require.NotErrorIs(q.t, err, jetstream.ErrNoStreamResponse)

	_, err = q.Client.KV().Put(ctx, "beside", []byte("a full queue"))
	require.NoError(q.t, err)
	require.Len(q.t, q.drain("full", 10), 10)
}

// Thousands of messages are due at once. Each is delivered once and not early, except for one that was
// cancelled just before.
func (q *queues) testDelays() {
	const all = 2000
	ctx := q.t.Context()

	// Publishing and cancelling must end before the due time, so a slow machine starts again with a longer delay.
	var name string
	var due time.Time
	for delay := 2 * time.Second; ; delay *= 2 {
		name = "later-" + delay.String()
		q.route(name, client.TopicSpec{}, client.QueueSpec{}, "")
		due = time.Now().Add(delay).Truncate(time.Millisecond)

		var ids []string
		for at := 0; at < all; at += 1000 {
			p := client.Publication{Topic: name, At: due}
			for i := range 1000 {
				p.Messages = append(p.Messages, client.NewMessageOf("", []byte(strconv.Itoa(at+i))))
			}
			published, err := q.mq.Send(ctx, p)
			require.NoError(q.t, err)
			ids = append(ids, published.IDs...)
		}
		err := q.mq.Cancel(ctx, name, ids[all-1])
		if time.Now().Before(due) {
			require.NoError(q.t, err)
			break
		}
	}

	got, err := q.mq.Take(ctx, client.TakeMessages{Queue: name, Wait: operation.Duration(time.Minute)})
	require.NoError(q.t, err)
	require.False(q.t, time.Now().Before(due), "it came %v early", time.Until(due))
	require.NoError(q.t, q.mq.Ack(ctx, name, got...))
	contents := append(q.drain(name, all-2), string(got[0].Bytes()))
	slices.SortFunc(contents, compareNumbers)
	require.Equal(q.t, numbers(all-1), contents)
}

func compareNumbers(a, b string) int {
	x, _ := strconv.Atoi(a)
	y, _ := strconv.Atoi(b)
	return x - y
}

// Every member of a group replies, regardless of its node.
func (q *queues) testAsk() {
	ctx, stop := context.WithCancel(q.t.Context())
	q.route("asked", client.TopicSpec{}, client.QueueSpec{}, "")
	ended := make(chan error, len(q.Nodes))
	for _, n := range q.Nodes {
		mq := q.ConnectTo(n.Native).MQ()
		go func() {
			ended <- mq.Subscribe(ctx, client.Subscription{Queue: "asked", Member: n.ID, Handle: func(ctx context.Context, m *client.Message) error {
				return mq.Reply(ctx, m, []byte(n.ID+" has "+string(m.Bytes())))
			}})
		}()
	}
	var answers []string
	wait.NoError(q.t, "all members reply", func() error {
		got, err := q.mq.Ask(ctx, client.AskMembers{Queue: "asked", Content: api.ContentOf([]byte("work"))})
		answers = nil
		for _, a := range got {
			answers = append(answers, string(a.Bytes()))
		}
		if err == nil && len(answers) < 3 {
			err = fmt.Errorf("%q", answers)
		}
		return err
	})
	slices.Sort(answers)
	require.Equal(q.t, []string{"n1 has work", "n2 has work", "n3 has work"}, answers)
	stop()
	for range q.Nodes {
		require.NoError(q.t, wait.Receive(q.t, "the subscription ends", ended))
	}
}

// All nodes are killed right after the last response. No message with a confirmed ack is redelivered, and
// no confirmed publish is lost.
func (q *queues) testConfirmed() {
	q.route("sure", client.TopicSpec{}, client.QueueSpec{AckWait: operation.Duration(time.Hour)}, "")
	q.publish("sure", "", 1000)
	messages, err := q.mq.Take(q.t.Context(), client.TakeMessages{Queue: "sure", Max: 1000, Wait: operation.Duration(time.Minute)})
	require.NoError(q.t, err)
	require.Len(q.t, messages, 1000)
	for half := range 2 {
		require.NoError(q.t, q.mq.Ack(q.t.Context(), "sure", messages[half*500:half*500+500]...))
	}
	q.publish("sure", "", 1000)
	q.RestartAll()
	require.Equal(q.t, numbers(1000), q.drain("sure", 1000))
}

// prepare creates the prepared messages for testPrepared, which runs later, when their producer is asked about them.
func (q *queues) prepare() client.Published {
	q.route("prepared", client.TopicSpec{Level: api.ExactlyOnce}, client.QueueSpec{}, "")
	p, err := q.mq.Prepare(q.t.Context(), client.Publication{Topic: "prepared", Producer: "shop", Messages: []client.NewMessage{client.NewMessageOf("", []byte("x"))}})
	require.NoError(q.t, err)
	return p
}

// A prepared message is invisible on every protocol, its producer is asked for the outcome, and a
// rollback discards it, also after a leader change.
func (q *queues) testPrepared(p client.Published) {
	ctx := q.t.Context()
	ask := func() {
		status, body := harness.Call(q.t, q.Follower(), http.MethodGet, "/v1/mq/topics/prepared/prepared?producer=shop&asked=true&wait=20s", "")
		require.Equal(q.t, http.StatusOK, status, body)
		require.Contains(q.t, body, p.IDs[0])
	}
	invisible := func() {
		require.Empty(q.t, q.drain("prepared", 0))
		_, body := harness.Call(q.t, q.Follower(), http.MethodGet, "/v1/mq/queues/prepared/messages", "")
		require.NotContains(q.t, body, p.IDs[0])
		consumer, err := q.jetStream(q.Follower(), "mq").Consumer(ctx, "prepared", "prepared")
		require.NoError(q.t, err)
		_, err = consumer.Next(jetstream.FetchMaxWait(100 * time.Millisecond))
		require.Error(q.t, err)
	}

	ask()
	invisible()
	leader := q.Leader()
	leader.Kill()
	ask()
	require.NoError(q.t, q.mq.Rollback(ctx, "prepared", p.IDs...))
	invisible()
	_, err := q.mq.Commit(ctx, "prepared", p.IDs...)
	require.Equal(q.t, errs.NotFound, errs.CodeOf(err), "%v", err)
	q.Restart(leader)
}

// Transactions combine a configuration change with its event while leaders are killed. Each takes effect
// atomically, once and in order. With NEKOQ_SOAK up to 200 leaders are killed.
func TestSoakCrossServiceTransactions(t *testing.T) {
	parallelUnlessSoaking(t)
	most, until := 3, time.Now().Add(soak(t, time.Hour))
	if soak(t, 0) > 0 {
		most = 200
	}
	c := startCluster(t, 3)
	q := &queues{cluster: c, t: t, mq: c.Client.MQ()}
	q.route("changes", client.TopicSpec{}, client.QueueSpec{}, "")

	ctx, stop := context.WithCancel(t.Context())
	type outcome struct{ done, unknown int }
	ended := make(chan outcome, 1)
	go func() {
		var o outcome
		for i := 0; ctx.Err() == nil; i++ {
			n := []byte(strconv.Itoa(i))
			_, err := c.Client.Transact(t.Context(), client.ConfigStep("default", "shop", "n", n), client.PublishStep("changes", client.NewMessageOf("n", n)),
				c.Client.KV().Txn().If(client.IfMissing(fmt.Sprintf("n/%08d", i))).Then(client.OpPut(fmt.Sprintf("n/%08d", i), n)).Step())
			if err != nil {
				t.Logf("%d: %v", i, err)
				o.unknown++
				continue
			}
			o.done++
		}
		ended <- o
	}()
	kills := 0
	for ; kills < most && time.Now().Before(until); kills++ {
		leader := c.Leader()
		pause(t.Context(), 50*time.Millisecond)
		leader.Kill()
		c.Restart(leader)
	}
	stop()
	o := <-ended

	var keys []string
	for kv, err := range c.Client.KV().All(t.Context(), "n/") {
		require.NoError(t, err)
		keys = append(keys, string(kv.Value))
	}
	events := q.drain("changes", len(keys))
	require.Equal(t, keys, events)
	require.GreaterOrEqual(t, len(keys), o.done)
	require.LessOrEqual(t, len(keys), o.done+o.unknown)
	status, body := harness.Call(t, c.Nodes[0], http.MethodGet, "/v1/warehouse/config/items/default/shop/n", "")
	require.Equal(t, http.StatusOK, status, body)
	require.Contains(t, body, fmt.Sprintf(`"number":%d`, len(keys)))
	t.Logf("%d leaders killed, %d transactions, %d without an answer", kills, o.done, o.unknown)
}

// The data directory of a LocalSwitch becomes the first node of a cluster, and others join. Keys, queued
// messages and clients' streams are then available on all nodes, whichever node fails.
func TestLocalSwitchGrowsToThree(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	alone := c.Nodes[0]
	ctx := t.Context()
	q := &queues{cluster: c, t: t, mq: c.Client.MQ()}
	q.route("orders", client.TopicSpec{}, client.QueueSpec{}, "")
	q.publish("orders", "", 100)
	_, err := c.Client.KV().Put(ctx, "k", []byte("v"))
	require.NoError(t, err)

	js := q.jetStream(alone, "")
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "FIRST"}) // its move waits for the cluster
	require.NoError(t, err)
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "OWN", Subjects: []string{"own.>"}, MaxAge: 8760 * time.Hour})
	require.NoError(t, err)
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "reader", AckPolicy: jetstream.AckExplicitPolicy})
	require.NoError(t, err)
	for i := range 100 {
		_, err := js.Publish(ctx, "own."+strconv.Itoa(i), []byte(strconv.Itoa(i)))
		require.NoError(t, err)
	}
	alone.Terminate()

	first, err := process.NewNekoq(process.Options{Bin: bin, Dir: c.Dir, Nodes: 1})
	require.NoError(t, err)
	c.Nodes = first
	c.Start()
	js = q.jetStream(first[0], "")
	wait.NoError(t, "a single-node cluster has the stream", func() error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := js.Stream(ctx, "OWN")
		return err
	})
	for _, id := range []string{"n2", "n3"} {
		n, err := process.JoinNekoq(process.Options{Bin: bin, Dir: c.Dir}, id, first)
		require.NoError(t, err)
		require.NoError(t, n.Start())
		c.Nodes = append(c.Nodes, n)
	}
	c.WaitReady()
	c.Client = c.ConnectTo(process.Endpoints(c.Nodes)...)
	q.mq = c.Client.MQ()

	js = q.jetStream(c.Nodes[2], "")
	wait.NoError(t, "the grown cluster has the stream", func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // a request that is too early gets no response
		defer cancel()
		moved, err := js.Stream(ctx, "OWN")
		if err != nil {
			return err
		}
		if moved.CachedInfo().State.Msgs != 100 {
			return fmt.Errorf("%d messages", moved.CachedInfo().State.Msgs)
		}
		consumer, err := moved.Consumer(ctx, "reader")
		if err != nil {
			return err
		}
		m, err := consumer.Next(jetstream.FetchMaxWait(15 * time.Second)) // a message that comes too late is lost to the next attempt
		if err == nil {
			require.Equal(t, "own.0", m.Subject())
		}
		return err
	})

	for _, n := range c.Nodes[1:] {
		c.AwaitRole(n.ID, "voter")
	}
	for _, n := range c.Nodes[1:] {
		c.write(n, "PUT", "/v1/warehouse/kv/voting", n.ID) // so that its log lists all voters
	}
	c.Nodes[0].Kill()
	kv, err := c.Client.KV().Get(ctx, "k")
	require.NoError(t, err)
	require.Equal(t, "v", string(kv.Value))
	require.Equal(t, numbers(100), q.drain("orders", 100))
}
