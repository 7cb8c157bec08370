// Package sdk_test tests the SDKs against the built binary. README.md describes the protocol of the scenarios.
package sdk_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/test/harness"
)

const (
	pythonDir     = "../../client/python"
	typeScriptDir = "../../client/typescript"
	debianPython  = "/usr/bin/python3" // .ci/deps installs pytest and setuptools for it
)

var bin string

func TestMain(m *testing.M) {
	if os.Getenv("SCENARIO_NAME") != "" {
		exitOn(runGoRunner())
		return
	}
	if queue := os.Getenv("SLOW_WORKER_QUEUE"); queue != "" {
		exitOn(runGoSlowWorker(queue))
		return
	}

	harness.Main(m, &bin)
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// command returns a command that runs in dir and ends with the test.
func command(t *testing.T, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NEKOQ_BIN="+bin, "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

// python returns a command that uses the SDK in the checkout.
func python(t *testing.T, args ...string) *exec.Cmd {
	return pythonAt(t, debianPython, args...)
}

// pythonAt is like python, with another interpreter.
func pythonAt(t *testing.T, interpreter string, args ...string) *exec.Cmd {
	src, err := filepath.Abs(filepath.Join(pythonDir, "src"))
	require.NoError(t, err)
	cmd := command(t, pythonDir, append([]string{interpreter}, args...)...)
	cmd.Env = append(cmd.Env, "PYTHONPATH="+src)
	return cmd
}

// output runs a command that must succeed.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s:\n%s", cmd, out)
	return string(out)
}

var typeScriptBuild = sync.OnceValue(func() error { return buildTypeScript(typeScriptDir) })

func buildTypeScript(dir string) error {
	cmd := exec.Command("sh", "-c", "npm ci --ignore-scripts --no-audit --no-fund --prefer-offline && npm run build")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w:\n%s", err, out)
	}
	return nil
}

// node returns a command that uses the SDK in the checkout, which it builds first.
func node(t *testing.T, args ...string) *exec.Cmd {
	require.NoError(t, typeScriptBuild())
	return command(t, typeScriptDir, args...)
}
