package binary_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/trust"
	"nekoq/services/state"
	"nekoq/test/harness"
	"nekoq/test/release"
)

// An older CLI leaves the fields that it does not know out of an export. Applying that export must keep them.
func TestExportWithTheCLIOfTheRelease(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 1)
	c.startWith(bin)
	n := c.Leader()
	ca := strconv.Quote(readFile(t, filepath.Join(n.Dir, trust.Folder, trust.AuthorityFile)))

	c.write(n, "PUT", "/v1/mq/vhosts/shop", `{"max_bytes":1048576,"max_queues":5,"max_connections":0}`)
	c.write(n, "PUT", "/v1/mq/queues/paced", `{"rate":600,"max_unacked":5,"dedupe_window":"1h"}`)
	c.write(n, "PUT", "/v1/hosts/apps/worker", `{"hosts":{"role":"none"},"command":["/bin/true"],"stop":{"main_first":true}}`)
	c.write(n, "PUT", "/v1/pipelines/plain", `{"source":{"queue":"paced"},"sink":{"topic":"out"},"keep_amqp":false}`)
	c.write(n, "PUT", "/v1/pipelines/verified", `{"source":{"queue":"paced","group":"verified"},"labels":{"runs":"nowhere"},`+
		`"sink":{"postgres":{"url":{"value":"postgres://shop@127.0.0.1:1/shop"},"table":"orders","tls":{"ca":{"value":`+ca+`}}}}}`)
	const export = "/v1/export?lists=virtual_hosts&lists=queues&lists=apps&lists=pipelines"
	_, before := harness.Call(t, n, "GET", export, "")
	for _, field := range []string{"max_queues", "max_unacked", "dedupe_window", "main_first", "keep_amqp", "tls"} {
		require.Contains(t, before, strconv.Quote(field))
	}

	older := binaryOf(t, release.Commit)
	exported, err := cliCommand(t, older, n, "export", "virtual_hosts", "queues", "apps", "pipelines").Output()
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "export.yaml")
	require.NoError(t, os.WriteFile(file, exported, 0o600))

	for _, args := range [][]string{{"apply", "-f", file, "--check"}, {"apply", "-f", file}} {
		out, err := runCLI(t, older, n, args...)
		require.NoError(t, err, out)
	}
	_, after := harness.Call(t, n, "GET", export, "")
	require.JSONEq(t, before, after)
}

// A rule for new definitions must not reject those that are stored, or every apply would fail after the upgrade.
func TestExportOfTheReleaseAppliesAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Commit, 0)
	n := c.Nodes[0]
	startFleet(c, s)
	s.fill(t, n)
	export := func(cli string) (file string) {
		exported, err := cliCommand(t, cli, n, "export").Output()
		require.NoError(t, err)
		file = filepath.Join(t.TempDir(), "export.yaml")
		require.NoError(t, os.WriteFile(file, exported, 0o600))
		return file
	}

	// The first apply ends what a manifest cannot describe, such as a drafted deletion.
	out, err := runCLI(t, s.cli, n, "apply", "-f", export(s.cli))
	require.NoError(t, err, out)

	released := export(s.cli)
	for _, text := range []string{"every-year", "never-bound", "6L", "${vault/misspelt}"} {
		require.Contains(t, readFile(t, released), text)
	}
	c.upgrade(n)
	c.awaitClusterVersion(state.MaxClusterVersion)
	current := export(bin)

	for _, apply := range []struct{ cli, file string }{{s.cli, released}, {bin, released}, {bin, current}} {
		for _, args := range [][]string{{"apply", "--check"}, {"apply"}} {
			out, err := runCLI(t, apply.cli, n, append(args, "-f", apply.file)...)
			require.NoError(t, err, out)
		}
	}
	require.Equal(t, readFile(t, current), readFile(t, export(bin)))
}
