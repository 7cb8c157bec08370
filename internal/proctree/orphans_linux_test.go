package proctree

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// startOwned returns the tree of a shell that has ended, and the daemon that it has left.
func startOwned(t *testing.T) (*Tree, process) {
	cmd := exec.Command("/bin/sh", "-c", `env -i setsid sh -c 'echo $$; read line <&3' &`)
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	t.Cleanup(func() { _ = writer.Close() })
	cmd.ExtraFiles = []*os.File{reader}
	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	tree, err := StartOwned(cmd, 0)
	require.NoError(t, err)
	t.Cleanup(tree.Release)

	var pid int
	_, err = fmt.Fscan(output, &pid)
	require.NoError(t, err)
	require.NoError(t, cmd.Wait())
	daemon, err := readProcess(pid)
	require.NoError(t, err)
	return tree, daemon
}

// orphan leaves a record as the death of its owner does: it exists, and is not locked.
func orphan(t *testing.T, tree *Tree) (path string) {
	tree.removeRecord()
	dir, _ := recordsDir()
	path = filepath.Join(dir, tree.id.Tag)
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	return path
}

func TestOnlyOrphansAreKilledBeforeTheNextProgram(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	_, owned := startOwned(t)
	finished, released := startOwned(t)
	finished.Release()
	tree, orphaned := startOwned(t)
	path := orphan(t, tree)

	require.NoError(t, Run(exec.Command("true"), 0))
	require.False(t, orphaned.isRunning())
	require.NoFileExists(t, path)
	require.True(t, owned.isRunning(), "its owner lives")
	require.True(t, released.isRunning(), "a program that has ended may leave a daemon")
}

func TestRecordsThatOthersCanWriteKillNothing(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	tree, daemon := startOwned(t)
	require.NoError(t, os.Chmod(filepath.Dir(orphan(t, tree)), 0o777))

	KillOrphans()
	require.True(t, daemon.isRunning())
}
