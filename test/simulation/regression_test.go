package simulation

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/numgen/api"
	"nekoq/services/testkit/nodes"
	"nekoq/services/testkit/virtual"
)

// The tests in this file cover bugs that the simulation has found.

func TestNodeWithIDLeasesStopsCleanlyWithoutAQuorum(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		last := c.Leader()
		ids := c.Client(last).Numgen()
		for _, kind := range []string{"id128", "snowflake", "segment"} {
			_, err := ids.Create(t.Context(), api.CreateRequest{Name: kind, Kind: kind})
			require.NoError(t, err)
			_, err = ids.Next(t.Context(), kind)
			require.NoError(t, err)
		}

		for _, n := range c.Followers() {
			n.Stop()
		}
		last.Stop() // fails the test on an error
	})
}
