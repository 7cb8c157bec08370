package binary_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/test/release"
)

// The CLI of 0.5.0 does not know schedule.quartz, so its export lacks the expression.
func TestCLIOfVersion4KeepsAQuartzSchedule(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Version4Commit, 0)
	n := c.Nodes[0]
	c.upgrade(n)
	c.awaitClusterVersion(state.MaxClusterVersion)
	c.write(n, "PUT", "/v1/scheduling/jobs/utc", `{"schedule":{"quartz":"0 0 2 ? * 6L *"},"target":{"worker":{"queue":"first"}}}`)
	c.write(n, "PUT", "/v1/scheduling/jobs/zoned",
		`{"schedule":{"quartz":"0 0 3 ? * 2#1","zone":"Asia/Shanghai"},"target":{"worker":{"queue":"first"}}}`)

	run := func(cli string, args ...string) string {
		t.Helper()
		out, err := runCLI(t, cli, n, args...)
		require.NoError(t, err, out)
		return out
	}
	before := run(bin, "job", "export")
	require.Contains(t, before, "6L")

	edited := strings.ReplaceAll(run(s.cli, "job", "export"), "first", "second")
	require.NotContains(t, edited, "6L")
	file := filepath.Join(t.TempDir(), "jobs.yaml")
	require.NoError(t, os.WriteFile(file, []byte(edited), 0o600))
	run(s.cli, "job", "apply", "-f", file)

	require.Equal(t, strings.ReplaceAll(before, "first", "second"), run(bin, "job", "export"))
}
