package stats

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// copyDir returns what a kill at this moment would leave.
func copyDir(t *testing.T, dir string) string {
	crashed := t.TempDir()
	require.NoError(t, os.CopyFS(crashed, os.DirFS(dir)))
	return crashed
}

// requireCount recovers a directory, and again after a second kill.
func requireCount(t *testing.T, dir string, want float64) {
	t.Helper()
	for range 2 {
		f := open(t, dir, 0)
		dir = copyDir(t, dir)
		for _, step := range Steps {
			require.Equal(t, want, f.count("shop", step), step)
		}
	}
	left, _ := filepath.Glob(filepath.Join(dir, "*"+journalSuffix))
	require.Empty(t, left)
}

func TestCountsAreExactAfterAKillAtAnyPointOfAFlush(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	f.add("shop", 1, nil)
	f.flush()
	f.add("shop", 2, nil)
	f.add("bank", 100, nil)
	f.add("shop", 4, nil)
	crashed := copyDir(t, dir)

	// A batch that arrives during the flush begins the next journal.
	f.flush()
	f.add("shop", 8, nil)
	next := f.files.journalPath(f.journal)
	require.NoError(t, os.Link(next, filepath.Join(crashed, filepath.Base(next))))

	for b := range f.files.index {
		path := filepath.Join(crashed, b.fileName())
		before, err := os.ReadFile(path)
		require.NoError(t, err)
		after, err := os.ReadFile(f.files.path(b))
		require.NoError(t, err)

		for _, size := range []int{len(before), len(before) + 5, len(before) + 50, len(after) - 1, len(after)} {
			require.NoError(t, os.WriteFile(path, after[:size], 0o600))
			requireCount(t, copyDir(t, crashed), 15)
		}
	}
	requireCount(t, copyDir(t, dir), 15)
}

func TestTornJournalLosesOnlyItsLastBatch(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	f.add("shop", 1, nil)
	f.add("shop", 2, nil)
	require.NoError(t, os.Truncate(f.files.journalPath(f.journal), f.journal.size-1))
	requireCount(t, copyDir(t, dir), 1)

	require.NoError(t, os.Truncate(f.files.journalPath(f.journal), 0))
	requireCount(t, copyDir(t, dir), 0)
}
