package binary_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	"nekoq/test/release"
)

// The release of cluster version 1 commits a binding whose row key is too long, and then fails on that
// entry at every start.
func TestClusterOfVersion1ThatIsStuckOnAnOversizedRowStarts(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 3)
	for _, n := range c.Nodes {
		n.UseBinary(binaryOf(t, release.Version1Commit))
	}
	c.Start()
	leader := c.Leader()
	c.write(leader, "PUT", "/v1/warehouse/kv/before", "kept")
	c.write(leader, "PUT", "/v1/mq/topics/orders", `{}`)
	c.write(leader, "PUT", "/v1/mq/queues/mail", `{}`)

	binding := `{"topic":"orders","queue":"mail","headers":{"region":"` + strings.Repeat("x", 40_000) + `"}}`
	req, err := http.NewRequestWithContext(wait.Context(t), "POST", leader.URL("/v1/mq/bindings"), strings.NewReader(binding))
	require.NoError(t, err)
	if res, err := leader.Do(req); err == nil {
		require.NoError(t, res.Body.Close())
	}
	requireExitWith(t, leader, "panic: state: a row of")

	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		n.UseBinary(bin)
		require.NoError(t, n.Start())
	}
	c.WaitReady()
	for _, n := range c.Nodes {
		_, value := harness.Call(t, n, "GET", "/v1/warehouse/kv/before?raw=true", "")
		require.Equal(t, "kept", value)
		status, bindings := harness.Call(t, n, "GET", "/v1/mq/bindings", "")
		require.Equal(t, http.StatusOK, status, bindings)
		require.NotContains(t, bindings, "region")
	}
	c.RequireEqualHashes()
}
