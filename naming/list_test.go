package naming

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
)

func TestListWatchConsidersChecks(t *testing.T) {
	s := &Service{catalog: newTestCatalog(t)}
	s.initQueries()
	spec := &api.InstanceSpec{ID: "a", Port: 80, Checks: []api.Check{{Name: "alive", Initial: api.Critical}}}
	s.catalog.registry.Register("client", []registry.Registration{{Area: "default", Service: "web", Spec: spec}})

	w := &listWatcher{s: s, open: true}
	list, err := w.Next(t.Context())
	require.NoError(t, err)
	require.Zero(t, list.Services[0].Healthy)
	require.Equal(t, list, w.Present())
}

func TestReasonForCheckWithoutResult(t *testing.T) {
	for check, reason := range map[string]string{
		"alive":                    "check alive has no result yet",
		"_node_maintenance":        "in Consul maintenance mode",
		"_service_maintenance:web": "in Consul maintenance mode",
	} {
		in := api.Instance{Results: []api.CheckResult{{Check: api.Check{Name: check}, Status: api.Critical}}}
		aggregateHealth(&in)
		require.Equal(t, reason, in.Reason)
	}
}

func TestTheListIndexFollowsNamesButNotCounts(t *testing.T) {
	var changes atomic.Uint64
	l := newServiceList(newTestCatalog(t), &indexGenerator{}, &changes)
	empty := l.listingOf("")
	require.Same(t, empty, l.listingOf(""))

	addEphemeral(l.catalog.registry, "x")
	changes.Add(1)
	one := l.listingOf("")
	require.Greater(t, one.index, empty.index)

	addEphemeral(l.catalog.registry, "y")
	changes.Add(1)
	two := l.listingOf("")
	require.Equal(t, 2, two.services[0].Instances)
	require.Equal(t, one.index, two.index)
}
