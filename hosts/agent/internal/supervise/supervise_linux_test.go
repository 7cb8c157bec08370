package supervise

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nekoq/services/testkit/wait"
)

func shell(t *testing.T, script string) Spec {
	t.Helper()
	user, err := LookupUser("")
	require.NoError(t, err)
	dir := t.TempDir()
	output, err := os.Create(filepath.Join(dir, "output"))
	require.NoError(t, err)

	tag := rand.Text()
	t.Cleanup(func() {
		require.NoError(t, KillStrays(context.Background(), tag))
		require.NoError(t, output.Close())
	})
	return Spec{Path: "/bin/sh", Args: []string{"sh", "-c", script}, Env: []string{"PATH=/usr/bin:/bin"}, Dir: dir, User: user, Output: output, Tag: tag}
}

func mustStart(t *testing.T, spec Spec) *Process {
	t.Helper()
	p, err := Start(spec)
	require.NoError(t, err)
	t.Cleanup(p.Release)
	return p
}

// awaitWords waits until the script has printed n words.
func awaitWords(t *testing.T, spec Spec, n int) (words []string) {
	t.Helper()
	wait.For(t, "the output", func() bool {
		text, _ := os.ReadFile(spec.Output.Name())
		words = strings.Fields(string(text))
		return len(words) >= n
	})
	return words
}

func alive(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	return err == nil && !strings.Contains(string(stat), ") Z ") && !strings.Contains(string(stat), ") X ")
}

func statField(t *testing.T, pid, number int) string {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	require.NoError(t, err)
	return strings.Fields(string(stat))[number-1]
}

func TestExitStatus(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{"exit 0": "exit status 0", "exit 3": "exit status 3", "kill -9 $$": "signal 9 (killed)"} {
		p := mustStart(t, shell(t, script))
		<-p.Done()
		require.Equal(t, want, p.Exit())
		require.NoDirExists(t, "/proc/"+strconv.Itoa(p.Identity().PID), "a zombie is left")
	}
}

// supervisor#1101: the children of a killed wrapper end too.
func TestStopEndsChildrenOfAKilledWrapper(t *testing.T) {
	t.Parallel()
	spec := shell(t, `
		sleep 600 & echo $!
		env -i sh -c 'echo $$; exec sleep 600' &
		setsid sh -c 'echo $$; exec sleep 600' &
		wait`)
	p := mustStart(t, spec)
	bystander := mustStart(t, shell(t, "exec sleep 600"))
	children := awaitWords(t, spec, 3)

	require.NoError(t, unix.Kill(p.Identity().PID, unix.SIGKILL))
	<-p.Done()
	require.NoError(t, p.Stop(t.Context(), "SIGTERM", 0))

	for _, pid := range children {
		require.False(t, alive(pid), "child %s", pid)
	}
	require.True(t, alive(strconv.Itoa(bystander.Identity().PID)))
}

func TestStopTerminatesFirstAndKillsAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	polite := shell(t, `trap 'sleep 0.1 && exit 7' TERM; echo ready; while :; do sleep 0.05; done`)
	p := mustStart(t, polite)
	awaitWords(t, polite, 1)
	require.NoError(t, p.Stop(t.Context(), "SIGTERM", wait.Timeout))
	require.Equal(t, "exit status 7", p.Exit())

	stubborn := shell(t, `trap '' TERM; echo ready; exec sleep 600`)
	p = mustStart(t, stubborn)
	awaitWords(t, stubborn, 1)
	require.NoError(t, p.Stop(t.Context(), "SIGTERM", 50*time.Millisecond))
	require.Equal(t, "signal 9 (killed)", p.Exit())
}

// nomad#23969: a process that merely has the saved PID is not adopted.
func TestAdoptChecksBootAndStartTime(t *testing.T) {
	t.Parallel()
	id := mustStart(t, shell(t, "exec sleep 600")).Identity()

	rebooted, reused := id, id
	rebooted.Tag, rebooted.Cgroup, reused.Tag, reused.Cgroup = "other", "", "other", ""
	rebooted.Boot = "another boot"
	reused.StartTicks--
	for _, other := range []Identity{rebooted, reused, {}} {
		_, ok := Adopt(other)
		require.False(t, ok, "%+v", other)
	}

	p, ok := Adopt(id)
	require.True(t, ok)
	p.Release()
}

func TestAdoptAProcessOfAnotherParent(t *testing.T) {
	t.Parallel()
	// The parent never reaps its child, so the status stays readable on every kernel.
	spec := shell(t, `setsid sh -c 'until [ -e go ]; do sleep 0.02; done; exit 5' & echo $!; exec sleep 600`)
	parent := mustStart(t, spec)
	pid, err := strconv.Atoi(awaitWords(t, spec, 1)[0])
	require.NoError(t, err)
	id := parent.Identity()
	wait.For(t, "the parent to run sleep", func() bool { return statField(t, id.PID, 2) == "(sleep)" })
	id.PID = pid
	id.StartTicks, err = strconv.ParseUint(statField(t, pid, 22), 10, 64)
	require.NoError(t, err)

	p, ok := Adopt(id)
	require.True(t, ok)
	defer p.Release()
	require.NoError(t, os.WriteFile(filepath.Join(spec.Dir, "go"), nil, 0o600))
	<-p.Done()
	require.Equal(t, "exit status 5", p.Exit())
}

// go#22315: a program that is still open for writing starts once it is closed.
func TestStartRetriesTextFileBusy(t *testing.T) {
	t.Parallel()
	spec := shell(t, "exit 4")
	program, err := os.ReadFile(spec.Path)
	require.NoError(t, err)
	spec.Path = filepath.Join(spec.Dir, "sh")
	writer, err := os.OpenFile(spec.Path, os.O_CREATE|os.O_WRONLY, 0o700)
	require.NoError(t, err)
	_, err = writer.Write(program)
	require.NoError(t, err)
	require.ErrorIs(t, exec.Command(spec.Path, "-c", "true").Run(), syscall.ETXTBSY)

	time.AfterFunc(50*time.Millisecond, func() { _ = writer.Close() })
	p := mustStart(t, spec)
	<-p.Done()
	require.Equal(t, "exit status 4", p.Exit())
}

func TestMemoryCountsAllProcesses(t *testing.T) {
	t.Parallel()
	// Each dd fills its buffer, and blocks on a pipe that nobody reads.
	p := mustStart(t, shell(t, `for how in env setsid "setsid env -i"; do
		$how dd if=/dev/zero bs=8M count=1 iflag=fullblock | sleep 600 & done; wait`))
	wait.For(t, "the memory to exceed the limit", func() bool { _, above := p.MemoryAbove(20 << 20); return above })

	used, above := p.MemoryAbove(100 << 20)
	require.False(t, above, "%d bytes", used)
}

func TestLookupUnknownUser(t *testing.T) {
	t.Parallel()
	_, err := LookupUser("no-such-user")
	require.ErrorContains(t, err, `cannot find user "no-such-user"`)
}
