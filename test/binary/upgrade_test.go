package binary_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	"nekoq/test/release"
)

// An insecure cluster is upgraded node by node. At each step, old and new nodes write to every service,
// and their states must be equal.
func TestRollingUpgradeOfTheRelease(t *testing.T) {
	t.Parallel()
	old := binaryOf(t, release.Commit)

	c := prepareCluster(t, 3)
	c.Secure = false
	for _, n := range c.Nodes {
		n.UseBinary(old)
	}
	c.Start()
	c.writeEverywhere("old")

	for i, n := range c.Nodes {
		n.Terminate()
		n.UseBinary(bin)
		c.Restart(n)
		c.writeEverywhere(fmt.Sprintf("step%d", i+1))
		c.RequireEqualHashes()
	}
}

// binaryOf returns the binary of an older commit, which is built only once.
func binaryOf(t *testing.T, commit string) string {
	t.Helper()
	old, err := release.Binary(t.Context(), commit)
	require.NoError(t, err)
	return old
}

// writeEverywhere writes to every service, through each node in turn. name keeps the writes of different steps apart.
func (c *cluster) writeEverywhere(name string) {
	c.T.Helper()
	for _, n := range c.Nodes {
		id := name + "-" + n.ID
		for _, w := range [][3]string{
			{"PUT", "/v1/warehouse/kv/w%2F" + id, "value of " + id},
			{"POST", "/v1/warehouse/txn", `{"then":[{"put":{"key":"t/` + id + `","value":"eA=="}},{"range":{"prefix":"t/"}},{"delete":{"key":"w/` + id + `"}}]}`},
			{"PUT", "/v1/warehouse/quotas", `{"prefix":"q/` + id + `","max_keys":100}`},
			{"POST", "/v1/warehouse/leases", `{"ttl":"1m"}`},
			{"POST", "/v1/warehouse/areas", `{"name":"` + id + `","description":"made by ` + id + `"}`},
			{"PUT", "/v1/warehouse/config/groups/" + id, `{"description":"of ` + id + `"}`},
			{"PUT", "/v1/warehouse/config/scopes/" + id, `{"area":"` + id + `","rule":{"percent":5}}`},
			{"POST", "/v1/warehouse/config/items/" + id + "/app/key/publish", `{"content_type":"text","content":"` + id + `"}`},
			{"POST", "/v1/numgen/generators", `{"name":"` + id + `","kind":"sequence"}`},
			{"POST", "/v1/numgen/generators/" + id + "/ids?count=3", ""},
			{"POST", "/v1/numgen/generators", `{"name":"parts","kind":"segment"}`},
			{"POST", "/v1/numgen/generators/parts/ids?count=3", ""},
			{"POST", "/v1/numgen/generators/timed/ids?count=3", ""},
			{"PUT", "/v1/warehouse/locks/" + id, `{"holder":"` + id + `"}`},
			{"PUT", "/v1/mq/topics/" + id, `{}`},
			{"PUT", "/v1/mq/queues/" + id, `{}`},
			{"POST", "/v1/mq/bindings", `{"topic":"` + id + `","queue":"` + id + `","key":"a"}`},
			{"POST", "/v1/mq/topics/" + id + "/messages", `{"messages":[{"key":"a","id":"1","text":"x"},{"key":"b","text":"y"}]}`},
			{"POST", "/v1/mq/queues/" + id + "/take", `{"ack_wait":"1m"}`},
			{"POST", "/v1/naming/instances", `{"instances":[{"service":"kept","id":"` + id + `","port":80,"persistent":true}]}`},
			{"PUT", "/v1/scheduling/jobs/" + id, `{"schedule":{"cron":"0 0 1 1 *"},"target":{"worker":{"queue":"nobody"}}}`},
			{"POST", "/v1/scheduling/jobs/" + id + "/run", `{}`},
			{"PUT", "/v1/auth/roles/" + id, `{"rules":["allow read key/` + id + `"]}`},
			{"PUT", "/v1/auth/users/" + id, `{"roles":["` + id + `"]}`},
		} {
			c.write(n, w[0], w[1], w[2])
		}
	}
}

// write retries a request until it succeeds, because the leader may just have been stopped. A conflict on
// a retry means that an earlier attempt succeeded.
func (c *cluster) write(n *process.Nekoq, method, path, body string) {
	c.T.Helper()
	repeated := false
	wait.NoError(c.T, "the write is accepted", func() error {
		status, answer := harness.Call(c.T, n, method, path, body)
		if status < http.StatusMultipleChoices || (repeated && status == http.StatusConflict) {
			return nil
		}
		repeated = true
		err := fmt.Errorf("%s: %s %s: %d %s", n.ID, method, path, status, answer)
		if status != http.StatusServiceUnavailable {
			require.NoError(c.T, err)
		}
		return err
	})
}
