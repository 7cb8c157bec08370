package server_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/sleep"
	mqapi "nekoq/mq/api"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Apps declare their streams whenever they connect, also while the nodes of a restored or promoted cluster join.
func TestAStreamThatIsBeingMovedIsNeitherReplacedNorLeftOutSilently(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = loopback.Addr(t), "127.0.0.1:0"
	}})
	first, admin := &member{c.Nodes[0], t}, c.Nodes[0].Client()

	// Each declares its stream, and returns the position of a new message.
	useStream := func() (position string, err error) {
		err = first.stream(func(ctx context.Context, js jetstream.JetStream) error {
			ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			if _, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: 1}); err != nil {
				return err
			}
			ack, err := js.Publish(ctx, "ORDERS", nil)
			if err == nil {
				position = fmt.Sprint(ack.Sequence)
			}
			return err
		})
		return position, err
	}
	useLog := func() (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := client.Call(ctx, admin, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "events", TopicSpec: mqapi.TopicSpec{Kind: "log"}}); err != nil {
			return "", err
		}
		published, err := admin.MQ().Publish(ctx, "events", client.NewMessageOf("key", []byte("x")))
		if err != nil {
			return "", err
		}
		return published.IDs[0], nil
	}
	uses := []func() (string, error){useStream, useLog}
	for _, use := range uses {
		wait.NoError(t, "the first message is stored", func() error { _, err := use(); return err })
	}
	for i := range 5 { // these move first
		wait.NoError(t, "another stream is created", func() error {
			return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
				_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fmt.Sprint("A", i)})
				return err
			})
		})
	}

	// This one can never be moved.
	path := filepath.Join(first.Config.Node.DataDir, "nats", "alone", "parked", "abc")
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte("damaged"), 0o600))

	var apps sync.WaitGroup
	defer apps.Wait()
	growing, stop := context.WithCancel(t.Context())
	defer stop()
	for _, use := range uses {
		apps.Go(func() {
			for sleep.For(growing, 20*time.Millisecond) {
				position, _ := use()
				assert.NotEqual(t, "1", position)
			}
		})
	}
	(&member{c.Add(), t}).awaitStreams("all have moved", func(s *api.Streams) bool { return s.Total == 7 })
	stop()
	for _, use := range uses {
		wait.NoError(t, "it takes messages again", func() error { _, err := use(); return err })
	}

	third := &member{c.Add(), t}
	wait.NoError(t, "a backup on another node names what it lacks", func() error {
		_, manifest, err := third.incompleteBackup()
		return contains(fmt.Sprint(manifest.LeftOutOther, err), "yet to move")
	})
}
