package manual

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

const binDirVar = "MANUAL_BIN_DIR" // set only inside the namespaces

func TestExamples(t *testing.T) {
	slow.Test(t, "needs the built binary, curl, dig, etcdctl and python3")
	t.Parallel()
	pages := readManual(t) // also outside the namespaces, so that the test cache sees the pages

	binDir := os.Getenv(binDirVar)
	if binDir == "" {
		rerunInNamespaces(t, binDirVar+"="+installBinary(t))
		return
	}

	enableLoopback(t)
	procErr := mountProc()
	startLocalSwitch(t, filepath.Join(binDir, "nekoq"))
	for _, p := range pages {
		commands, err := p.commands()
		if assert.NoError(t, err) && len(commands) > 0 && p.path != pipelinesPage {
			t.Run(p.name(), func(t *testing.T) {
				if p.name() == "apps" && procErr != nil {
					t.Skipf("the agent needs /proc, which this container does not let the test mount: %v", procErr)
				}
				runCommands(t, startShell(t, binDir), p.path, commands)
			})
		}
	}
}

func runCommands(t *testing.T, sh *shell, path string, commands []command) {
	hasJobs := false
	for _, c := range commands {
		hasJobs = hasJobs || c.inBackground()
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
		if t.Failed() || !hasJobs && !c.isReadOnly() {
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

// rerunInNamespaces runs the test in a child process. In its network namespace the default ports are free and no
// other host is reachable; its PID namespace ends every process that an example leaves behind.
func rerunInNamespaces(t *testing.T, env string) {
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$/"+subtests)
	child.Env = append(os.Environ(), env)
	child.Stdout, child.Stderr = t.Output(), t.Output()

	attr := syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 || !mayCreate(attr) {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	child.SysProcAttr = &attr
	require.NoError(t, child.Run())
}

// mayCreate reports whether this process may create the namespaces. Root in a container may not.
func mayCreate(attr syscall.SysProcAttr) bool {
	probe := exec.Command("true")
	probe.SysProcAttr = &attr
	return !errors.Is(probe.Run(), syscall.EPERM)
}

// mountProc makes /proc show the test's PID namespace, in its own mount namespace only.
func mountProc() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	return unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
}

func enableLoopback(t *testing.T) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	require.NoError(t, err)
	defer unix.Close(socket)

	request, err := unix.NewIfreq("lo")
	require.NoError(t, err)
	request.SetUint16(unix.IFF_UP)
	require.NoError(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request))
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

func TestGoExamplesCompile(t *testing.T) {
	t.Parallel()
	for _, p := range readManual(t) {
		for _, b := range p.blocks {
			if b.language != "go" || len(b.lines) == 0 || !strings.HasPrefix(b.lines[0].text, "package ") {
				continue
			}

			var source strings.Builder
			for _, l := range b.lines {
				source.WriteString(l.text + "\n")
			}
			file := filepath.Join(t.TempDir(), "example.go")
			require.NoError(t, os.WriteFile(file, []byte(source.String()), 0o600))

			build := exec.CommandContext(t.Context(), "go", "build", "-o", os.DevNull, file)
			build.Env = append(os.Environ(), process.BuildGC)
			out, err := build.CombinedOutput()
			assert.NoError(t, err, "%s:%d:\n%s", p.path, b.lines[0].number, out)
		}
	}
}
