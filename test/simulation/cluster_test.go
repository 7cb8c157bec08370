package simulation

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestWritesSurviveEachFaultInTurn(t *testing.T) {
	for name, secure := range map[string]bool{"insecure": false, "secure": true} {
		virtual.Run(t, name, func(t *testing.T) {
			c := nodes.NewCluster(t, nodes.Options{Secure: secure})
			var written []string
			put := func(key string, via *nodes.Node) {
				_, err := c.Client(via).KV().Put(wait.Context(t), key, []byte(key))
				require.NoError(t, err)
				written = append(written, key)
			}

			old := c.Leader()
			put("before the partition", old)
			c.Isolate(old)
			put("during the partition", c.Leader(old))
			c.Heal()

			for _, n := range c.Nodes {
				n.Kill()
			}
			for _, n := range c.Nodes {
				n.Start()
			}
			c.WaitReady()
			added := c.Add()
			c.Remove(c.Leader(added))

			for _, key := range written {
				got, err := c.Client(added).KV().Get(wait.Context(t), key)
				require.NoError(t, err)
				require.Equal(t, key, string(got.Value))
			}
		})
	}
}
