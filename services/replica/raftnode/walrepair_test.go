package raftnode

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

// sealTail appends entries from index directly to the last segment until it is sealed, without updating
// the segment list. It returns the file, the last index, and the index before the sealing write.
func sealTail(t *testing.T, dir string, index uint64) (path string, before, last uint64) {
	t.Helper()
	list, err := openSegmentList(dir)
	require.NoError(t, err)
	require.NoError(t, list.Close())
	info := list.Segments[len(list.Segments)-1]
	w, err := segment.NewFiler(dir, walfs.New()).RecoverTail(info)
	require.NoError(t, err)
	for sealed := false; !sealed; {
		before, last = last, index+1
		var batch []types.LogEntry
		for _, l := range entries(index, last, 1) {
			l.Extensions = checksum(l)
			var b bytes.Buffer
			require.NoError(t, (&wal.BinaryCodec{}).Encode(l, &b))
			batch = append(batch, types.LogEntry{Index: l.Index, Data: b.Bytes()})
		}
		require.NoError(t, w.Append(batch))
		index = last + 1
		sealed, _, err = w.Sealed()
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return filepath.Join(dir, segment.FileName(info)), before, last
}

// The log stays writable after a crash or a full disk between sealing a segment and listing the next one.
func TestInterruptedSegmentRotation(t *testing.T) {
	for name, tear := range map[string]bool{"whole": false, "the last write torn": true} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.SegmentBytes = 64 << 10
			dir := t.TempDir()
			s := mustOpen(t, dir, cfg)
			require.NoError(t, s.StoreLogs(entries(1, 10, 1)))
			require.NoError(t, s.Close())
			path, before, last := sealTail(t, filepath.Join(dir, "wal"), 11)
			if tear {
				data, err := os.ReadFile(path)
				require.NoError(t, err)
				good, _ := walkCommits(data, 0, walHeader)
				clear(data[(good-1)/sectorSize*sectorSize : good]) // the sector with the commit
				require.NoError(t, os.WriteFile(path, data, 0o600))
				last = before
			}
			for range 2 {
				s = mustOpen(t, dir, cfg)
				requireLog(t, s, 1, last, 1)
				require.NoError(t, s.StoreLogs(entries(last+1, last+40, 1)))
				last += 40
				requireLog(t, s, 1, last, 1)
				require.NoError(t, s.Close())
			}
		})
	}
}

// A segment's only write is torn after its seal marker. Nothing was acknowledged, so the segment starts empty again.
func TestOnlyWriteOfASealedSegmentTorn(t *testing.T) {
	cfg := DefaultConfig()
	cfg.SegmentBytes = 64 << 10
	dir := t.TempDir()
	s := mustOpen(t, dir, cfg)
	large := entries(1, 1, 1)
	large[0].Data = bytes.Repeat([]byte("x"), 100<<10)
	require.NoError(t, s.StoreLogs(large))
	require.NoError(t, s.Close())
	bases, err := filepath.Glob(filepath.Join(dir, "wal", "*-0000000000000000.wal"))
	require.NoError(t, err)
	require.Len(t, bases, 1)
	whole, err := os.ReadFile(bases[0])
	require.NoError(t, err)

	torn := t.TempDir()
	s = mustOpen(t, torn, cfg)
	require.NoError(t, s.Close())
	path := filepath.Join(torn, "wal", filepath.Base(bases[0]))
	good, _ := walkCommits(whole, 0, walHeader)
	require.NoError(t, os.WriteFile(path, whole[:good-walFrame], 0o600))
	s = mustOpen(t, torn, cfg)
	require.NoError(t, s.StoreLogs(entries(1, 20, 1)))
	requireLog(t, s, 1, 20, 1)
	require.NoError(t, s.Close())
}

// A full disk leaves an empty file in place of a preallocated segment.
func TestInterruptedPreallocation(t *testing.T) {
	cfg := DefaultConfig()
	cfg.SegmentBytes = 64 << 10
	dir := t.TempDir()
	require.NoError(t, mustOpen(t, dir, cfg).Close())
	segments, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	require.NoError(t, err)
	require.Len(t, segments, 1)
	require.NoError(t, os.Truncate(segments[0], 0))

	s := mustOpen(t, dir, cfg)
	require.NoError(t, s.StoreLogs(entries(1, 3, 1)))
	require.NoError(t, s.Close())

	s = mustOpen(t, dir, cfg)
	requireLog(t, s, 1, 3, 1)
	require.NoError(t, s.Close())
}
