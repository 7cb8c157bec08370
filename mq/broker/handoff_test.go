package broker_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// routeThroughServer adds a subscriber, so that the listener leaves publishes to nats-server.
func routeThroughServer(t testing.TB, nc *nats.Conn, subject string) {
	t.Helper()
	sub, err := nc.Subscribe(subject, func(*nats.Msg) {})
	require.NoError(t, err)
	require.NoError(t, sub.AutoUnsubscribe(1))
}

// rawClient speaks the NATS protocol without a library.
type rawClient struct {
	t     testing.TB
	conn  net.Conn
	lines *bufio.Reader
}

func (n *node) dialRaw(options string) *rawClient {
	conn, err := net.Dial("tcp", n.app.NATSAddr().String())
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(n.t, conn.SetDeadline(time.Now().Add(wait.Timeout)))

	c := &rawClient{n.t, conn, bufio.NewReader(conn)}
	c.send("CONNECT "+options, "PING")
	for c.next() != "PONG" {
	}
	return c
}

func (c *rawClient) send(lines ...string) {
	_, err := io.WriteString(c.conn, strings.Join(lines, "\r\n")+"\r\n")
	require.NoError(c.t, err)
}

func (c *rawClient) next() string {
	for {
		line, err := c.lines.ReadString('\n')
		require.NoError(c.t, err)
		if line != "PING\r\n" && !strings.HasPrefix(line, "INFO ") {
			return strings.TrimSuffix(line, "\r\n")
		}
	}
}

func (c *rawClient) expect(patterns ...string) {
	c.t.Helper()
	for _, pattern := range patterns {
		require.Regexp(c.t, "^"+pattern+"$", c.next())
	}
}

func numbers(n int) (texts []string) {
	for i := range n {
		texts = append(texts, strconv.Itoa(i))
	}
	return texts
}

func TestListenerServesQueuesWithoutTheServer(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	js, d := n.queues(), server.Find[*broker.Door](n.app)
	work, err := js.Consumer(t.Context(), "orders", "work")
	require.NoError(t, err)

	const count = 50
	before := d.RoutedMessages()
	for _, text := range numbers(count) {
		n.publish(js, &nats.Msg{Subject: "orders.new", Data: []byte(text)})
		m := fetchOne(t, work)
		require.Equal(t, text, string(m.Data()))
		require.NoError(t, m.DoubleAck(t.Context()))
	}

	require.Less(t, d.RoutedMessages()-before, uint64(count), "only the broker's own requests")
	listed, stats := n.nats().Connections[0], js.Conn().Stats()
	require.EqualValues(t, stats.OutMsgs, listed.In)
	require.EqualValues(t, stats.InMsgs, listed.Out)
}

func TestPullWithMaxBytesCostsTheSameAmongManyMessages(t *testing.T) {
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	work, err := n.queues().Consumer(t.Context(), "orders", "work")
	require.NoError(t, err)

	batch := slices.Repeat([]api.NewMessage{{Content: api.Content{Data: make([]byte, 4000)}}}, 40)
	growth.CheckConstant(t, 1, func(int) { call(n, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: batch}) }, func() {
		fetched, err := work.FetchBytes(10_000)
		require.NoError(t, err)
		received := 0
		for range fetched.Messages() {
			received++
		}
		require.Equal(t, 2, received)
	})
}

func TestSubscribersThatComeAndGoKeepTheOrder(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	t.Parallel()
	three := startThree(t)
	three[0].makeQueue("orders", "work", api.QueueSpec{})
	awaitIntake(t, three, "work")

	texts := numbers(300)
	for i, group := range []string{"", "auditors", ""} {
		nc := three[i].connect()
		publish := func(texts []string) {
			for _, text := range texts {
				require.NoError(t, nc.Publish("orders.new", []byte(text)))
			}
		}

		publish(texts[:100])
		sub, err := nc.QueueSubscribeSync("orders.*", group)
		require.NoError(t, err)
		require.NoError(t, sub.AutoUnsubscribe(100))
		publish(texts[100:])

		for _, text := range texts[100:200] {
			require.Equal(t, text, string(next(t, sub).Data))
		}
		require.Equal(t, texts, three[i].takeTexts("work", len(texts)))
	}
}

func TestHandoffHonoursTheProtocol(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	const pubAck, modern = `\{"stream":"orders","seq":\d+,"domain":"mq"\}`, `{"verbose":false,"headers":true}`

	verbose := n.dialRaw(`{"verbose":true,"headers":true}`)
	verbose.send("SUB _INBOX.a.* 1", "hpub\torders _INBOX.a.1 18 20", "NATS/1.0", "A: b", "", "hi")
	verbose.expect(`\+OK`, `\+OK`, `MSG _INBOX.a.1 1 \d+`, pubAck)

	withoutHeaders := n.dialRaw(`{"verbose":false}`)
	withoutHeaders.send("SUB _INBOX.b 1", "PUB $JS.mq.API.CONSUMER.MSG.NEXT.orders.work _INBOX.b 0", "")
	withoutHeaders.expect(`MSG orders 1 \$JS.ACK\S+ 2`, "hi")

	c := n.dialRaw(modern)
	c.send("PUB orders _INBOX.a.2 0", "")
	verbose.expect(`MSG _INBOX.a.2 1 \d+`, pubAck)

	c.send("SUB _INBOX.c 1", "UNSUB 1 1", "SUB custom 2", "PUB orders _INBOX.c 0", "", "PUB orders _INBOX.c 0", "", "PUB orders custom 0", "")
	c.expect(`MSG _INBOX.c 1 \d+`, pubAck, `MSG custom 2 \d+`, pubAck)

	c.send("PUB orders $JS.API.INFO 0", "")
	c.expect("-ERR 'Permissions Violation for Publish with Reply.*")

	c.send("CONNECT "+modern, "SUB _INBOX.d 3", "PUB orders _INBOX.d 0", "")
	c.expect(`MSG _INBOX.d 3 \d+`, pubAck)

	wrongSize := n.dialRaw(modern)
	wrongSize.send("PUB orders 1", "ab")
	wrongSize.expect("-ERR 'Unknown Protocol Operation'")
	require.EqualValues(t, 6, n.stored("work"))
}

func TestAcknowledgementsNeedPermissionOnTheirQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("bills", "mine", api.QueueSpec{})
	n.makeQueue("bills", "theirs", api.QueueSpec{})
	call(n, &api.Publish, publication("bills", "a"))
	theirs, err := n.queues().Consumer(t.Context(), "bills", "theirs")
	require.NoError(t, err)
	ack := fetchOne(t, theirs).Reply()

	n.enableAuth()
	nc := connectAs(t, n.app.NATSAddr().String(), n.addUser("clerk", "allow read,consume queue/mine"))
	for _, subject := range []string{ack, "bills.new", "$JS.mq.API.CONSUMER.MSG.NEXT.bills.theirs"} {
		require.NoError(t, nc.Publish(subject, nil))
		requireViolation(t, nc, subject)
	}

	_, err = nc.Request(strings.Replace(ack, ".theirs.", ".mine.", 1), nil, wait.Timeout)
	require.ErrorIs(t, err, nats.ErrNoResponders)
	require.Zero(t, call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "theirs"}).Groups[0].Acked)
}

func TestFullBatcherThrottlesAndLosesNothing(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	d := server.Find[*broker.Door](n.app)
	resume := d.StallTopic("orders")
	defer resume()

	nc := n.connect()
	for range 2500 {
		require.NoError(t, nc.Publish("orders", nil))
	}
	wait.For(t, "the batcher is full", func() bool { return d.IsBatcherFull("orders") })
	_, err := n.connect().Request("other", nil, wait.Timeout)
	require.ErrorIs(t, err, nats.ErrNoResponders, "other connections go on")
	require.False(t, d.IsQueueMemoryFree())

	resume()
	wait.For(t, "all is stored", func() bool { return n.stored("work") == 2500 })
	require.Zero(t, n.metric(droppedBacklog))
	wait.For(t, "the memory is released", d.IsQueueMemoryFree)
}

func TestPullOnAFollowerSurvivesALeaderChange(t *testing.T) {
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { enableNATS(&n.Config) }})
	leader := c.Leader()
	var followers []*node
	for _, n := range c.Running(leader) {
		followers = append(followers, &node{t, n.App, n.Client()})
	}
	followers[0].makeQueue("orders", "work", api.QueueSpec{})

	var batches []jetstream.MessageBatch
	for i, n := range followers {
		work, err := n.queues().Consumer(t.Context(), "orders", "work")
		require.NoError(t, err)
		batch, err := work.Fetch(1, jetstream.FetchMaxWait(time.Hour), jetstream.FetchHeartbeat(10*time.Minute))
		require.NoError(t, err)
		batches = append(batches, batch)

		wait.For(t, fmt.Sprint(i+1, " pulls wait"), func() bool {
			info, err := work.Info(t.Context())
			return err == nil && info.NumWaiting == i+1
		})
	}

	leader.Stop()
	c.Leader(leader)
	for range batches {
		call(followers[0], &api.Publish, publication("orders", "a"))
	}
	for _, batch := range batches {
		require.NotNil(t, wait.Receive(t, "a message for the first pull", batch.Messages()))
	}
}

func TestOrdinaryStreamNamedLikeTheDomainGetsItsAcknowledgements(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	js, err := jetstream.New(n.connect(), jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: broker.Domain, Subjects: []string{"jobs"}})
	require.NoError(t, err)
	work, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "work"})
	require.NoError(t, err)

	n.publish(js, &nats.Msg{Subject: "jobs"})
	require.NoError(t, fetchOne(t, work).DoubleAck(t.Context()))
}

func TestReplacedBridgeKeepsThePublishesOfAThrottledClientInOrder(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	d := server.Find[*broker.Door](n.app)
	resume := d.StallTopic("orders")
	defer resume()

	nc, texts := n.connect(), numbers(2100)
	for _, text := range texts {
		require.NoError(t, nc.Publish("orders", []byte(text)))
	}
	wait.For(t, "the batcher is full", func() bool { return d.IsBatcherFull("orders") })
	d.ReplaceBridge(t)

	resume()
	wait.For(t, "all is stored", func() bool { return int(n.stored("work")) == len(texts) })
	var stored []string
	for range 3 {
		for _, m := range call(n, &api.Take, &api.TakeRequest{Queue: "work", Max: len(texts) / 3}).Messages {
			stored = append(stored, string(m.Bytes()))
		}
	}
	require.Equal(t, texts, stored)
}

func TestFailedDeliveryReplacesTheBridge(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})

	wait.For(t, "the bridge is replaced", server.Find[*broker.Door](n.app).FailDelivery())
	n.publish(n.queues(), &nats.Msg{Subject: "orders"})
}

func TestUnreadDeliveriesCountTowardsRequestMemory(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	js := n.queues()
	for range 32 {
		n.publish(js, &nats.Msg{Subject: "orders", Data: make([]byte, 768<<10)})
	}
	isReserved := func() bool {
		used, _ := server.Find[*broker.Door](n.app).RequestMemory().Usage()
		return used > 0
	}

	c := n.dialRaw(`{"verbose":false,"headers":true}`)
	c.send("SUB _INBOX.a 1", "PUB $JS.mq.API.CONSUMER.MSG.NEXT.orders.work _INBOX.a 3", "999")
	wait.For(t, "the pull holds memory", isReserved)

	require.NoError(t, c.conn.Close())
	wait.For(t, "the memory is released", func() bool { return !isReserved() })
}

func TestPullEndsWithItsPermission(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	n.enableAuth()
	url, token := n.app.NATSAddr().String(), n.addUser("clerk", "allow read,consume queue/work")
	d := server.Find[*broker.Door](n.app)

	before := connectAs(t, url, token, nats.NoReconnect())
	subscribe(t, before, "_INBOX.kept", "")
	require.NoError(t, before.PublishRequest("$JS.mq.API.CONSUMER.MSG.NEXT.orders.work", "_INBOX.kept", nil))
	wait.For(t, "the pull waits", d.HasPulls)

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow write topic/orders"}})
	wait.For(t, "the client is disconnected", before.IsClosed)
	subscribe(t, connectAs(t, url, token), "_INBOX.kept", "")

	call(n, &api.Publish, publication("orders", "secret"))
	wait.For(t, "the pull ends", func() bool { return !d.HasPulls() })
	require.Len(t, call(n, &api.Take, &api.TakeRequest{Queue: "work"}).Messages, 1, "nobody has received it")
}
