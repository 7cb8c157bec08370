package server_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// readers are streams and consumers that have begun to read other streams. Each names the bodies that it must
// deliver once a fourth message follows the first three.
var readers = []struct {
	stream   jetstream.StreamConfig
	consumer jetstream.ConsumerConfig
	acks     []bool // for the first deliveries
	want     []string
}{
	{stream: workQueueOf("a-drained", jetstream.StreamSource{}), acks: []bool{true, true, true}, want: []string{"4"}},
	{stream: workQueueOf("z-gaps", jetstream.StreamSource{FilterSubject: "origin"}), acks: []bool{false, true, true}, want: []string{"1", "4"}},
	{
		stream: workQueueOf("renamed", jetstream.StreamSource{SubjectTransforms: []jetstream.SubjectTransformConfig{
			{Source: "origin", Destination: "renamed"}, {Source: "unused"},
		}}),
		acks: []bool{true, true, true}, want: []string{"4"},
	},
	{
		stream: jetstream.StreamConfig{Name: "from-queue", Sources: []*jetstream.StreamSource{{Name: "queue"}}},
		acks:   []bool{true, true}, want: []string{"3", "4"},
	},
	{stream: jetstream.StreamConfig{Name: "mirror", Mirror: &jetstream.StreamSource{Name: "origin"}}, acks: []bool{true}, want: []string{"2", "3", "4"}},
	{stream: jetstream.StreamConfig{Name: "all"}, consumer: jetstream.ConsumerConfig{MemoryStorage: true}, acks: []bool{true}, want: []string{"2", "3", "4"}},
	{
		stream: jetstream.StreamConfig{Name: "new"}, consumer: jetstream.ConsumerConfig{MemoryStorage: true, DeliverPolicy: jetstream.DeliverNewPolicy},
		acks: []bool{true}, want: []string{"2", "3", "4"},
	},
	{
		stream: jetstream.StreamConfig{Name: "last"}, consumer: jetstream.ConsumerConfig{MemoryStorage: true, DeliverPolicy: jetstream.DeliverLastPolicy},
		acks: []bool{true, true, true}, want: []string{"4"},
	},
	{
		stream:   jetstream.StreamConfig{Name: "interest", Retention: jetstream.InterestPolicy},
		consumer: jetstream.ConsumerConfig{MemoryStorage: true}, acks: []bool{true}, want: []string{"2", "3", "4"},
	},
	{
		stream:   jetstream.StreamConfig{Name: "work", Retention: jetstream.WorkQueuePolicy},
		consumer: jetstream.ConsumerConfig{MemoryStorage: true}, acks: []bool{false, true}, want: []string{"1", "3", "4"},
	},
}

var otherStreams = []jetstream.StreamConfig{
	{Name: "origin", Subjects: []string{"origin", "unused"}},
	{Name: "queue", Retention: jetstream.WorkQueuePolicy},
	{
		Name: "sealed", Subjects: []string{"sealed"}, Sources: []*jetstream.StreamSource{{Name: "origin"}},
		RePublish:        &jetstream.RePublish{Source: "sealed", Destination: "echo"},
		SubjectTransform: &jetstream.SubjectTransformConfig{Source: "sealed", Destination: "other"},
	},
}

func workQueueOf(name string, source jetstream.StreamSource) jetstream.StreamConfig {
	source.Name = "origin"
	return jetstream.StreamConfig{Name: name, Retention: jetstream.WorkQueuePolicy, Sources: []*jetstream.StreamSource{&source}}
}

func publishToReaders(t *testing.T, js jetstream.JetStream, body string) {
	for _, subject := range []string{"origin", "queue", "all", "new", "last", "interest", "work"} {
		wait.NoError(t, "the publish succeeds", func() error {
			_, err := js.Publish(t.Context(), subject, []byte(body), jetstream.WithMsgID(body))
			return err
		})
	}
}

func startReaders(t *testing.T, js jetstream.JetStream) {
	for _, config := range otherStreams {
		_, err := js.CreateStream(t.Context(), config)
		require.NoError(t, err)
	}
	sealed := otherStreams[2]
	sealed.Sealed = true
	_, err := js.UpdateStream(t.Context(), sealed)
	require.NoError(t, err)

	var consumers []jetstream.Consumer
	for _, r := range readers {
		s, err := js.CreateStream(t.Context(), r.stream)
		require.NoError(t, err)
		r.consumer.Durable, r.consumer.AckWait = "reader", time.Second
		c, err := s.CreateConsumer(t.Context(), r.consumer)
		require.NoError(t, err)
		consumers = append(consumers, c)
	}
	ahead, err := js.CreateConsumer(t.Context(), "interest", jetstream.ConsumerConfig{Durable: "ahead"})
	require.NoError(t, err)

	for _, body := range []string{"1", "2", "3"} {
		publishToReaders(t, js, body)
	}
	settle := func(c jetstream.Consumer, acks []bool) {
		batch, err := c.Fetch(len(acks), jetstream.FetchMaxWait(wait.Timeout))
		require.NoError(t, err)
		for _, ack := range acks {
			m := <-batch.Messages()
			if ack {
				require.NoError(t, m.DoubleAck(t.Context()))
			}
		}
	}
	settle(ahead, []bool{true, true, true})
	for i, r := range readers {
		settle(consumers[i], r.acks)
	}
}

func requireReadersContinue(t *testing.T, js jetstream.JetStream) {
	publishToReaders(t, js, "4")
	for _, r := range readers {
		var got []string
		wait.NoError(t, r.stream.Name+" delivers the rest", func() error {
			c, err := js.Consumer(t.Context(), r.stream.Name, "reader")
			if err != nil {
				return err
			}
			require.Equal(t, r.consumer.MemoryStorage, c.CachedInfo().Config.MemoryStorage)
			if m, err := c.Next(jetstream.FetchMaxWait(time.Second)); err == nil && m.DoubleAck(t.Context()) == nil {
				got = append(got, string(m.Data()))
			}
			if slices.ContainsFunc(r.want, func(body string) bool { return !slices.Contains(got, body) }) {
				return fmt.Errorf("it delivered %v", got)
			}
			return nil
		})
		require.Subset(t, r.want, got, r.stream.Name)
	}

	wait.For(t, "the interest retention is back", func() bool {
		s, err := js.Stream(t.Context(), "interest")
		return err == nil && s.CachedInfo().Config.Retention == jetstream.InterestPolicy
	})
}

func TestSourcesAndMemoryConsumersContinueAfterARestore(t *testing.T) {
	t.Parallel()
	original, _ := startSwitch(t, t.TempDir(), nil)
	js, disconnect := jetStream(t, original)
	defer disconnect()
	startReaders(t, js)

	dir := t.TempDir()
	_, err := restoreBackup(t, takeBackup(t, original.Client()), dir)
	require.NoError(t, err)
	restored, _ := startSwitch(t, dir, nil)
	js, disconnect = jetStream(t, restored)
	defer disconnect()
	requireReadersContinue(t, js)
}

func TestSourcesAndMemoryConsumersContinueInAGrownCluster(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = loopback.Addr(t), "127.0.0.1:0"
	}})
	connect := func(n *nodes.Node, timeout time.Duration) jetstream.JetStream {
		wait.NoError(t, "JetStream responds", func() error {
			return (&member{n, t}).stream(func(ctx context.Context, js jetstream.JetStream) error {
				_, err := js.AccountInfo(ctx)
				return err
			})
		})
		conn, err := nats.Connect(n.Config.NATS.Listen, nats.Timeout(wait.Timeout))
		require.NoError(t, err)
		t.Cleanup(conn.Close)
		js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(timeout))
		require.NoError(t, err)
		return js
	}
	startReaders(t, connect(c.Nodes[0], wait.Timeout))

	c.Add()
	c.Add()
	first := &member{c.Nodes[0], t}
	first.awaitStreams("all have three replicas", func(s *api.Streams) bool { return s.Total == len(readers)+len(otherStreams) && len(s.Affected) == 0 })
	first.Stop()
	requireReadersContinue(t, connect(c.Nodes[1], 5*time.Second)) // a request during an election gets no response
}
