package bridge

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/broker/internal/embedded"
)

// Otherwise a backup would leave such a stream out without saying so.
func TestAReplacedBridgeStillKnowsTheStreamsThatWereNotLoaded(t *testing.T) {
	var running Running
	var old, next Bridge
	old.Instance = &embedded.Instance{}
	next.Instance = &embedded.Instance{}
	old.Unloaded = []string{"orders"}
	running.SetBridge(&old)

	require.True(t, running.ReplaceBridge(&old, &next))
	require.Equal(t, []string{"orders"}, running.CurrentInstance().Unloaded)
}
