package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/api"
)

func TestCanAsksForAMissingClientID(t *testing.T) {
	f := newOwnerFixture(t, clusterversion.MQTTRules)
	f.setRules("allow write mqtt/state/%c", "allow read mqtt/state/%%c")
	reason := func(action, clientID string) string {
		v, err := f.service.can(f.request("ann", ""), &api.CanRequest{Action: action, Resource: "mqtt/state/m7", ClientID: clientID})
		require.NoError(t, err)
		require.False(t, v.Allowed)
		return v.Reason
	}

	require.Contains(t, reason("write", ""), "--client-id")
	require.NotContains(t, reason("write", "m8"), "--client-id")
	require.NotContains(t, reason("read", ""), "--client-id")
}
