package naming

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
)

func newTestCache(t *testing.T, cfg Config) *queryCache {
	return &queryCache{
		catalog: newTestCatalog(t),
		indexes: &indexGenerator{},
		config:  func() *Config { return &cfg },
		clock:   clock.System(),
	}
}

func queryWeb(t *testing.T, q *queryCache) *api.Instances {
	resp, err := q.query("web", &api.Filter{})
	require.NoError(t, err)
	return resp
}

func TestAResponseIsSharedUntilItsServiceChanges(t *testing.T) {
	q := newTestCache(t, DefaultConfig())
	addEphemeral(q.catalog.registry, "x")
	before := queryWeb(t, q)
	require.Same(t, before, queryWeb(t, q))

	addEphemeral(q.catalog.registry, "y")
	after := queryWeb(t, q)
	require.Len(t, after.Instances, 2)
	require.Greater(t, after.Index, before.Index)
}

func TestAnEvictedResponseKeepsItsIndex(t *testing.T) {
	q := newTestCache(t, Config{AnswerBytes: 1})
	addEphemeral(q.catalog.registry, "x")
	before := queryWeb(t, q)

	q.evict()
	require.Zero(t, q.bytes.Load())
	after := queryWeb(t, q)
	require.NotSame(t, before, after)
	require.Equal(t, before.Index, after.Index)
}

func TestDroppedServicesDoNotFillTheCache(t *testing.T) {
	q := newTestCache(t, Config{AnswerBytes: 2 * responseOverhead})
	query := func(service string) *registry.Name {
		n := q.catalog.registry.Hold(service)
		_, err := q.responseFor(n, &api.Filter{})
		require.NoError(t, err)
		return n
	}
	kept := query("kept")
	size := q.bytes.Load()
	for range 100 {
		q.catalog.registry.Release(query("dropped"))
	}

	q.evict()
	require.Equal(t, size, q.bytes.Load())
	require.NotNil(t, cacheOf(kept).unfiltered.Load())
}
