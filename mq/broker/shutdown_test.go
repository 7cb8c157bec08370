package broker_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

// The leader stops while a webhook's request keeps it running.
func TestStoppingLeaderSendsItsClientsToOtherNodes(t *testing.T) {
	t.Parallel()
	three := startThree(t)
	at := slices.IndexFunc(three, func(n *node) bool { return n.app.Replica().IsLeader() })
	leader, other := three[at], three[(at+1)%3]
	other.makeQueue("orders", "work", api.QueueSpec{})
	other.makeQueue("events", "hook", api.QueueSpec{})
	awaitIntake(t, three, "work")

	requested, respond := make(chan struct{}, 1), make(chan struct{})
	target := loopback.Server(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		requested <- struct{}{}
		wait.Receive(t, "the end of the test", respond)
	}))
	call(other, &api.SetWebhook, &api.Webhook{Queue: "hook", URL: target.URL, Timeout: operation.Duration(10 * time.Minute)})
	other.publish(other.queues(), &nats.Msg{Subject: "events.first"})
	wait.Receive(t, "the request", requested)

	// A client of the leader waits for a message.
	leaderAddr, reconnected := leader.app.NATSAddr().String(), make(chan struct{}, 1)
	nc, err := dialNATS("nats://"+leaderAddr+",nats://"+other.app.NATSAddr().String(), nats.DontRandomize(),
		nats.ReconnectHandler(func(*nats.Conn) { reconnected <- struct{}{} }))
	require.NoError(t, err)
	defer nc.Close()
	js, err := jetstream.NewWithDomain(nc, "mq", patientAPI)
	require.NoError(t, err)
	work, err := js.Consumer(t.Context(), "orders", "work")
	require.NoError(t, err)
	pull, err := work.Fetch(1, jetstream.FetchMaxWait(time.Hour), jetstream.FetchHeartbeat(20*time.Minute))
	require.NoError(t, err)
	wait.For(t, "the pull has arrived", func() bool {
		info, err := work.Info(t.Context())
		return err == nil && info.NumWaiting == 1
	})

	stopped := make(chan error, 1)
	go func() { stopped <- leader.app.Stop(context.Background()) }()

	wait.Receive(t, "the client has moved", reconnected)
	_, err = net.Dial("tcp", leaderAddr)
	require.Error(t, err, "the port is closed")
	require.Nil(t, wait.Receive(t, "the end of the pull", pull.Messages()))
	require.NoError(t, pull.Error())

	// With a subscriber, a publish goes through the servers to the bridge of any node.
	_, err = nc.SubscribeSync("orders.>")
	require.NoError(t, err)
	for range 20 {
		other.publish(js, &nats.Msg{Subject: "orders.meanwhile"})
	}

	require.Empty(t, stopped, "the node waits for its webhook")
	close(respond)
	require.NoError(t, wait.Receive(t, "the stop", stopped))
}

// The caller would retry an interrupted call, although a responder has it.
func TestStoppingNodeFinishesItsCalls(t *testing.T) {
	t.Parallel()
	three := startThree(t)
	stopping, other := three[0], three[1]
	other.makeDirect("payments")
	requests, err := other.connect().SubscribeSync("payments")
	require.NoError(t, err)
	wait.For(t, "the responder is known", func() bool { return stopping.door().HasInterest("payments") })

	results := make(chan error, 2)
	go func() {
		_, err := stopping.client.MQ().Call(t.Context(), client.CallTopic{Topic: "payments", Timeout: operation.Duration(time.Minute)})
		results <- err
	}()
	go func() {
		response := httptest.NewRecorder()
		body := strings.NewReader(`{"timeout": "1m"}`)
		stopping.app.Handler().ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/v1/mq/topics/payments/call", body))
		if response.Code != http.StatusOK {
			results <- errors.New(response.Body.String())
			return
		}
		results <- nil
	}()
	var received []*nats.Msg
	for range cap(results) {
		m, err := requests.NextMsg(wait.Timeout)
		require.NoError(t, err)
		received = append(received, m)
	}

	httpAddr, stopped := stopping.app.HTTPAddr().String(), make(chan error, 1)
	go func() { stopped <- stopping.app.Stop(context.Background()) }()
	wait.For(t, "the port is closed", func() bool {
		conn, err := net.Dial("tcp", httpAddr)
		return err != nil || conn.Close() != nil
	})

	for _, m := range received {
		require.NoError(t, m.Respond([]byte("paid")))
	}
	for range received {
		require.NoError(t, wait.Receive(t, "the reply", results))
	}
	require.NoError(t, wait.Receive(t, "the stop", stopped))
}

// A consumer whose node has died reports a lost take, which cannot be returned without a leader.
func TestDirectMessagesDoNotWaitForLostTakes(t *testing.T) {
	t.Parallel()
	three := startThree(t)
	survivor := three[0]
	survivor.makeDirect("ticks", api.Binding{Queue: "prices"})
	for _, n := range three[1:] {
		require.NoError(t, n.app.Stop(t.Context()))
	}

	service := server.Find[*mq.Service](survivor.app)
	var received atomic.Bool
	go func() {
		take := api.TakeRequest{Queue: "prices", Wait: operation.Duration(time.Minute), ConsumerID: "process", TakeID: 2, LostTakes: 1}
		_, err := service.Take(t.Context(), &take)
		received.Store(err == nil)
	}()
	wait.For(t, "a message arrives", func() bool {
		_, _ = service.Publish(t.Context(), publication("ticks", "gold"))
		return received.Load()
	})
}
