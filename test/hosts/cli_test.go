package hosts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// lastLine returns what a command printed on standard output after its notes.
func lastLine(output string) string {
	output = strings.TrimSpace(output)
	return output[strings.LastIndexByte(output, '\n')+1:]
}

// salt#31739, ansible#7686 and ansible#12735, as a user sees them.
func TestCommandLineRetriesFailedAndSkippedHosts(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	c.startAgent("web1", "role=web")
	c.startAgent("web2", "role=web")
	c.startAgent("web3", "role=web")

	c.MustNekoq("host", "maintenance", "on", "web2")
	id := lastLine(c.MustNekoq("host", "run", "sh", "seq 1000", "-l", "role=web", "--batch", "1", "--max-failed", "0", "--no-wait"))
	out, code := c.Nekoq("host", "result", id, "--follow")
	assert.Equal(t, 1, code)
	assert.Contains(t, out, "\nweb1 | 1\n", "the whole output, not only its last 1 KiB")
	assert.Contains(t, out, "1 of 3 hosts ok; refused: web2; skipped: web3")

	c.MustNekoq("host", "maintenance", "off", "web2")
	out = c.MustNekoq("host", "run", "--retry", id)
	assert.Contains(t, out, "2 of 2 hosts ok")
	assert.NotContains(t, out, "web1")
}

func TestCommandLineDeploysPromotesAndRollsBack(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	c.startAgent("web1")
	c.startAgent("web2")

	dir := t.TempDir()
	file := filepath.Join(dir, "shop.yaml")
	require.NoError(t, os.Mkdir(filepath.Join(dir, "dist"), 0o700))
	apply := func(script, update string) (string, int) {
		require.NoError(t, os.WriteFile(file, []byte("name: shop\npackage: dist\ncommand: [/bin/sh, run]\nupdate: "+update), 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "dist/run"), []byte(script), 0o600))
		return c.Nekoq("app", "apply", "-f", file, "--follow")
	}

	out, code := apply("exec sleep 3600", "{healthy_for: 100ms}")
	require.Zero(t, code, out)
	out, _ = apply("exec sleep 3600", "{healthy_for: 100ms}")
	assert.Contains(t, out, "shop: unchanged")

	out, code = apply("exec sleep 3601", "{healthy_for: 100ms, canary: 1, promote: manual}")
	require.Zero(t, code, out)
	assert.Contains(t, out, "release 2: canary, 1 of 2 hosts updated (waiting to be promoted)")
	assert.Contains(t, c.MustNekoq("app", "promote", "shop", "--follow"), "release 2 is healthy on 2 of 2 hosts")
	assert.Contains(t, c.MustNekoq("app", "rollback", "shop", "--follow"), "release 1 is healthy on 2 of 2 hosts")

	c.MustNekoq("app", "stop", "shop")
	assert.Contains(t, c.MustNekoq("app", "restart", "shop", "--follow"), "release 1 is healthy on 2 of 2 hosts")

	out, code = apply("exit 3", "{healthy_for: 2m}")
	assert.Equal(t, 1, code)
	assert.Contains(t, out, "release 3 failed: host web1")

	c.MustNekoq("host", "maintenance", "on", "web2")
	out, _ = apply("exec sleep 3602", "{healthy_for: 100ms}")
	assert.Contains(t, out, "release 4 is healthy on 1 of 2 hosts; another release still runs on 1")
}

func TestManifestFollowsReleasesAndKeepsRollbacks(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	c.startAgent("web1")

	file := filepath.Join(t.TempDir(), "shop.yaml")
	merge := func(script, healthyFor string) (string, int) {
		text := fmt.Sprintf("{name: shop, command: [/bin/sh, -c, %q], update: {healthy_for: %s}}", script, healthyFor)
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		return c.Nekoq("apply", "-f", file, "--follow")
	}
	mustMerge := func(script, want string) {
		t.Helper()
		out, code := merge(script, "100ms")
		require.Zero(t, code, out)
		require.Contains(t, out, want)
	}

	mustMerge("exec sleep 3601", "release 1 is healthy on 1 of 1 host")
	mustMerge("exec sleep 3602", "release 2 is healthy")
	c.MustNekoq("app", "rollback", "shop", "--follow")
	mustMerge("exec sleep 3602", `because release 2 was rolled back and its item is unchanged; to deploy it anyway, use "nekoq app apply"`)
	assert.Contains(t, c.MustNekoq("apply", "-f", file, "--dry-run", "--redeploy"), "release: 2 -> 3")
	assert.Contains(t, c.MustNekoq("app", "apply", "-f", file, "--dry-run"), "release: 2 -> 3")

	// The file is reverted, and later has the release again.
	mustMerge("exec sleep 3601", "1 unchanged")
	mustMerge("exec sleep 3602", "release 3 is healthy")

	for range 2 {
		out, code := merge("exit 3", "2m")
		assert.Equal(t, 1, code)
		assert.Contains(t, out, "shop: release 4 failed: host web1")
	}
	mustMerge("exec sleep 3602", "1 unchanged")
}

func TestCommandLineDeploysASingleFileWithRenderedFiles(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	c.startAgent("web1")

	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "shop"), []byte("#!/bin/sh\nexec sleep 3600"), 0o600))
	apply := func(check string) (string, int) {
		file := filepath.Join(dir, "shop.yaml")
		require.NoError(t, os.WriteFile(file, []byte(`{name: shop, package: shop, command: [./shop], files: {etc/price: $$5},
			update: {healthy_for: 100ms}, service: {check: {timeout: 1m, command: [`+check+`]}}}`), 0o600))
		return c.Nekoq("app", "apply", "-f", file, "--follow")
	}

	out, code := apply("/bin/grep, -Fx, $5, etc/price")
	require.Zero(t, code, out)
	out, _ = apply("/bin/missing")
	assert.Contains(t, out, "program /bin/missing does not exist")
	out, _ = apply("/bin/true" + strings.Repeat(", a", 256))
	assert.Contains(t, out, "service.check.command")
}
