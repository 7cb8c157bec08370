package hosts_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"nekoq/hosts/api"
	"nekoq/services/testkit/process"
)

// Every node serves the metrics of a host, whichever node received them, and names a node that is down.
func TestMetricsHistoryOnEveryNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.startAgent("web1")

	await := func(node *process.Nekoq, what string, holds func(api.MetricsHistory) bool) {
		c.Eventually(node.ID+" "+what, func(ctx context.Context) error {
			body, err := node.Get(ctx, "/v1/hosts/hosts/web1/metrics")
			if err != nil {
				return err
			}
			var history api.MetricsHistory
			if err := json.Unmarshal(body, &history); err != nil || holds(history) {
				return err
			}
			return fmt.Errorf("it returned %s", body)
		})
	}

	for _, node := range c.Nodes {
		await(node, "returns the samples", func(h api.MetricsHistory) bool {
			return len(h.MissingNodes) == 0 && len(h.Samples) > 0 && h.Samples[0].MemoryBytes > 0
		})
	}

	down := c.Nodes[2]
	down.Kill()
	await(c.Nodes[0], "names the missing node", func(h api.MetricsHistory) bool { return slices.Equal(h.MissingNodes, []string{down.ID}) })
}
