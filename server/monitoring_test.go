package server_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
	"nekoq/warehouse/api"
)

// Prometheus reports no error for a query that names no series.
func TestMonitoringFilesNameMetricsOfANewNode(t *testing.T) {
	t.Parallel()
	// Only a cluster has Raft and a continuous backup, and the listeners need real time.
	const anyPort = "127.0.0.1:0"
	local := nodes.Local(t, func(c *configs.Config) { c.Etcd.Listen, c.Consul.Listen, c.NATS.Listen = anyPort, anyPort, anyPort })
	exported := sendExpanded(t, local.App, "GET /metrics", nil)
	virtual.Test(t, func(t *testing.T) {
		exported += metricsOf(t, startUploading(t, 1).first)
	})

	selector := regexp.MustCompile(`\b((?:nekoq|process)_\w+)(\{.*?\})?`)
	matcher := regexp.MustCompile(`(\w+)[=!]~?\\?"([\w|]+)`)
	for _, file := range []string{"alerts.yaml", "dashboard.json"} {
		text, err := os.ReadFile("../deploy/monitoring/" + file)
		require.NoError(t, err)

		for _, s := range selector.FindAllStringSubmatch(string(text), -1) {
			assert.True(t, strings.Contains(exported, "\n"+s[1]+" ") || strings.Contains(exported, "\n"+s[1]+"{"), "%s: no %s", file, s[1])
			for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
				series := regexp.MustCompile(fmt.Sprintf(`\n%s\{.*\b%s="(%s)"`, s[1], m[1], m[2]))
				assert.True(t, series.MatchString(exported), "%s: no series matches %s", file, s[0])
			}
		}
	}
}

func TestOnlyAContinuousBackupHasALag(t *testing.T) {
	const lag = "nekoq_backup_lag_seconds"
	virtual.Test(t, func(t *testing.T) {
		assert.NotContains(t, metricsOf(t, nodes.NewCluster(t, nodes.Options{Nodes: 1}).Nodes[0]), lag, "without backups")
		assert.NotContains(t, metricsOf(t, startUploading(t, 0).first), lag, "with full backups only")

		u := startUploading(t, 3)
		uploader := u.status().Node
		for _, n := range u.cluster.Nodes {
			hasLag := strings.Contains(metricsOf(t, n), lag)
			assert.Equal(t, n.Config.Node.ID == uploader, hasLag, "node %s", n.Config.Node.ID)
		}
	})
}

// metricsOf returns the metrics of a node as Prometheus would scrape them.
func metricsOf(t *testing.T, n *nodes.Node) string {
	response := httptest.NewRecorder()
	handler := promhttp.HandlerFor(n.App.Gatherer(), promhttp.HandlerOpts{})
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	require.Equal(t, http.StatusOK, response.Code)
	return response.Body.String()
}

// gaugeOf returns the gauge of a node that has the given label values, in the order of their names.
func gaugeOf(t *testing.T, n *nodes.Node, name string, labels ...string) float64 {
	families, err := n.App.Gatherer().Gather()
	require.NoError(t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			var values []string
			for _, l := range m.GetLabel() {
				values = append(values, l.GetValue())
			}
			if family.GetName() == name && slices.Equal(values, labels) {
				return m.GetGauge().GetValue()
			}
		}
	}
	require.FailNow(t, "no such series", "%s %v", name, labels)
	return 0
}

func TestMonitoringOfASecureCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true})
		n, kv, ctx := c.Nodes[0], c.Client().KV(), t.Context()
		for _, name := range []string{"server", "node", "ca"} {
			days := (gaugeOf(t, n, "nekoq_certificate_expiry_timestamp_seconds", name) - float64(time.Now().Unix())) / 86400
			assert.True(t, 14 < days && days < 36500, "%s expires in %f days", name, days)
		}

		attention := func(code, severity string) float64 {
			time.Sleep(11 * time.Second)
			return gaugeOf(t, n, "nekoq_attention", code, severity)
		}
		put := func(times int) {
			for range times {
				_, err := kv.Put(ctx, "a", make([]byte, 100<<10))
				require.NoError(t, err)
			}
		}
		setLimit := func(bytes uint64) {
			_, err := client.Call(ctx, c.Client(), &api.SetSpaceLimit, &api.SpaceLimit{LimitBytes: bytes})
			require.NoError(t, err)
		}

		setLimit(1 << 20)
		put(5)
		require.Zero(t, attention("history_large", "warn"))
		put(2)
		require.EqualValues(t, 1, attention("history_large", "warn"))
		setLimit(2 << 20)
		require.Zero(t, attention("history_large", "warn"))

		// This notice names a resource, so the list shows it only to its readers.
		require.NoError(t, kv.SetQuota(ctx, api.Quota{Prefix: "a", MaxKeys: 1}))
		require.EqualValues(t, 1, attention("quota_used", "bad"))
	})
}
