package broker_test

import (
	"context"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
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
