package naming

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
)

func TestThePlanFollowsTheNodesShareOfChecks(t *testing.T) {
	cluster := registry.ClusterView{Owns: func(uint64) bool { return true }}
	c := &checkScheduler{
		clusterView: func() registry.ClusterView { return cluster },
		catalog:     newTestCatalog(t),
		topArea:     func(area string) string { return area },
		ttls:        &ttlTimers{byCheck: map[checkKey]*ttlTimer{}},
		tasks:       map[checkKey]*checkTask{},
	}
	addEphemeral(c.catalog.registry, "x", ttlCheck, api.Check{Name: "port", Type: "tcp", Interval: duration(1000)})

	for range 2 { // the second round reuses the plan
		c.plan(time.Now())
		require.Equal(t, []checkKey{{rootArea, "web", "x", "port"}}, slices.Collect(maps.Keys(c.tasks)))
		require.Contains(t, c.ttls.byCheck, ttlKey)
	}

	cluster = registry.ClusterView{LiveHash: 1, Owns: func(uint64) bool { return false }}
	c.plan(time.Now())
	require.Empty(t, c.tasks)
}

func TestALoopbackCheckFailsWhileItsNodeIsLost(t *testing.T) {
	silence := map[string]time.Duration{"lost": time.Hour}
	cluster := registry.ClusterView{
		Silent:    func(node string) time.Duration { return silence[node] },
		LostAfter: time.Minute,
		Removed:   func(string) bool { return false },
		Owns:      func(uint64) bool { return true },
	}
	c := &checkScheduler{node: "a", clustered: true, sealer: &checkSealer{}} // without a runner, which it must not need
	spec := &checkSpec{addr: "127.0.0.1:80", check: api.Check{Type: "tcp", CheckOptions: api.CheckOptions{Localhost: "127.0.0.1"}}}

	require.True(t, c.owns(checkKey{}, spec, "a", cluster))
	require.False(t, c.owns(checkKey{}, spec, "live", cluster))
	require.True(t, c.owns(checkKey{}, spec, "lost", cluster))

	status, output := c.probe(t.Context(), spec)
	require.Equal(t, api.Critical, status)
	require.Contains(t, output, "node lost is down")
}
