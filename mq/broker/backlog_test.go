package broker_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

func (n *node) metric(name string) float64 {
	n.t.Helper()
	res := httptest.NewRecorder()
	n.app.Handler().ServeHTTP(res, httptest.NewRequestWithContext(n.t.Context(), http.MethodGet, "http://localhost/metrics", nil))
	match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` (\S+)$`).FindStringSubmatch(res.Body.String())
	require.NotNil(n.t, match, "no metric %s", name)
	value, err := strconv.ParseFloat(match[1], 64)
	require.NoError(n.t, err)
	return value
}

func (n *node) stored(queue string) float64 {
	return float64(call(n, &api.GetQueue, &api.GetQueueRequest{Queue: queue}).Groups[0].Published)
}

func (n *node) burst(subject string, count, size int) {
	n.t.Helper()
	nc, data := n.connect(), make([]byte, size)
	routeThroughServer(n.t, nc, subject)
	for range count {
		require.NoError(n.t, nc.Publish(subject, data))
	}
	require.NoError(n.t, nc.FlushTimeout(wait.Timeout))
}

const droppedBacklog = `nekoq_nats_dropped_total{reason="backlog"}`

// The publisher is at another node than the backlog.
func TestBurstThrottlesPublisher(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	nodes[0].makeQueue("orders", "work", api.QueueSpec{})
	awaitIntake(t, nodes, "work")
	var leader, follower *node
	wait.For(t, "one node leads, and all listen for the topic", func() bool {
		leader = nil
		for _, n := range nodes {
			if n.app.Ready(t.Context()) != nil {
				return false
			}
			if d := server.Find[*broker.Door](n.app); d.HasBuffer("orders.>") {
				leader = n
			} else {
				follower = n
			}
		}
		return leader != nil && follower != nil
	})

	resume := server.Find[*broker.Door](leader.app).StallTopic("orders")
	defer resume()
	nc, sent := follower.connect(), make(chan int, 1)
	routeThroughServer(t, nc, "orders.new")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		count := 0
		for ctx.Err() == nil && count < 400_000 && nc.Publish("orders.new", nil) == nil {
			if count++; count%100 == 0 && nc.FlushTimeout(wait.Timeout) != nil {
				break
			}
		}
		sent <- count
	}()

	wait.For(t, "the publisher is held back", func() bool { return follower.metric("nekoq_nats_throttled_seconds_total") > 0 })
	_, err := follower.connect().Request("other", nil, wait.Timeout)
	require.ErrorIs(t, err, nats.ErrNoResponders, "other subjects go on")
	stop()
	resume()

	count := <-sent
	wait.For(t, "all is stored", func() bool { return leader.stored("work") == float64(count) })
}

func TestDroppedMessagesAreCounted(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	d := server.Find[*broker.Door](n.app)
	n.makeQueue("orders", "work", api.QueueSpec{})
	n.makeQueue("small", "small", api.QueueSpec{MaxMessages: 3})
	wait.For(t, "the node listens for the topics", func() bool { return d.HasBuffer("orders.>") && d.HasBuffer("small.>") })
	require.NoError(t, d.FlushBridge())

	n.burst("small.a", 10, 1)
	wait.For(t, "what a full queue rejects is counted", func() bool { return n.metric(`nekoq_nats_dropped_total{reason="rejected"}`) == 7 })

	require.NoError(t, d.LimitBuffer("orders.>", 10))
	resume := d.StallTopic("orders")
	defer resume()
	n.burst("orders.new", 5000, 1)
	wait.For(t, "drops are counted", func() bool { return n.metric(droppedBacklog) > 0 })
	resume()
	wait.For(t, "each message is stored or counted", func() bool { return n.stored("work")+n.metric(droppedBacklog) == 5000 })
}

// A member without a NATS listener does not keep the others' listeners closed.
func TestReadyNodeAcceptsNATSClients(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	t.Parallel()
	var listeners []string
	nodes := startThree(t, func(cfg *configs.Config) {
		cfg.NATS.Listen = ""
		if cfg.Node.ID != "n3" {
			cfg.NATS.Listen = ports.Addr(t)
			listeners = append(listeners, cfg.NATS.Listen)
		}
	})

	for _, addr := range listeners {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	}

	sub, err := nodes[0].connect().SubscribeSync("hello")
	require.NoError(t, err)
	wait.For(t, "the nodes are connected", func() bool { return server.Find[*broker.Door](nodes[1].app).HasInterest("hello") })
	require.NoError(t, nodes[1].connect().Publish("hello", nil))
	_, err = sub.NextMsg(wait.Timeout)
	require.NoError(t, err)
}
