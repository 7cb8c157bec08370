package alert

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/services/alerts/api"
)

func parse(t *testing.T, flags string) (rule api.Rule, err error) {
	cmd := (&app{State: &invocation.State{}}).set()
	require.NoError(t, cmd.ParseFlags(strings.Fields(flags)))
	err = readCondition(cmd.Flags(), &rule, &api.Rule{})
	return rule, err
}

func TestConditionFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--service shop --error-rate 5%": "error_rate > 5%",
		"--error-rate 0.1%":              "error_rate > 0.1%",
		"--p99 500ms":                    "p99 > 500ms",
		"--queue mail --backlog 1000":    "backlog > 1000",
		"--dead-letters":                 "dead_letters > 0",
		"--oldest-message 10m":           "oldest_message > 10m0s",
		"--dead-letters=7":               "dead_letters > 7",
		"--pipeline p --pipeline-failed": "pipeline_failed",
		"--backup-failed":                "backup_failed",
		"--host-offline":                 "host_offline",
		"--host web1 --disk 90%":         "disk > 90%",
		"--app prod/shop --crash-loop":   "crash_loop",
		"--rollback":                     "rollback",
	} {
		rule, err := parse(t, flags)
		require.NoError(t, err, flags)
		require.Equal(t, want, describeCondition(&rule))
	}
}

func TestInvalidConditionFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"":                        "exactly one condition",
		"--rollback=false":        "exactly one condition",
		"--rollback --crash-loop": "exactly one condition",
		"--queue mail --p99 1s":   "--queue does not apply to --p99; use --service",
		"--error-rate 5":          "such as 5%",
		"--error-rate NaN%":       "such as 5%",
		"--disk 0%":               "such as 90%",
		"--disk 100%":             "such as 90%",
		"--p99 500":               "such as 500ms",
		"--backlog=-1":            "such as 1000",
	} {
		_, err := parse(t, flags)
		require.ErrorContains(t, err, want, flags)
	}
}
