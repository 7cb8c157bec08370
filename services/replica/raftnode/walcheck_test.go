package raftnode

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestDamagedSegmentsAreRejected(t *testing.T) {
	cfg := DefaultConfig()
	cfg.SegmentBytes = 64 << 10
	fill := func(t *testing.T) (dir string, segments []string) {
		dir = t.TempDir()
		s := mustOpen(t, dir, cfg)
		for i := uint64(1); i <= 300; i += 3 {
			require.NoError(t, s.StoreLogs(entries(i, i+2, 1)))
		}
		require.NoError(t, s.Close())
		segments, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
		require.NoError(t, err)
		require.Greater(t, len(segments), 2)
		return dir, segments
	}
	refused := func(t *testing.T, dir, file string) {
		t.Helper()
		_, err := openTestLog(dir, cfg, nil)
		require.Equal(t, errs.Corrupt, errs.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, file)
		require.ErrorContains(t, err, "remove this node")
	}
	t.Run("sealed", func(t *testing.T) {
		dir, segments := fill(t)
		damage(t, segments[0], 30<<10)
		refused(t, dir, segments[0])
	})
	t.Run("middle of the last", func(t *testing.T) {
		dir, segments := fill(t)
		tail := segments[len(segments)-1]
		damage(t, tail, 100)
		refused(t, dir, tail)
	})
	t.Run("frame header in the last", func(t *testing.T) {
		dir, segments := fill(t)
		tail := segments[len(segments)-1]
		damage(t, tail, walHeader)
		refused(t, dir, tail)
	})
	t.Run("missing segment", func(t *testing.T) {
		dir, segments := fill(t)
		require.NoError(t, os.Remove(segments[1]))
		refused(t, dir, segments[1])
	})
	t.Run("missing list", func(t *testing.T) {
		dir, _ := fill(t)
		require.NoError(t, os.Remove(filepath.Join(dir, "wal", "wal-meta.db")))
		refused(t, dir, "wal-meta.db")
	})
}

// A power cut leaves any sectors of the last write unwritten. That write was never
// acknowledged and is dropped, and nothing of it is left to harm the next ones.
func TestTornLastWrite(t *testing.T) {
	cfg := DefaultConfig()
	cfg.SegmentBytes = 64 << 10
	dir := t.TempDir()
	s := mustOpen(t, dir, cfg)
	require.NoError(t, s.StoreLogs(entries(1, 10, 1)))
	path := filepath.Join(dir, "wal", "00000000000000000001-0000000000000000.wal")
	before, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, s.StoreLogs(entries(11, 16, 1)))
	require.NoError(t, s.Close())
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	begin, end := len(bytes.TrimRight(before, "\x00")), len(bytes.TrimRight(whole, "\x00"))
	first, sectors := begin/sectorSize, end/sectorSize-begin/sectorSize+1
	require.Greater(t, sectors, 4)

	for written := range 1<<sectors - 1 { // each bit is a sector that was written
		torn := slices.Clone(before)
		for i := range sectors {
			if written&(1<<i) != 0 {
				at := (first + i) * sectorSize
				copy(torn[at:at+sectorSize], whole[at:])
			}
		}
		require.NoError(t, os.WriteFile(path, torn, 0o600))
		s, err := openTestLog(dir, cfg, nil)
		require.NoError(t, err, "written sectors: %b", written)
		requireLog(t, s, 1, 10, 1)
		require.NoError(t, s.StoreLogs(entries(11, 11, 1)))
		require.NoError(t, s.Close())
		s, err = openTestLog(dir, cfg, nil)
		require.NoError(t, err, "after the next write; written sectors: %b", written)
		requireLog(t, s, 1, 11, 1)
		require.NoError(t, s.Close())
	}
}
