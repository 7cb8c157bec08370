package manual

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

var onlyPages = flag.String("pages", "", "run only the examples of these pages, such as kv,jobs")

// These variables are set only inside the namespaces.
const (
	binDirVar   = "MANUAL_BIN_DIR"
	postgresVar = "MANUAL_POSTGRES_SOCKET"
)

const postgresAddr = "127.0.0.1:5432"

func TestExamples(t *testing.T) {
	slow.Test(t, "needs the built binary, curl, dig, etcdctl, Node.js, PostgreSQL and Python")
	t.Parallel()
	testExamples(t, readManual(t), true /* together */)
}

// testExamples runs each page on a server of its own and, with together, all pages on one.
func testExamples(t *testing.T, pages []page, together bool) {
	pages = slices.DeleteFunc(pages, func(p page) bool {
		return *onlyPages != "" && !slices.Contains(strings.Split(*onlyPages, ","), p.name())
	})
	require.NotEmpty(t, pages)

	binDir, inside := os.LookupEnv(binDirVar)
	if !inside {
		binDir = installBinary(t)
		buildPrograms(t, binDir, pages)
	}
	run := func(name string, pages ...page) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if inside {
				runPages(t, binDir, pages)
			} else {
				rerunInNamespaces(t, append(startPostgres(t, pages), binDirVar+"="+binDir)...)
			}
		})
	}

	pages = slices.DeleteFunc(pages, func(p page) bool { return !slices.ContainsFunc(p.blocks, block.runs) })
	if together && len(pages) > 1 {
		reversed := slices.Clone(pages)
		slices.Reverse(reversed)
		run("forward", pages...)
		run("backward", reversed...)
	}
	for _, p := range pages {
		run(p.id(), p)
	}
}

// startPostgres starts a server if a page needs one, and returns the variables that lead to it. It cannot
// run inside the namespaces, in which every user may be root.
func startPostgres(t *testing.T, pages []page) (env []string) {
	needsIt := func(b block) bool { return b.runs() && strings.Contains(b.text(), "DATABASE_URL") }
	if !slices.ContainsFunc(pages, func(p page) bool { return slices.ContainsFunc(p.blocks, needsIt) }) {
		return nil
	}

	postgres := pipelinestest.NewPostgres(t, pipelinestest.PostgresOptions{})
	socket := filepath.Join(t.TempDir(), "pg")
	forward(t, "unix", socket, "tcp", postgres.Addr)
	return []string{postgresVar + "=" + socket, "PATH=" + postgres.Bin + ":" + os.Getenv("PATH")}
}

// runPages runs the examples of the pages as one user of one new server.
func runPages(t *testing.T, binDir string, pages []page) {
	enableLoopback(t)
	procErr := mountProc()
	forward(t, "tcp", postgresAddr, "unix", os.Getenv(postgresVar))
	startLocalSwitch(t, filepath.Join(binDir, "nekoq"))

	u := newUser(t, binDir)
	for _, p := range pages {
		t.Run(p.id(), func(t *testing.T) {
			if p.name() == "apps" && procErr != nil {
				t.Skipf("the agent needs /proc, which this container does not let the test mount: %v", procErr)
			}
			runPage(t, u, p)
		})
	}
}

func runPage(t *testing.T, u user, p page) {
	sh := startShell(t, u)
	for _, b := range p.blocks {
		if !b.runs() {
			continue
		}
		if example, ok := p.program(b); ok {
			example.run(t, u)
			continue
		}

		commands, err := b.commands()
		require.NoError(t, err, p.path)
		runCommands(t, sh, p.path, commands)
	}
}

func runCommands(t *testing.T, sh *shell, path string, commands []command) {
	for _, c := range commands {
		sh.hasJobs = sh.hasJobs || c.inBackground()
		run := func() int {
			status, err := sh.run(c.script)
			require.NoError(t, err, "%s:%d: the command did not finish\n$ %s\n%s", path, c.line, c.script, sh.output())
			return status
		}

		status := run()
		err := c.check(status, sh.output())
		if err == nil {
			continue
		}
		describe := func(err error) error {
			return fmt.Errorf("%s:%d: %w\n$ %s\n%s", path, c.line, err, c.script, sh.output())
		}
		// After a failure, later output may never come.
		if t.Failed() || (!sh.hasJobs && !c.isReadOnly()) {
			t.Error(describe(err))
			continue
		}

		wait.NoError(t, "the documented output", func() error {
			if c.isReadOnly() {
				status = run()
			}
			if err := c.check(status, sh.output()); err != nil {
				return describe(err)
			}
			return nil
		})
	}
}

// installBinary returns a directory that holds the command nekoq.
func installBinary(t *testing.T) string {
	bin, err := harness.Binary(t.TempDir())
	require.NoError(t, err)
	bin, err = filepath.Abs(bin)
	require.NoError(t, err)
	require.FileExists(t, bin)

	dir := t.TempDir()
	require.NoError(t, os.Symlink(bin, filepath.Join(dir, "nekoq")))
	return dir
}

func startLocalSwitch(t *testing.T, bin string) {
	dir := t.TempDir()
	// An empty environment: the server reads every NEKOQ_ variable as a setting.
	server, err := process.Start(dir, "server", nil, "env", "-i", "-C", dir, "HOME="+dir, "PATH="+os.Getenv("PATH"), bin, "serve")
	require.NoError(t, err)
	t.Cleanup(server.Stop)

	wait.NoError(t, "the server is ready", func() error {
		if err := exec.CommandContext(wait.Context(t), "curl", "--noproxy", "*", "--fail", "http://127.0.0.1:9310/readyz").Run(); err != nil {
			return fmt.Errorf("%w\n%s", err, server.Logs())
		}
		return nil
	})
}
