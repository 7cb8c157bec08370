package naming

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
)

func TestListWatchConsidersChecks(t *testing.T) {
	s := newTestService(t, DefaultConfig())
	spec := &api.InstanceSpec{ID: "a", Port: 80, Checks: []api.Check{{Name: "alive", Initial: api.Critical}}}
	s.registry.Register("client", []registry.Registration{{Area: "default", Service: "web", Spec: spec}})

	w := &listWatcher{s: s, open: true}
	list, err := w.Next(t.Context())
	require.NoError(t, err)
	require.Zero(t, list.Services[0].Healthy)
	require.Equal(t, list, w.Present())
}
