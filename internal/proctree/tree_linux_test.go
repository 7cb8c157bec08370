package proctree

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nekoq/services/testkit/wait"
)

func init() { TagBeforeFork() }

// untagged runs a program without either form of the tag.
const untagged = "env -i prlimit --locks=unlimited "

// program is a shell that has started one worker.
type program struct {
	*Tree
	cmd    *exec.Cmd
	cancel context.CancelFunc
	worker process
}

// startProgram starts a program whose worker runs under the given wrapper.
func startProgram(t *testing.T, wrapper string) *program {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", wrapper+` sh -c 'echo $$; read line <&3' & read line <&3`)
	// Both shells block on a pipe. They run no other program, because a process shows no environment during exec.
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	cmd.ExtraFiles = []*os.File{reader}
	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	tree, err := Start(cmd, rand.Text())
	require.NoError(t, err)
	p := &program{Tree: tree, cmd: cmd, cancel: cancel}

	var pid int
	_, err = fmt.Fscan(output, &pid)
	require.NoError(t, err)
	p.worker, err = readProcess(pid)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = writer.Close()
		_ = cmd.Wait()
	})
	return p
}

func (p *program) crash() { _, _ = p.cmd.Process.Kill(), p.cmd.Wait() }

var endings = map[string]func(*program){
	"stop":               func(p *program) { _ = Find(p.id).Stop(context.Background(), syscall.SIGTERM, wait.Timeout) },
	"timeout":            func(p *program) { p.cancel(); _ = p.cmd.Wait() },
	"crash":              func(p *program) { p.crash(); p.Kill() },
	"crash while away":   func(p *program) { p.crash(); Find(p.id).Kill() },
	"crash of no record": func(p *program) { p.crash(); Find(Identity{Tag: p.id.Tag}).Kill() },
}

// requireEnds checks that an ending reaches the worker of one program, and spares that of its twin.
func requireEnds(t *testing.T, wrapper, ending string) {
	t.Helper()
	p, twin := startProgram(t, wrapper), startProgram(t, wrapper)
	endings[ending](p)
	require.False(t, p.worker.isRunning(), "%q survives the %s", wrapper, ending)
	require.True(t, twin.worker.isRunning(), "the %s of %q ends a foreign process", ending, wrapper)
	require.NoDirExists(t, p.id.Cgroup)
}

func delegate(t *testing.T, dir string) {
	original := delegatedCgroup
	delegatedCgroup = func() string { return dir }
	t.Cleanup(func() { delegatedCgroup = original })
}

func TestWithoutACgroup(t *testing.T) {
	delegate(t, "")
	for _, wrapper := range []string{
		"timeout 600", "env -i", "setsid", "setsid -f env -i", "setsid -f prlimit --locks=unlimited", "timeout 600 setsid " + untagged,
	} {
		for ending := range endings {
			requireEnds(t, wrapper, ending)
		}
	}

	requireEnds(t, untagged, "crash")
	requireEnds(t, "sleep 600 & "+untagged, "crash while away")
	requireEnds(t, "setsid "+untagged, "timeout")
}

func TestWithACgroup(t *testing.T) {
	parent := testCgroup(t)
	delegate(t, parent)
	for ending := range endings {
		requireEnds(t, "setsid -f "+untagged, ending)
	}

	p := startProgram(t, "")
	require.NoError(t, os.Mkdir(filepath.Join(p.id.Cgroup, "nested"), 0o755))
	p.Release()
	require.NoDirExists(t, p.id.Cgroup)
	require.True(t, p.worker.isRunning())
}

func testCgroup(t *testing.T) string {
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var fs unix.Statfs_t
		if unix.Statfs(root, &fs) != nil || fs.Type != unix.CGROUP2_SUPER_MAGIC {
			continue
		}
		if dir, err := os.MkdirTemp(root, "nekoq-test-"); err == nil {
			t.Cleanup(func() { removeCgroup(dir) })
			return dir
		}
	}
	t.Skip("cannot create a cgroup")
	return ""
}

func TestStartFallsBackWithoutACgroup(t *testing.T) {
	delegate(t, t.TempDir())
	p := startProgram(t, "")
	require.Empty(t, p.id.Cgroup)
	require.NoDirExists(t, cgroupOf(p.id.Tag))
}

func TestMemberStaysOneAfterItsParentEnds(t *testing.T) {
	p := startProgram(t, "setsid "+untagged)
	_, above := p.MemoryAbove(0)
	require.True(t, above)

	endings["crash"](p)
	require.False(t, p.worker.isRunning())
}

func TestReusedPIDIsSpared(t *testing.T) {
	foreign := startProgram(t, "")
	earlier := Identity{Boot: bootID(), PID: foreign.id.PID, StartTicks: foreign.id.StartTicks - 1, Tag: rand.Text()}
	rebooted := Identity{Boot: "another", PID: foreign.id.PID, StartTicks: foreign.id.StartTicks, Tag: rand.Text()}

	for _, leader := range []string{"alive", "gone"} {
		for _, id := range []Identity{earlier, rebooted, {}} {
			require.Empty(t, Find(id).members(), "%+v with the leader %s", id, leader)
		}
		foreign.crash()
	}
}

func TestOwnSessionIsSpared(t *testing.T) {
	cmd, tag := exec.Command("sleep", "600"), rand.Text()
	require.NoError(t, startTagged(cmd, tag))
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()

	require.True(t, hasTag(cmd.Process.Pid, tag))
	require.False(t, hasTag(os.Getpid(), tag))
	require.Empty(t, Find(Identity{Tag: tag}).members())
}

func TestEmbeddingProgramTagsAfterTheStart(t *testing.T) {
	tagBeforeFork.Store(false)
	defer TagBeforeFork()
	TestOwnSessionIsSpared(t)
}

func TestNestedTreeBelongsToTheOuterOne(t *testing.T) {
	outer := rand.Text()
	t.Setenv(tagVariable, outer)
	p := startProgram(t, "")
	require.Len(t, Find(Identity{Tag: outer}).members(), 2)
	require.Len(t, p.members(), 2)
}

// A suspended parent may see the end of the context before that of the program.
func TestProgramThatHasExitedIsNotCanceled(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "true")
	tree, err := Start(cmd, rand.Text())
	require.NoError(t, err)
	defer tree.Release()
	require.NoError(t, unix.Waitid(unix.P_PID, cmd.Process.Pid, &unix.Siginfo{}, unix.WEXITED|unix.WNOWAIT, nil))

	require.ErrorIs(t, cmd.Cancel(), os.ErrProcessDone)
	require.NoError(t, cmd.Wait())
}
