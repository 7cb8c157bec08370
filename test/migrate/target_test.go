package migrate_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// target is the NekoQ that a test migrates to.
type target struct{ *harness.Cluster }

func localTarget(t *testing.T, settings ...string) target {
	return target{harness.StartLocalSwitch(t, bin, settings...)}
}

// clusterTarget starts three nodes with TLS and authentication.
func clusterTarget(t *testing.T, settings ...string) target {
	return target{harness.StartCluster(t, bin, settings...)}
}

// migrate runs `nekoq migrate`, requires an exit code, and returns the output.
func (n target) migrate(exitCode int, args ...string) string {
	n.T.Helper()
	out, code := n.Nekoq(append([]string{"migrate"}, args...)...)
	require.Equal(n.T, exitCode, code, "nekoq migrate %s:\n%s", strings.Join(args, " "), out)
	return out
}

// phase returns the phase of the migration from a system, or "" if there is none.
func (n target) phase(system string) string {
	n.T.Helper()
	list, err := client.Call(n.T.Context(), n.Client, &api.List, &operation.Empty{})
	require.NoError(n.T, err)

	for _, m := range list.Migrations {
		if m.System == system {
			return m.Phase
		}
	}
	return ""
}

func (n target) waitPhase(system, phase string) {
	n.T.Helper()
	wait.For(n.T, "the migration is "+phase, func() bool { return n.phase(system) == phase })
}

// killLeader kills the leader, and starts it again.
func (n target) killLeader() {
	n.T.Helper()
	leader := n.Leader()
	leader.Kill()
	n.Restart(leader)
}

// command is a process that runs beside the test.
type command struct {
	*process.Process
	t *testing.T
}

var commandCount atomic.Int64

// start runs `nekoq migrate` in the background.
func (n target) start(args ...string) command {
	n.T.Helper()
	return n.startProgram(nil, bin, append([]string{"migrate"}, args...)...)
}

func (n target) startProgram(env []string, program string, args ...string) command {
	n.T.Helper()
	p, err := process.Start(n.Dir, fmt.Sprint("command", commandCount.Add(1)), append(n.Env(n.Nodes[0].Token), env...), program, args...)
	require.NoError(n.T, err)
	n.T.Cleanup(p.Kill)
	return command{p, n.T}
}

func (c command) exited() bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

// waitOutput waits until the command has printed a text.
func (c command) waitOutput(text string) {
	c.t.Helper()
	wait.For(c.t, "the command prints "+text, func() bool { return c.exited() || strings.Contains(c.Logs(), text) })
	require.Contains(c.t, c.Logs(), text)
}

// waitExit waits until the command ends with one of the codes, and returns its output.
func (c command) waitExit(codes ...int) string {
	c.t.Helper()
	wait.For(c.t, "the command exits", c.exited)
	require.Contains(c.t, codes, c.ExitCode(), c.Logs())
	return c.Logs()
}

// guide runs the sh blocks of a page of the manual in order. The test fails unless it runs them all.
type guide struct {
	target
	blocks []string
	env    []string
}

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// guide reads a page. replace has pairs of a text in the page, such as an address, and its value in the test.
func (n target) guide(page string, replace ...string) *guide {
	text, err := os.ReadFile(filepath.Join("../../docs/migrate", page))
	require.NoError(n.T, err)
	programs := n.T.TempDir()
	require.NoError(n.T, os.Symlink(bin, filepath.Join(programs, "nekoq")))

	g := &guide{target: n, env: []string{"PATH=" + programs + ":" + os.Getenv("PATH")}}
	for _, match := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		g.blocks = append(g.blocks, strings.NewReplacer(replace...).Replace(match[1]))
	}
	n.T.Cleanup(func() { require.True(n.T, n.T.Failed() || len(g.blocks) == 0, "blocks that did not run: %q", g.blocks) })
	return g
}

// next starts the next block, which must contain a text, in the target's directory.
func (g *guide) next(text string) command {
	g.T.Helper()
	require.NotEmpty(g.T, g.blocks, "the guide lacks a block with %q", text)
	block := g.blocks[0]
	require.Contains(g.T, block, text)

	g.blocks = g.blocks[1:]
	return g.startProgram(g.env, "bash", "-euo", "pipefail", "-c", "cd \"$0\"\n"+strings.TrimSpace(block), g.Dir)
}

// program returns the path of a program that `make deps` installs: from a package of conda-forge, or else on the PATH.
func program(t *testing.T, condaPackage, name string) string {
	t.Helper()
	cache, _ := os.UserCacheDir()
	path, err := exec.LookPath(filepath.Join(cache, "nekoq", condaPackage, "bin", name))
	if err != nil {
		path, err = exec.LookPath(name)
	}
	require.NoError(t, err, "run make deps")
	return path
}
