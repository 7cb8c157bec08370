package rabbitmq

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/migrate"
)

func TestLimitsLeaveRoomForAllQueues(t *testing.T) {
	all := export{Parameters: []parameter{
		{VHost: "shop", Component: hostLimits, Value: []byte(`{"max-connections": 0, "max-queues": 2}`)},
		{VHost: "lifted", Component: hostLimits, Value: []byte(`{"max-connections": -1}`)},
		{VHost: "cleared", Component: hostLimits, Value: []byte(`[]`)},
	}}
	report := migrate.NewReport()

	require.Equal(t, limits{MaxConnections: new(int64(0)), MaxQueues: new(int64(2))}, all.limitsOf(report, "shop", 1))
	require.Equal(t, limits{MaxConnections: new(int64(0)), MaxQueues: new(int64(5))}, all.limitsOf(report, "shop", 5))
	require.Zero(t, all.limitsOf(report, "lifted", 1))
	require.Zero(t, all.limitsOf(report, "cleared", 1))
}
