package archtest

import (
	"os"
	"path/filepath"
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

	// test/manual checks that the sections exist.
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			assert.Regexp(t, `^docs/\w+/runbooks[\w-]*\.md#`, rule.Annotations.Runbook, "the annotation runbook of %s", rule.Alert)
		}
	}
}
