package install_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const monitoringDir = "../../deploy/monitoring"

func monitoringFile(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join(monitoringDir, name))
	require.NoError(t, err)
	return string(text)
}

func TestAlertRules(t *testing.T) {
	t.Parallel()
	run(t, monitoringDir, nil, "promtool", "test", "rules", "alerts_test.yaml")

	tests := monitoringFile(t, "alerts_test.yaml")
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(monitoringFile(t, "alerts.yaml"), -1) {
		assert.True(t, strings.Contains(tests, "alertname: "+alert[1]+"\n"), "%s has no test", alert[1])
	}
}

// The selected cluster has stopped reporting, while another cluster of the same name is healthy.
func TestDashboardShowsNoValueForAnAbsentCluster(t *testing.T) {
	t.Parallel()
	text := monitoringFile(t, "dashboard.json")
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ RefID, Expr string }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(text), &dashboard))
	require.NotEmpty(t, dashboard.Panels)

	tests := []byte("tests:\n- interval: 1m\n  input_series:\n")
	metrics := regexp.MustCompile(`\b(nekoq|process)_\w+`).FindAllString(text, -1)
	slices.Sort(metrics)
	for _, name := range slices.Compact(metrics) {
		tests = fmt.Appendf(tests, "  - {series: '%s{job=\"queue\",namespace=\"shop\"}', values: 1+1x10 stale}\n", name)
		tests = fmt.Appendf(tests, "  - {series: '%s{job=\"queue\",namespace=\"staging\"}', values: 1+1x30}\n", name)
	}

	showAbsence := map[string]string{
		"Nodes up A":        `{value: 0}`,
		"Needs attention B": `{value: 1, labels: '{job="queue",namespace="shop"}'}`,
	}
	variables := strings.NewReplacer("$__rate_interval", "5m", "$job", "queue", "$namespace", "shop")
	tests = append(tests, "  promql_expr_test:\n"...)
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			samples := showAbsence[panel.Title+" "+target.RefID]
			tests = fmt.Appendf(tests, "  - {expr: %q, eval_time: 30m, exp_samples: [%s]}\n", variables.Replace(target.Expr), samples)
		}
	}

	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "tests.yaml"), tests, 0o600))
	run(t, dir, nil, "promtool", "test", "rules", "tests.yaml")
}

func TestChartLabelsItsNodesForTheRules(t *testing.T) {
	t.Parallel()
	type relabeling struct {
		Replacement string
		TargetLabel string `yaml:"targetLabel"`
	}
	type monitor struct {
		Spec struct {
			Endpoints []struct{ Relabelings []relabeling }
		}
	}

	endpoint := render[monitor](t, "servicemonitor.yaml", "serviceMonitor.enabled=true,fullnameOverride=queue")[0].Spec.Endpoints[0]
	assert.Contains(t, endpoint.Relabelings, relabeling{Replacement: "nekoq", TargetLabel: "product"})
}
