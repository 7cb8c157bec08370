package broker_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/mq/broker/internal/table"
	"nekoq/server"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func recordStreams(t *testing.T, app *server.App, rows map[string]*table.Stream) {
	_, err := replica.Submit(replica.AsNode(t.Context(), "test"), app.Replica(), table.KindRecord, record.Encode(&table.Changes{Rows: rows}))
	require.NoError(t, err)
}

func TestARestoreDoesNotMissTheStreamOfADeletedEventLog(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	recordStreams(t, n.app, map[string]*table.Stream{"events": {IsLog: true}, "deleted": {IsLog: true}, "orders": {}})

	view, _, err := n.app.Replica().View(t.Context(), replica.Linearizable)
	require.NoError(t, err)
	defer view.Release()
	known, err := broker.KnownStreams(view)
	require.NoError(t, err)
	require.Equal(t, []string{"events", "orders"}, known)
}

func TestDeletingALostStreamEndsItsNotice(t *testing.T) {
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		enableNATS(&n.Config)
		nodes.TolerateStalls(&n.Config)
	}})
	app := c.Nodes[0].App
	js, err := jetstream.New((&node{t, app, c.Nodes[0].Client()}).connect(), patientAPI)
	require.NoError(t, err)
	countStreams := func() int {
		streams, err := server.Find[*broker.Door](app).Streams(t.Context(), true /* fresh */)
		if err != nil {
			return -1
		}
		return len(streams)
	}

	recordStreams(t, app, map[string]*table.Stream{"orders": {Store: "before the restore", Lost: time.Now().UnixNano()}})
	wait.For(t, "the stream is reported", func() bool { return countStreams() == 1 })
	wait.For(t, "it is forgotten", func() bool {
		require.Error(t, js.DeleteStream(attempt(t), "orders"))
		return countStreams() == 0
	})
}
