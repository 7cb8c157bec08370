package coordination

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// Instances without heartbeats survive a restart with their last check results, as the services of a
// Consul agent do. Deregistered instances do not return.
func TestInstancesWithoutHeartbeatsOutliveARestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		for _, id := range []string{"stays", "ends", "sick"} {
			call(w, &api.Register, &api.RegisterRequest{Times: api.Times{Forever: true}, Instances: []api.Registration{{Service: "db", InstanceSpec: api.InstanceSpec{
				ID: id, Port: 5432, Checks: []api.Check{{Type: "ttl", Interval: operation.Duration(time.Hour)}},
			}}}})
		}
		w.register("db", "", "beats", nil)
		call(w, &api.Report, &api.ReportRequest{Service: "db", ID: "stays", Status: api.Passing, Output: "fine"})
		call(w, &api.Report, &api.ReportRequest{Service: "db", ID: "sick", Status: api.Critical})
		call(w, &api.Deregister, &api.DeregisterRequest{Service: "db", ID: "ends"})
		before := call(w, &api.Query, &api.QueryRequest{Service: "db"}).Instances
		require.Len(t, before, 3)

		w.node.Stop()
		w.node.Start()
		require.Equal(t, before[1:], call(w, &api.Query, &api.QueryRequest{Service: "db"}).Instances)
		require.Equal(t, "stays", w.ids("db", api.Filter{Healthy: true}))
	})
}
