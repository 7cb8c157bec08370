package sdk_test

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/test/harness"
)

const shopDir = "../../examples/shop"

// TestShop runs the example application in each language: first its tests, and then the steps of docs/start/example.md.
func TestShop(t *testing.T) {
	t.Parallel()
	for language, prepare := range map[string]func(t *testing.T, dir string) (program, env []string){
		"go": prepareGoShop, "python": preparePythonShop, "typescript": prepareTypeScriptShop,
	} {
		t.Run(language, func(t *testing.T) {
			dir, err := filepath.Abs(filepath.Join(shopDir, language))
			require.NoError(t, err)
			program, env := prepare(t, dir)
			runShop(t, program, env)
		})
	}
}

func prepareGoShop(t *testing.T, dir string) (program, env []string) {
	output(t, command(t, dir, "go", "test", "-vet=off"))

	path := filepath.Join(t.TempDir(), "shop")
	output(t, command(t, dir, "go", "build", "-o", path))
	return []string{path}, nil
}

func preparePythonShop(t *testing.T, dir string) (program, env []string) {
	pytest := python(t, "-m", "pytest", "-q", "-p", "no:cacheprovider")
	pytest.Dir = dir
	output(t, pytest)

	env = []string{"PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=" + filepath.Join(dir, "../../../client/python/src")}
	return []string{debianPython, filepath.Join(dir, "shop.py")}, env
}

func prepareTypeScriptShop(t *testing.T, dir string) (program, env []string) {
	require.NoError(t, typeScriptBuild())
	output(t, command(t, dir, "npm", "install", "--no-save", "--no-audit", "--no-fund", "--prefer-offline", "../../../client/typescript"))
	output(t, command(t, dir, "npm", "test"))

	interpreter, err := exec.LookPath("node")
	require.NoError(t, err)
	return []string{interpreter, filepath.Join(dir, "src/main.ts")}, nil
}

func runShop(t *testing.T, program, env []string) {
	c := harness.StartLocalSwitch(t, bin)
	c.MustNekoq("apply", "-f", filepath.Join(shopDir, "nekoq.yaml"))
	env = append(env, "NEKOQ_URL=", "NEKOQ_ENDPOINTS="+c.Nodes[0].Native)
	shop := func(args ...string) string {
		cmd := command(t, c.Dir, slices.Concat(program, args)...)
		cmd.Env = append(cmd.Env, env...)
		return output(t, cmd)
	}

	worker, err := process.Start(c.Dir, "worker", env, program[0], slices.Concat(program[1:], []string{"work"})...)
	require.NoError(t, err)
	defer worker.Kill()

	require.Equal(t, "order 1\n", shop("order", "ada@example.com", "1250"))
	c.Eventually("the worker has sent the receipt", func(context.Context) error {
		if !strings.Contains(worker.Logs(), "receipt for order 1 to ada@example.com\n") {
			return errors.New(worker.Logs())
		}
		return nil
	})
	require.Equal(t, "orders: 1, cents: 1250\n", shop("report"))

	worker.Terminate()
	require.Zero(t, worker.ExitCode(), "the worker ends cleanly on SIGTERM:\n%s", worker.Logs())
}
