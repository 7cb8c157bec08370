package query

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/traces/api"
)

func TestSucceededLeavesOutTracesThatFailedOnAnyNode(t *testing.T) {
	a, b, c := startCluster(t)

	// Each trace has a good span on node a, and trace n takes n seconds. Traces 11 to 60 also have a failed span.
	for n := 1; n <= 60; n++ {
		a.spans(n, 1, time.Duration(n)*time.Second, false)
	}
	a.spans(11, 20, time.Millisecond, true)
	b.spans(31, 30, time.Millisecond, true)

	find := func(limit int) (ids []string, list *api.TraceList) {
		list, err := c.findTraces(t.Context(), &api.FindRequest{Succeeded: true, Order: api.Slowest, Limit: limit})
		require.NoError(t, err)
		require.False(t, list.Incomplete)
		for _, match := range list.Traces {
			ids = append(ids, match.TraceID)
		}
		return ids, list
	}
	var slowestFirst []string
	for n := 10; n >= 1; n-- {
		slowestFirst = append(slowestFirst, fmt.Sprintf("%02x%030x", n, 0))
	}

	for _, limit := range []int{1, 3, 10, 11, 1000} {
		ids, _ := find(limit)
		require.Equal(t, slowestFirst[:min(limit, 10)], ids, "limit %d", limit)
	}

	b.down.Store(true)
	_, list := find(3)
	require.Equal(t, []string{"b"}, list.MissingNodes)
}
