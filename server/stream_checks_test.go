package server_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func (m *member) awaitCheck(name string, want int) {
	m.t.Helper()
	wait.NoError(m.t, "the check "+name+" has its result", func() error {
		req, err := http.NewRequestWithContext(m.t.Context(), "GET", "http://"+m.addr()+"/readyz", nil)
		require.NoError(m.t, err)
		req.Header.Set("Nekoq-Check", name)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != want {
			return errors.New(resp.Status)
		}
		return nil
	})
}

// The command that a refused removal names lets the node go, and the stream keeps its messages.
func TestANodeLeavesOnceItsOnlyCopyOfAStreamIsCopied(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
	}})
	setReplicas := func(m *member, replicas int) {
		wait.NoError(t, "the stream has its replicas and a message", func() error {
			return m.stream(func(ctx context.Context, js jetstream.JetStream) error {
				if _, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "single", Replicas: replicas}); err != nil {
					return err
				}
				_, err := js.Publish(ctx, "single", []byte(fmt.Sprint(replicas)))
				return err
			})
		})
	}
	first := &member{c.Nodes[0], t}
	setReplicas(first, 1)
	streams := first.awaitStreams("the stream is an exception", func(s *api.Streams) bool {
		return len(s.Affected) == 1 && s.Affected[0].State == api.StreamHealthy
	})
	holder := streams.Affected[0].Current[0]
	other := &member{c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodes.Node) bool { return n.ID() != holder })], t}

	// A stream with one replica holds up neither an update nor an eviction.
	for _, n := range c.Nodes {
		m := &member{n, t}
		m.awaitCheck("streams", http.StatusOK)
		m.awaitCheck("stop", http.StatusOK)
	}
	other.awaitCheck("misspelt", http.StatusBadRequest)

	path := "/v1/system/cluster/members/" + holder
	_, body := request(t, "DELETE", other.addr(), path, "")
	require.Contains(t, body, "nats stream edit single --replicas 2 -f")

	setReplicas(other, 2)
	wait.NoError(t, "the node is removed", func() error {
		code, body := request(t, "DELETE", other.addr(), path, "")
		if _, remains := other.nodes()[holder]; remains {
			return fmt.Errorf("%d %s", code, body)
		}
		return nil
	})

	other.awaitStreams("the stream is healthy", func(s *api.Streams) bool { return s.Total == 1 && s.UnderReplicated+s.NoLeader+s.Lost == 0 })
	wait.NoError(t, "the first message is there", func() error {
		return other.stream(func(ctx context.Context, js jetstream.JetStream) error {
			stream, err := js.Stream(ctx, "single")
			if err != nil {
				return err
			}
			msg, err := stream.GetMsg(ctx, 1)
			if err == nil {
				require.Equal(t, "1", string(msg.Data))
			}
			return err
		})
	})
}
