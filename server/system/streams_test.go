package system

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
)

func TestStreamsKeepTheNodesThatTheyNeed(t *testing.T) {
	const lastCopy, quorum = "the last current copy of stream s", "the quorum of stream s"
	for _, c := range []struct {
		replicas, current, inMaintenance string
		removal, stop                    string // the loss without n1
	}{
		{replicas: "n1 n2 n3", current: "n1 n2 n3"},
		{replicas: "n1 n2 n3", current: "n2 n3"},
		{replicas: "n2", current: "n2"},
		{replicas: "n1 n2 n3", current: "n1 n2", removal: quorum, stop: quorum},
		{replicas: "n1 n2 n3", current: "n1 n2 n3", inMaintenance: "n2", stop: quorum},
		{replicas: "n1 n2", current: "n1 n2", stop: quorum},
		{replicas: "n1 n2", current: "n1", removal: lastCopy, stop: lastCopy},
		{replicas: "n1", current: "n1", removal: lastCopy, stop: lastCopy},
		{replicas: "n1", removal: lastCopy, stop: lastCopy},
		{removal: lastCopy, stop: lastCopy},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			source := StreamSource(func(_ context.Context, fresh bool) ([]api.Stream, error) {
				require.True(t, fresh)
				return []api.Stream{
					{Name: "s", Replicas: strings.Fields(c.replicas), Current: strings.Fields(c.current)},
					{Name: "gone", State: api.StreamLost},
				}, nil
			})
			check := func(loss string, err error) {
				if loss == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, loss+";")
				}
			}

			check(c.removal, source.check(t.Context(), "removing", "n1", nil, 1))
			check(c.stop, source.CheckMaintenance(t.Context(), "n1", strings.Fields(c.inMaintenance)))
		})
	}
}

func TestTheSummaryOfStreamsIsBoundedAndListsTheWorstFirst(t *testing.T) {
	streams := []api.Stream{{Name: "safe", State: api.StreamHealthy, MayFail: 1}, {Name: "single", State: api.StreamHealthy}}
	for i := range 2 * maxAffectedStreams {
		streams = append(streams, api.Stream{Name: fmt.Sprint("s", i), State: api.StreamUnderReplicated})
	}
	streams = append(streams, api.Stream{Name: "100%d", State: api.StreamLost})

	summary := summarize(streams, 1)
	require.Equal(t, 202, summary.Exceptions)
	require.Len(t, summary.Affected, maxAffectedStreams)

	var texts []string
	for _, n := range checkStreams(&api.Cluster{Streams: summary}) {
		texts = append(texts, n.Text)
	}
	require.Equal(t, []string{
		"The cluster has lost the messages of stream 100%d",
		"The cluster lacks a current replica of 200 streams (s0, s1, s2, s3, s4, …)",
	}, texts)
}

func TestARefusalNamesTheCommandsThatCopyWhatOnlyTheNodeHas(t *testing.T) {
	all := []string{"n1", "n2", "n3"}
	source := StreamSource(func(context.Context, bool) ([]api.Stream, error) {
		return []api.Stream{
			{Name: "KV_flags", Replicas: all[:1], Current: all[:1]},
			{Name: "it's;$x", Replicas: all[:1], Current: all[:1]},
			{Name: "orders", Replicas: all, Current: all, SingleConsumers: []api.SingleConsumer{{Name: "billing", Node: "n1"}}},
			{Name: "down", Replicas: all[1:2]},
		}, nil
	})

	require.ErrorContains(t, source.check(t.Context(), "removing", "n1", nil, 1), "`nats stream edit KV_flags --replicas 2 -f`, "+
		"`nats stream edit 'it'\\''s;$x' --replicas 2 -f`, `nats consumer edit orders billing --replicas 3 -f`")
	require.ErrorContains(t, source.CheckMaintenance(t.Context(), "n1", nil), "`nats stream edit KV_flags --replicas 3 -f`")

	// Nothing can be copied from a node that is down.
	require.ErrorContains(t, source.check(t.Context(), "removing", "n2", nil, 1), "stream down; wait for missing replicas")
}
