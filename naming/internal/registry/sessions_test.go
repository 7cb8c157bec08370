package registry

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func instancesOf(r *Registry, client string, exact bool) (ids []string) {
	r.EachClientInstance(client, exact, func(_, _, id, _ string) { ids = append(ids, id) })
	return ids
}

// If every client scanned its service, a mass timeout would take quadratic time.
func TestAClientDoesNotVisitOtherInstances(t *testing.T) {
	r := at(0, new(time.Duration))
	put(r, "a", "own", 1)
	put(r, "b", "decoy", 1)

	s := r.Find("web").find("default")
	s.findEntry("decoy", kindInstance).slot = s.findEntry("own", kindInstance).slot // only a scan finds it
	require.Equal(t, []string{"own"}, instancesOf(r, "a", true))
}

func TestInstancesFollowTheirClient(t *testing.T) {
	r := at(0, new(time.Duration))
	put(r, "a", "1", 1)
	put(r, "b/x", "2", 1)
	put(r, "b/x", "3", 1)
	put(r, "b/y", "4", 1)
	put(r, "c", "5", 1)
	require.Equal(t, []string{"2", "3", "4"}, instancesOf(r, "b/", false))
	require.Equal(t, []ServiceName{{"default", "web"}}, r.ServicesOf("b/x"))

	put(r, "b/x", "2", 2)
	put(r, "a", "3", 1)
	r.Deregister("default", "web", "4")
	require.Equal(t, []string{"2"}, instancesOf(r, "b/", false))
	require.Equal(t, []string{"1", "3"}, instancesOf(r, "a", true))
}
