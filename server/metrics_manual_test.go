package server_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

var (
	describedMetric = regexp.MustCompile(`fqName: "(\w+)".*constLabels: (.*)`)
	namedMetric     = regexp.MustCompile(`\b(nekoq_[a-z_]+)\b(?:\{(.*?)\})?`)
	labelName       = regexp.MustCompile(`(?:^|[,{] ?)(\w+)`)
	seriesSuffix    = regexp.MustCompile(`_(bucket|count|sum)$`)
)

// notMetrics are test fixtures, a table and a label.
var notMetrics = []string{"nekoq_client", "nekoq_manifest", "nekoq_server", "nekoq_positions", "nekoq_service"}

func labelNames(text string) (names []string) {
	for _, match := range labelName.FindAllStringSubmatch(text, -1) {
		names = append(names, match[1])
	}
	return names
}

// registeredMetrics returns the labels of each metric of either mode, and of a standby.
func registeredMetrics(t *testing.T) map[string][]string {
	labels := map[string][]string{}
	addAll := func(describe func(chan<- *prometheus.Desc)) {
		descriptions := make(chan *prometheus.Desc)
		go describe(descriptions)
		for d := range descriptions {
			match := describedMetric.FindStringSubmatch(d.String())
			labels[match[1]] = labelNames(match[2])
		}
	}
	add := func(n *nodes.Node) { addAll(n.App.DescribeMetrics) }

	addAll(func(out chan<- *prometheus.Desc) {
		defer close(out)
		recovery.StandbyCollector("").Describe(out)
	})

	const anyPort = "127.0.0.1:0"
	add(nodes.Local(t, func(c *configs.Config) {
		c.Etcd.Listen, c.Consul.Listen, c.NATS.Listen, c.AMQP.Listen, c.DNS.Listen = anyPort, anyPort, anyPort, anyPort, anyPort
		c.Management.Listen = anyPort
		c.Traces.ForwardEndpoint = "http://" + ports.Addr(t)
	}))
	virtual.Test(t, func(t *testing.T) { add(nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true}).Nodes[0]) })
	return labels
}

func TestManualNamesOnlyExistingMetrics(t *testing.T) {
	t.Parallel()
	registered := registeredMetrics(t)
	pages, _ := filepath.Glob("../docs/*/*.md")
	require.NotEmpty(t, pages)

	for _, page := range pages {
		text, err := os.ReadFile(page)
		require.NoError(t, err)

		for _, match := range namedMetric.FindAllStringSubmatch(string(text), -1) {
			name := seriesSuffix.ReplaceAllString(match[1], "")
			if slices.Contains(notMetrics, name) || strings.HasSuffix(name, "_") {
				continue
			}
			if labels, ok := registered[name]; assert.True(t, ok, "%s: there is no metric %s", page, name) {
				assert.Subset(t, labels, labelNames(match[2]), "%s: the labels of %s", page, name)
			}
		}
	}
}
