package install_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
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

func TestDashboardQueriesParse(t *testing.T) {
	t.Parallel()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal([]byte(monitoringFile(t, "dashboard.json")), &dashboard))
	require.NotEmpty(t, dashboard.Panels)

	rules := []byte("groups:\n- name: dashboard\n  rules:\n")
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			rules = fmt.Appendf(rules, "  - {record: panel_%d_%d, expr: %q}\n", i, j, strings.ReplaceAll(target.Expr, "$__rate_interval", "1m"))
		}
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "rules.yaml"), rules, 0o600))
	run(t, dir, nil, "promtool", "check", "rules", "rules.yaml")
}
