package nodes

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"

	"github.com/stretchr/testify/require"
)

// The series that count the takes and the acknowledgements that a cluster node has let wait on the leader.
const (
	HeldTakes = `nekoq_raftnode_commands_piggybacked_total{optional="true"}`
	HeldAcks  = `nekoq_raftnode_commands_piggybacked_total{optional="false"}`
)

// Metric returns the sum of a series on the running nodes. A node without a sample adds nothing.
func (c *Cluster) Metric(series string) (sum float64) {
	c.t.Helper()
	sample := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`)

	for _, n := range c.Running() {
		request := httptest.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://localhost/metrics", nil)
		if c.Token != "" {
			request.Header.Set("Authorization", "Bearer "+c.Token)
		}
		response := httptest.NewRecorder()
		n.App.Handler().ServeHTTP(response, request)
		require.Equal(c.t, http.StatusOK, response.Code, "metrics of %s: %s", n.ID(), response.Body)

		if match := sample.FindStringSubmatch(response.Body.String()); match != nil {
			value, err := strconv.ParseFloat(match[1], 64)
			require.NoError(c.t, err)
			sum += value
		}
	}
	return sum
}

// Applied returns the index of the last log entry that the running node has applied.
func (n *Node) Applied() uint64 {
	index, _ := n.App.Machine().Applied()
	return index
}
