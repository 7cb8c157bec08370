package apps

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
)

func withMainFirst(s *api.AppSpec) { s.Stop.MainFirst = true }

func TestMainFirstIsKeptFromOlderNodesAndAgents(t *testing.T) {
	_, err := newFixtureAt(t, clusterversion.StopMainFirst-1).try(version("1", withMainFirst))
	requireCode(t, errs.VersionTooOld, err)
	require.ErrorContains(t, err, "stop.main_first")

	f := newFixture(t, "a")
	f.apply(version("1"))
	f.apply(version("2", withHook, withMainFirst))
	staged := f.agents[0].tasks[0].Stage
	require.Equal(t, 2, staged.Protocol)
	require.Contains(t, staged.Error, "too old for the option stop.main_first")
	require.Empty(t, staged.Rejection())
}

// If one of these options needed a newer protocol, the agents of 0.6.0 would reject apps that they have always run.
func TestOptionsOfProtocol1NeedNoNewerOne(t *testing.T) {
	const stored = `{"command":["shop"],"service":{"check":{"https":"/","host":"shop","command":["check"]}},` +
		`"stop":{"signal":"INT","grace":"5s"},"files":{"a":"b"},"package_file":"shop","before_release":{"command":["migrate"],"timeout":"5s"}}`
	var spec api.AppSpec
	require.NoError(t, json.Unmarshal([]byte(stored), &spec))

	protocol, _ := neededProtocol(&spec)
	require.Equal(t, 1, protocol)

	// With other bytes, applying the same file again would roll out a release.
	encoded, err := json.Marshal(&spec)
	require.NoError(t, err)
	require.Equal(t, stored, string(encoded))
}
