package binary_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/test/release"
)

const jobsWithoutOptions = `jobs:
- {name: report, concurrency: queue, misfire: {policy: skip}, target: {worker: {queue: nobody}}}
- {name: reload, target: {hosts: {all: true, command: reload}}}
`

func jobFileOf(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "jobs.yaml")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestJobsOfVersion5ShowAndKeepTheirOptions(t *testing.T) {
	t.Parallel()
	testJobOptions(t, release.Version5Commit, true)
}

func TestJobsOfVersion4ShowAndKeepTheirOptions(t *testing.T) {
	t.Parallel()
	testJobOptions(t, release.Version4Commit, false)
}

// 0.5.0 and 0.6.0 ran the same file differently, and had no field that said so.
func testJobOptions(t *testing.T, commit string, value bool) {
	c, s := startRelease(t, commit, 0)
	n := c.Nodes[0]
	run := func(cli string, args ...string) string {
		t.Helper()
		out, err := runCLI(t, cli, n, args...)
		require.NoError(t, err, out)
		return out
	}
	requireOptions := func(want bool, version string) {
		t.Helper()
		for job, field := range map[string]string{"report": "apply_to_waiting", "reload": "bound_to_run"} {
			shown := run(bin, "job", "get", job)
			require.Contains(t, shown, field+": "+strconv.FormatBool(want))
			require.Regexp(t, `(?m)^version +`+version+`$`, shown)
		}
	}

	original := jobFileOf(t, jobsWithoutOptions)
	run(s.cli, "job", "apply", "-f", original)

	c.upgrade(n)
	c.awaitClusterVersion(state.MaxClusterVersion)
	requireOptions(value, "1")

	// Neither the original file nor an export is a change. Only a job that drops waiting runs gets the warning.
	exported := jobFileOf(t, run(bin, "job", "export"))
	require.NotContains(t, run(bin, "apply", "--check", "-f", exported), "busy worker")
	for _, args := range [][]string{{"apply", "--check"}, {"apply"}, {"job", "apply"}} {
		out := run(bin, append(args, "-f", original)...)
		if value {
			require.Contains(t, out, "busy worker")
		} else {
			require.NotContains(t, out, "busy worker")
		}
	}
	requireOptions(value, "1")

	// The original file lacks the fields, and so keeps them.
	other := strconv.FormatBool(!value)
	run(bin, "apply", "-f", jobFileOf(t, `jobs:
- {name: report, concurrency: queue, misfire: {policy: skip, apply_to_waiting: `+other+`}, target: {worker: {queue: nobody}}}
- {name: reload, target: {hosts: {all: true, command: reload, bound_to_run: `+other+`}}}`))
	run(bin, "apply", "-f", original)
	requireOptions(!value, "2")

	// The first version lacks the fields, but had their values.
	run(bin, "job", "rollback", "report", "1")
	run(bin, "job", "rollback", "reload", "1")
	requireOptions(value, "3")

	// The export describes the jobs completely.
	run(bin, "job", "delete", "report")
	run(bin, "job", "delete", "reload")
	run(bin, "apply", "-f", exported)
	requireOptions(value, "1")
}
