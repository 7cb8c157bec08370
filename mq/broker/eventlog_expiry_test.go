package broker_test

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

const minKeepAge = 100 * time.Millisecond

func logKeptFor(age time.Duration) *api.SetTopicRequest {
	return &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log", KeepAge: operation.Duration(age)}}
}

func (n *node) logStream() *jetstream.StreamInfo {
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(n.t, err)
	var stream jetstream.Stream
	wait.NoError(n.t, "the stream responds", func() error {
		stream, err = js.Stream(attempt(n.t), "events")
		return err
	})
	return stream.CachedInfo()
}

// nats-server stamps messages with the real time, so the node's clock starts in the past.
func TestEventLogAgesByRetentionTime(t *testing.T) {
	t.Parallel()
	clock := fakeclock.New(time.Now().Add(-24 * time.Hour))
	n := startNode(t, server.Deps{Clock: clock}, nil)
	door := server.Find[*broker.Door](n.app)
	door.EndRetentionHold(t) // steps are recorded from the first tick on
	call(n, &api.SetTopic, logKeptFor(minKeepAge))
	require.Zero(t, n.logStream().Config.MaxAge)

	const old = 600 // several batches
	batch := publication("events", "old")
	batch.Messages = slices.Repeat(batch.Messages, old)
	call(n, &api.Publish, batch)
	stamped := n.logStream().State.LastTime
	wait.For(t, "the messages are old", func() bool { return time.Now().After(stamped.Add(minKeepAge)) })
	door.ExpireLog(t, "events")
	require.EqualValues(t, old, n.logStream().State.Msgs, "they are from the future")

	call(n, &api.Publish, publication("events", "young"))
	clock.Step(stamped.Add(minKeepAge).Sub(clock.Now()))
	door.ExpireLog(t, "events")
	require.EqualValues(t, old+1, n.logStream().State.Msgs, "retention waits")

	door.EndRetentionHold(t)
	door.ExpireLog(t, "events")
	require.EqualValues(t, old+1, n.logStream().State.FirstSeq)
	require.EqualValues(t, 1, n.logStream().State.Msgs)
}

// A client's max_age, like that of an earlier release, applies until the topic is set again.
func TestEventLogTakesOverMaxAge(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	topic := call(n, &api.SetTopic, logKeptFor(time.Second))
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	config := n.logStream().Config
	config.MaxAge, config.Metadata = 48*time.Hour, map[string]string{"team": "a"}
	_, err = js.UpdateStream(t.Context(), config)
	require.NoError(t, err)

	wait.For(t, "max_age is taken over", func() bool { return n.logStream().Config.MaxAge == 0 })
	require.Subset(t, n.logStream().Config.Metadata, map[string]string{"team": "a", "nekoq-keep-age": "48h0m0s"})

	unlimited := logKeptFor(0)
	unlimited.IfRevision = &topic.Revision
	call(n, &api.SetTopic, unlimited)
	require.NotContains(t, n.logStream().Config.Metadata, "nekoq-keep-age")
	require.Contains(t, n.logStream().Config.Metadata, "team")
}

func TestEventLogExpiresInCluster(t *testing.T) {
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		enableNATS(&n.Config)
		nodes.TolerateStalls(&n.Config)
		n.UseWallClock()
		if n.ID() != "n1" {
			n.SetClock(-5 * time.Minute)
		}
	}})
	n := &node{t, c.Nodes[0].App, c.Nodes[0].Client()}
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	wait.For(t, "the log has no max_age", func() bool {
		_, setErr := client.Call(t.Context(), n.client, &api.SetTopic, logKeptFor(minKeepAge))
		stream, err := js.Stream(attempt(t), "events")
		return setErr == nil && err == nil && stream.CachedInfo().Config.MaxAge == 0
	})
	wait.For(t, "the log has a leader and all its replicas", func() bool {
		group := n.logStream().Cluster
		return group != nil && group.Leader != "" && len(group.Replicas) == 2 && group.Replicas[0].Current && group.Replicas[1].Current
	})

	call(n, &api.Publish, publication("events", "a"))
	stamped := n.logStream().State.LastTime
	wait.For(t, "the message is old", func() bool { return time.Now().After(stamped.Add(minKeepAge)) })
	server.Find[*broker.Door](n.app).ExpireLog(t, "events")
	require.EqualValues(t, 1, n.logStream().State.Msgs, "this node's clock is ahead of the cluster's")

	for _, member := range c.Nodes {
		member.SetClock(0)
	}
	wait.For(t, "the message is purged", func() bool {
		page, err := client.Call(attempt(t), n.client, &api.ReadLog, &api.LogRequest{Topic: "events"})
		return err == nil && len(page.Messages) == 0
	})
}
