package sdk_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/test/release"
)

// releasedRunner returns the command of a runner of the last release, which uses that release's SDK.
func releasedRunner(t *testing.T, sdk string) *exec.Cmd {
	root, err := release.Root(t.Context())
	require.NoError(t, err)
	tree := t.TempDir()
	require.NoError(t, release.Extract(t.Context(), root, release.Commit, tree))
	dir := filepath.Join(tree, "client", sdk)

	switch sdk {
	case "python":
		cmd := command(t, dir, debianPython, "tests/scenario.py")
		cmd.Env = append(cmd.Env, "PYTHONPATH=src")
		return cmd
	case "typescript":
		require.NoError(t, buildTypeScript(dir))
		return command(t, dir, "node", "test/scenario.mjs")
	}

	require.Equal(t, "go", sdk, "unknown SDK")
	runner := filepath.Join(tree, "runner")
	build := command(t, tree, "go", "test", "-c", "-vet=off", "-o", runner, "./test/sdk")
	build.Env = append(build.Env, release.GoEnv(release.Commit)...)
	output(t, build)
	return command(t, tree, runner)
}
