package binary_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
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

	// The current CLI exports from the release, and applies to it.
	original := jobFileOf(t, jobsWithoutOptions)
	run(s.cli, "job", "apply", "-f", original)
	run(bin, "job", "apply", "-f", jobFileOf(t, run(bin, "job", "export")))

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

	// The release's CLI does not know the fields, and so keeps them.
	other := strconv.FormatBool(!value)
	run(bin, "apply", "-f", jobFileOf(t, `jobs:
- {name: report, concurrency: queue, misfire: {policy: skip, apply_to_waiting: `+other+`}, target: {worker: {queue: nobody}}}
- {name: reload, target: {hosts: {all: true, command: reload, bound_to_run: `+other+`}}}`))
	run(s.cli, "job", "apply", "-f", jobFileOf(t, run(s.cli, "job", "export")))
	run(s.cli, "apply", "-f", original)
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

func TestJobsInAClusterWithANodeOfVersion5(t *testing.T) {
	t.Parallel()
	c, _ := startRelease(t, release.Version5Commit, 3)
	upgraded, old := c.Nodes[0], c.Nodes[2]
	c.upgrade(upgraded)
	c.moveLeadership(upgraded)
	apply := func(text string) (string, error) { return runCLI(t, bin, upgraded, "apply", "-f", jobFileOf(t, text)) }

	// A new queue cannot keep its runs yet.
	out, err := apply(jobsWithoutOptions)
	require.NoError(t, err, out)
	require.Contains(t, out, "busy worker")
	out, err = apply(strings.ReplaceAll(jobsWithoutOptions, "policy: skip", "policy: skip, apply_to_waiting: true"))
	require.NoError(t, err, out)
	out, err = apply(strings.ReplaceAll(jobsWithoutOptions, "policy: skip", "policy: skip, apply_to_waiting: false"))
	require.Error(t, err, out)
	require.Contains(t, out, "cluster version 6 is required for misfire.apply_to_waiting")

	// What the upgraded node returns can be written back through a node that does not know the new fields.
	c.write(upgraded, "PUT", "/v1/pipelines/copy", `{"source":{"queue":"in"},"sink":{"topic":"out"}}`)
	exported, err := cliCommand(t, bin, upgraded, "export", "jobs", "pipelines").Output()
	require.NoError(t, err)
	out, err = runCLI(t, bin, old, "apply", "-f", jobFileOf(t, string(exported)))
	require.NoError(t, err, out)
	c.RequireEqualHashes()
}
