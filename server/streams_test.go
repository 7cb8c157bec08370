package server_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func (m *member) awaitStreams(what string, holds func(s *api.Streams) bool) (streams *api.Streams) {
	m.t.Helper()
	wait.NoError(m.t, what, func() error {
		if streams = get[api.Cluster](m.t, m.App, "/v1/system/cluster").Streams; streams == nil || !holds(streams) {
			return fmt.Errorf("the streams are %+v", streams)
		}
		return nil
	})
	return streams
}

func (m *member) needsAttention(code string) bool {
	notices := get[api.Attention](m.t, m.App, "/v1/system/attention").Notices
	return slices.ContainsFunc(notices, func(n api.Notice) bool { return n.Code == code })
}

// A stream with a single copy is named as an exception, protects its node, harms nothing else while that node
// is down, and is reported when it is lost. A fourth node, which has no NATS listener, reports the same.
func TestAStreamWithASingleCopy(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Nodes: 4, Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		if n.ID() != "n4" {
			n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
		}
	}})
	first, withoutNATS := &member{c.Nodes[0], t}, &member{c.Nodes[3], t}
	for name, replicas := range map[string]int{"single": 1, "triple": 3} {
		wait.NoError(t, "the stream is created", func() error {
			return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
				_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: replicas})
				return err
			})
		})
	}

	streams := withoutNATS.awaitStreams("one stream is an exception", func(s *api.Streams) bool {
		return s.Total == 2 && len(s.Affected) == 1 && s.Affected[0].State == api.StreamHealthy
	})
	require.Equal(t, 1, streams.Exceptions)
	require.Equal(t, "single", streams.Affected[0].Name)
	holder := streams.Affected[0].Current[0]

	path := "/v1/system/cluster/members/" + holder
	for _, call := range [][3]string{{"DELETE", path, ""}, {"PUT", path + "/maintenance", `{"on":true}`}} {
		code, body := request(t, call[0], withoutNATS.addr(), call[1], call[2])
		require.GreaterOrEqual(t, code, 400, body)
		require.Contains(t, body, "the last current copy of stream single")
	}

	lost := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodes.Node) bool { return n.ID() == holder })]
	lost.Stop()
	other := &member{c.Running()[0], t}
	other.awaitStreams("both streams suffer", func(s *api.Streams) bool { return s.NoLeader == 1 && s.UnderReplicated == 1 })
	require.True(t, other.needsAttention("streams_no_leader"))
	_, metrics := request(t, "GET", other.addr(), "/metrics", "")
	require.Contains(t, metrics, "\nnekoq_streams_may_fail 0\n")
	c.WaitReady()

	wait.NoError(t, "the removal is forced", func() error {
		if code, body := request(t, "DELETE", other.addr(), path+"?force=true", ""); code >= 300 {
			return fmt.Errorf("%d %s", code, body)
		}
		return nil
	})
	other.awaitStreams("the stream is lost", func(s *api.Streams) bool { return s.Lost == 1 && s.NoLeader == 0 })
	require.True(t, other.needsAttention("streams_lost"))

	wait.NoError(t, "it is deleted", func() error {
		return other.stream(func(ctx context.Context, js jetstream.JetStream) error { return js.DeleteStream(ctx, "single") })
	})
	other.awaitStreams("it is forgotten", func(s *api.Streams) bool { return s.Total == 1 && s.Lost == 0 })
}
