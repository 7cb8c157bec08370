package naming

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/clock"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// emptyReplica has no replicated definitions or instances.
type emptyReplica struct {
	replica.Replica
	machine *state.Machine
}

func (r *emptyReplica) Current(name string) any { return r.machine.Current(name) }

func newTestService(t *testing.T, cfg Config) *Service {
	reg := state.NewRegistry()
	table.Register(reg)
	m, err := state.Open(state.Options{Path: t.TempDir() + "/state", Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })

	s := &Service{deps: Deps{Replica: &emptyReplica{machine: m}}, clock: clock.System()}
	s.cfg.Store(&cfg)
	s.registry = registry.New(registry.Options{Node: "a", Run: 1, Now: s.clock.Now, ChangeLogSize: 16, HistorySize: 16, NewCache: func() any { return &responseCache{} }})
	s.catalog = &catalog{registry: s.registry, replica: s.deps.Replica}
	s.initQueries()
	return s
}

func TestDroppedServicesDoNotFillTheCache(t *testing.T) {
	s := newTestService(t, Config{AnswerBytes: 100})
	query := func(service string) *registry.Name {
		n := s.registry.Hold(service)
		_, err := s.cache.responseFor(n, &api.Filter{})
		require.NoError(t, err)
		return n
	}
	kept := query("kept")
	size := s.cache.bytes.Load()
	for range 100 {
		s.registry.Release(query("dropped"))
	}

	s.cache.evict()
	require.Equal(t, size, s.cache.bytes.Load())
	require.NotNil(t, cacheOf(kept).unfiltered.Load())
}
