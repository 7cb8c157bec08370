package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

// An operator who is woken by an alert needs its next step.
func TestEveryPrometheusAlertNamesItsRunbook(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "deploy/monitoring/alerts.yaml"))
	require.NoError(t, err)
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations struct{ Runbook string }
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(text, &file))
	require.NotEmpty(t, file.Groups)

	const page = "docs/run/runbooks.md"
	text, err = os.ReadFile(filepath.Join(root, page))
	require.NoError(t, err)
	var runbooks []string
	for _, heading := range regexp.MustCompile(`(?m)^## (.+)`).FindAllStringSubmatch(string(text), -1) {
		runbooks = append(runbooks, page+"#"+strings.ReplaceAll(strings.ToLower(heading[1]), " ", "-"))
	}

	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			assert.Contains(t, runbooks, rule.Annotations.Runbook, "the annotation runbook of %s", rule.Alert)
		}
	}
}
