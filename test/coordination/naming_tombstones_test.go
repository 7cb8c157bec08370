package coordination

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
)

// A node forgets removals early when they take too much memory, but not those that a partitioned node has missed.
func TestRemovalsAreForgottenOnlyWhenAllNodesKnowThem(t *testing.T) {
	slow.Test(t, "runs a cluster for minutes of virtual time")
	virtual.Test(t, func(t *testing.T) {
		const services = 10_000 // with their long names, enough for the limit
		c := startNamingCluster(t, withoutExpiry)
		nameOf := func(i int) string { return fmt.Sprint(strings.Repeat("s", 240), i) }
		remembered := func() (count int) {
			for i := range services {
				if c.service(1).Observe(naming.KeyOf("default", nameOf(i), "x")).Version != 0 {
					count++
				}
			}
			return count
		}

		for batch := range services / 1000 {
			req := &api.RegisterRequest{Client: "many"}
			for i := range 1000 {
				spec := api.InstanceSpec{ID: "x", Port: 80}
				req.Instances = append(req.Instances, api.Registration{Service: nameOf(batch*1000 + i), InstanceSpec: spec})
			}
			_, err := c.service(1).Register(t.Context(), req)
			require.NoError(t, err)
		}
		c.awaitEverywhere(nameOf(services-1), "x")

		c.partition(0, 1, 2)
		_, err := c.service(1).DeregisterClient(t.Context(), &api.DeregisterClientRequest{Client: "many"})
		require.NoError(t, err)
		time.Sleep(3*time.Minute + 10*time.Second)
		require.Equal(t, services, remembered())

		c.heal()
		time.Sleep(90 * time.Second)
		require.Less(t, remembered(), services*4/5)
		for node := range c.nodes {
			require.Empty(t, c.service(node).ClientInstances("many", true /* exact */))
		}
	})
}
