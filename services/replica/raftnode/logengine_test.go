package raftnode

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

// These tests are the suite of a log engine: each runs over all of them.

var bothStores = []string{LogStoreWAL, LogStoreBolt}

func eachStore(t *testing.T, test func(t *testing.T, cfg Config)) {
	for _, store := range bothStores {
		t.Run(store, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.LogStore = store
			cfg.SegmentBytes = 64 << 10
			cfg.TrailingLogBytes = 0
			cfg.CacheBytes = 8 << 10
			test(t, cfg)
		})
	}
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func openTestLog(dir string, cfg Config, wrap func(logEngine) logEngine) (*logStore, error) {
	engine := newEngine(cfg, dir, &hclogger{log: quiet()})
	if wrap != nil {
		engine = wrap(engine)
	}
	return openLog(engine, cfg, newDiskGuard(dir, 0, quiet()), quiet(), newMetrics(), func(err error) {
		panic(fmt.Sprintf("the node was failed: %v", err))
	})
}

func mustOpen(t *testing.T, dir string, cfg Config) *logStore {
	t.Helper()
	s, err := openTestLog(dir, cfg, nil)
	require.NoError(t, err)
	return s
}

func entry(i, term uint64) *raft.Log {
	return &raft.Log{Index: i, Term: term, Type: raft.LogCommand, Data: fmt.Appendf(nil, "%d/%d %s", i, term, strings.Repeat("x", int(i*37%900)))}
}

func entries(from, to, term uint64) (out []*raft.Log) {
	for i := from; i <= to; i++ {
		out = append(out, entry(i, term))
	}
	return out
}

func requireLog(t *testing.T, s *logStore, from, to, term uint64) {
	t.Helper()
	last, err := s.LastIndex()
	require.NoError(t, err)
	require.Equal(t, to, last)
	for i := from; i <= to; i++ {
		var l raft.Log
		require.NoError(t, s.GetLog(i, &l), "entry %d", i)
		require.Equal(t, entry(i, term).Data, l.Data)
	}
	var l raft.Log
	require.ErrorIs(t, s.GetLog(to+1, &l), raft.ErrLogNotFound)
}

func TestLogKeepsWhatWasStored(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		dir := t.TempDir()
		s := mustOpen(t, dir, cfg)
		for i := uint64(1); i <= 500; i += 5 {
			require.NoError(t, s.StoreLogs(entries(i, i+4, 1)))
		}
		requireLog(t, s, 1, 500, 1)
		require.NoError(t, s.Close())
		s = mustOpen(t, dir, cfg)
		requireLog(t, s, 1, 500, 1)
		require.NoError(t, s.Close())
	})
}

// A follower truncates a superseded leader's entries and restarts.
func TestLogIsReadableAfterTailTruncation(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		dir := t.TempDir()
		s := mustOpen(t, dir, cfg)
		require.NoError(t, s.StoreLogs(entries(1, 20, 1)))
		for round := uint64(2); round < 6; round++ {
			require.NoError(t, s.DeleteRange(11, s.last.Load()))
			require.NoError(t, s.StoreLogs(entries(11, 20+round, round)))
			require.NoError(t, s.Close())
			s = mustOpen(t, dir, cfg)
			requireLog(t, s, 11, 20+round, round)
			var l raft.Log
			require.NoError(t, s.GetLog(10, &l))
			require.Equal(t, uint64(1), l.Term)
		}
		s.snapshot = func() (index, term uint64) { return 99, 7 }
		require.NoError(t, s.DeleteRange(1, s.last.Load()))
		require.NoError(t, s.StoreLogs(entries(100, 110, 7)))
		require.NoError(t, s.Close())
		s = mustOpen(t, dir, cfg)
		requireLog(t, s, 100, 110, 7)
		require.NoError(t, s.Close())
	})
}

func TestLogIsCompactedInSteps(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		cfg.TrailingLogBytes = 100 << 10
		dir := t.TempDir()
		s := mustOpen(t, dir, cfg)
		for i := uint64(1); i <= 2000; i += 10 {
			require.NoError(t, s.StoreLogs(entries(i, i+9, 1)))
		}
		require.NoError(t, s.DeleteRange(1, 1999))
		first, err := s.FirstIndex()
		require.NoError(t, err)
		require.Equal(t, uint64(1), first, "nothing is deleted while a writer waits")
		steps := 0
		for s.trimOnce() {
			steps++
		}
		require.Greater(t, steps, 1)
		first, err = s.FirstIndex()
		require.NoError(t, err)
		require.Greater(t, first, uint64(100))
		kept := 0
		for i := first; i <= 2000; i++ {
			kept += len(entry(i, 1).Data) + entryOverhead
		}
		require.GreaterOrEqual(t, kept, 100<<10)
		requireLog(t, s, first, 2000, 1)
		require.NoError(t, s.Close())
		s = mustOpen(t, dir, cfg)
		requireLog(t, s, first, 2000, 1)
		require.NoError(t, s.Close())
	})
}

func TestLogIsRetainedWithinItsLimits(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		cfg.TrailingLogBytes = 0
		for limit, reach := range map[string]func(*logStore){
			"upload": func(s *logStore) { s.retainAfter.Store(2000) },
			"disk":   func(s *logStore) { s.disk.lastFree.Store(retainMargin - 1) },
			"size":   func(s *logStore) { s.written.Add(maxRetainedBytes) },
		} {
			s := mustOpen(t, t.TempDir(), cfg)
			s.disk.lastFree.Store(retainMargin)
			s.retainAfter.Store(0)
			for i := uint64(1); i <= 2000; i += 100 {
				require.NoError(t, s.StoreLogs(entries(i, i+99, 1)))
			}
			require.NoError(t, s.DeleteRange(1, 1999))
			require.False(t, s.trimOnce())
			reach(s)
			require.True(t, s.trimOnce(), limit)
			require.NoError(t, s.Close())
		}
	})
}

func TestLogIsRetainedForASnapshotTransferWithinItsLimit(t *testing.T) {
	cfg := DefaultConfig()
	cfg.TrailingLogBytes, cfg.SegmentBytes = 0, 64<<10
	s := mustOpen(t, t.TempDir(), cfg)
	defer s.Close()
	n := &Node{logs: s, replicas: func(id string) bool { return id == "replica" }}
	require.NoError(t, s.StoreLogs(entries(1, 100, 1)))
	require.NoError(t, s.DeleteRange(1, 99))

	defer n.beginSnapshotSend("replica")()
	require.NotZero(t, s.trimLimit())
	release := n.beginSnapshotSend("voter")
	require.Zero(t, s.trimLimit())
	release()
	require.NotZero(t, s.trimLimit())

	defer n.beginSnapshotSend("voter")()
	for range maxRetainFactor {
		require.Zero(t, s.trimLimit())
		s.written.Add(s.snapshotThreshold)
		s.snapshotTaken(100)
	}
	require.NotZero(t, s.trimLimit())
}

func TestLogRejectsDamagedEntries(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		s := mustOpen(t, t.TempDir(), cfg)
		l := entry(1, 1)
		l.Extensions = checksum(l)
		l.Data = append(slices.Clone(l.Data), '!')
		require.ErrorContains(t, s.StoreLogs([]*raft.Log{l}), "checksum")
		require.NoError(t, s.StoreLogs(entries(1, 3, 1)))
		require.Error(t, s.DeleteRange(2, 2))
		require.NoError(t, s.Close())
	})
}

// faultyEngine fails writes of the store that it opens.
type faultyEngine struct {
	logEngine
	before, after error
	opens         int
	openErr       error
}

type faultyLog struct {
	rawLog
	e *faultyEngine
}

func (e *faultyEngine) open() (rawLog, error) {
	e.opens++
	if e.openErr != nil {
		return nil, e.openErr
	}
	raw, err := e.logEngine.open()
	if err != nil {
		return nil, err
	}
	return &faultyLog{raw, e}, nil
}

func (l *faultyLog) StoreLogs(logs []*raft.Log) error {
	if l.e.before != nil {
		return l.e.before
	}
	err := l.rawLog.StoreLogs(logs)
	return errors.Join(err, l.e.after)
}

func (l *faultyLog) DeleteRange(lo, hi uint64) error {
	if l.e.before != nil {
		return l.e.before
	}
	return errors.Join(l.rawLog.DeleteRange(lo, hi), l.e.after)
}

// raft-wal commits a tail truncation, and then fails to create the next segment.
func TestFullDiskDuringTailTruncation(t *testing.T) {
	full := &fs.PathError{Op: "write", Path: "log", Err: syscall.ENOSPC}
	eachStore(t, func(t *testing.T, cfg Config) {
		for _, f := range []faultyEngine{{before: full}, {after: full}} {
			for _, from := range []uint64{1, 8} {
				engine := &faultyEngine{}
				s, err := openTestLog(t.TempDir(), cfg, func(e logEngine) logEngine { engine.logEngine = e; return engine })
				require.NoError(t, err)
				require.NoError(t, s.StoreLogs(entries(1, 10, 1)))

				engine.before, engine.after, engine.openErr = f.before, f.after, full
				require.Equal(t, errs.StorageFull, errs.CodeOf(s.DeleteRange(from, 10)))
				require.Equal(t, errs.StorageFull, errs.CodeOf(s.StoreLogs(entries(from, 12, 2))))

				// Space has returned, and raft repeats what the leader sends.
				engine.before, engine.after, engine.openErr = nil, nil, nil
				require.NoError(t, s.DeleteRange(from, 10))
				require.NoError(t, s.StoreLogs(entries(from, 12, 2)))
				s.cache.truncateFrom(1)
				requireLog(t, s, from, 12, 2)
				require.NoError(t, s.Close())
			}
		}
	})
}

// The log is writable again after a temporary lack of space or file descriptors.
func TestLogRecoversFromFullDisk(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		for _, c := range []struct {
			cause   error
			code    errs.Code
			written bool
		}{
			{syscall.ENOSPC, errs.StorageFull, false},
			{syscall.ENOSPC, errs.StorageFull, true},
			{syscall.EMFILE, errs.Unavailable, true},
		} {
			f := &faultyEngine{}
			s, err := openTestLog(t.TempDir(), cfg, func(e logEngine) logEngine { f.logEngine = e; return f })
			require.NoError(t, err)
			require.NoError(t, s.StoreLogs(entries(1, 10, 1)))
			full := &fs.PathError{Op: "write", Path: "log", Err: c.cause}
			if c.written {
				f.after = full
			} else {
				f.before = full
			}
			err = s.StoreLogs(entries(11, 15, 1))
			require.Equal(t, c.code, errs.CodeOf(err), "%v", err)
			require.Equal(t, errs.OutcomeUnknown, errs.CodeOf(entryError(err)), "it may be found after a crash")
			requireLog(t, s, 1, 10, 1)
			f.before, f.after = nil, nil
			f.openErr = full
			err = s.StoreLogs(entries(11, 15, 2))
			require.Equal(t, c.code, errs.CodeOf(err), "%v", err)
			require.NotContains(t, err.Error(), "damaged")
			f.openErr = nil
			require.NoError(t, s.StoreLogs(entries(11, 15, 3)), "space has returned")
			var l raft.Log
			require.NoError(t, s.GetLog(10, &l))
			require.Equal(t, entry(10, 1).Data, l.Data)
			requireLog(t, s, 11, 15, 3)
			require.NoError(t, s.Close())
		}
	})
}

// TestCrash kills a process that is writing a log, and checks the files that it leaves.
func TestCrash(t *testing.T) {
	if dir := os.Getenv("RAFTNODE_CRASH_DIR"); dir != "" {
		crashWriter(t, dir, os.Getenv("RAFTNODE_CRASH_STORE"))
		return
	}
	eachStore(t, func(t *testing.T, cfg Config) {
		dir := t.TempDir()
		var acked uint64
		for round := range 4 {
			cmd := exec.Command(os.Args[0], "-test.run=^TestCrash$")
			cmd.Env = append(os.Environ(), "RAFTNODE_CRASH_DIR="+dir, "RAFTNODE_CRASH_STORE="+cfg.LogStore)
			out, err := cmd.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, cmd.Start())
			lines := bufio.NewScanner(out)
			for n := 0; n < 100*(round+1) && lines.Scan(); n++ {
				if i, err := strconv.ParseUint(lines.Text(), 10, 64); err == nil {
					acked = i
				}
			}
			require.NoError(t, cmd.Process.Kill())
			for lines.Scan() {
				if i, err := strconv.ParseUint(lines.Text(), 10, 64); err == nil {
					acked = i
				}
			}
			_ = cmd.Wait()
			require.NotZero(t, acked)
			s := mustOpen(t, dir, cfg)
			last := s.last.Load()
			require.GreaterOrEqual(t, last, acked)
			first, err := s.FirstIndex()
			require.NoError(t, err)
			require.LessOrEqual(t, first, uint64(1))
			requireLog(t, s, first, last, 1)
			require.NoError(t, s.Close())
		}
	})
}

func crashWriter(t *testing.T, dir, store string) {
	cfg := DefaultConfig()
	cfg.LogStore, cfg.SegmentBytes = store, 64<<10
	s := mustOpen(t, dir, cfg)
	for {
		at := s.last.Load()
		require.NoError(t, s.StoreLogs(entries(at+1, at+5, 1)))
		fmt.Println(at + 5)
	}
}

// damage changes one byte of a file.
func damage(t *testing.T, path string, at int) {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	b[at] ^= 0x40
	require.NoError(t, os.WriteFile(path, b, 0o600))
}

// content reads all files below dir.
func content(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[path], err = os.ReadFile(path)
		}
		return err
	}))
	return files
}

// restore puts all files below dir back.
func restore(t *testing.T, dir string, files map[string][]byte) {
	t.Helper()
	require.NoError(t, os.RemoveAll(dir))
	for path, b := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, b, 0o600))
	}
}

// A flipped bit in the newest write causes a descriptive error, unless every entry is still intact.
func TestFlippedBitInTheNewestWrite(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		dir := filepath.Join(t.TempDir(), "raft")
		require.NoError(t, os.Mkdir(dir, 0o700))
		s := mustOpen(t, dir, cfg)
		require.NoError(t, s.StoreLogs(entries(1, 20, 1)))
		before := content(t, dir)
		require.NoError(t, s.StoreLogs(entries(21, 21, 1)))
		require.NoError(t, s.Close())
		after := content(t, dir)

		var flips [][2]int // file, byte
		paths := slices.Sorted(maps.Keys(after))
		for i, path := range paths {
			for at, b := range after[path] {
				if old := before[path]; at >= len(old) || old[at] != b {
					flips = append(flips, [2]int{i, at})
				}
			}
		}
		require.Greater(t, len(flips), len(entry(21, 1).Data)/2)

		refused := 0
		for k := 0; k < len(flips); k += 1 + len(flips)/200 {
			path, at := paths[flips[k][0]], flips[k][1]
			restore(t, dir, after)
			damage(t, path, at)
			s, err := openTestLog(dir, cfg, nil)
			if err != nil {
				refused++
				require.Equal(t, errs.Corrupt, errs.CodeOf(err), "%v", err)
				require.ErrorContains(t, err, dir)
				continue
			}
			require.Equal(t, uint64(21), s.last.Load(), "byte %d of %s", at, path)
			requireLog(t, s, 1, 21, 1)
			require.NoError(t, s.Close())
		}
		require.Positive(t, refused)
	})
}

// An empty or missing file also causes a descriptive error.
func TestEmptiedAndMissingFiles(t *testing.T) {
	eachStore(t, func(t *testing.T, cfg Config) {
		dir := filepath.Join(t.TempDir(), "raft")
		require.NoError(t, os.Mkdir(dir, 0o700))
		s := mustOpen(t, dir, cfg)
		for i := uint64(1); i <= 300; i += 3 {
			require.NoError(t, s.StoreLogs(entries(i, i+2, 1)))
		}
		require.NoError(t, s.Close())

		good := content(t, dir)
		for path := range good {
			for what, harm := range map[string]func() error{
				"emptied": func() error { return os.Truncate(path, 0) },
				"removed": func() error { return os.Remove(path) },
				"halved":  func() error { return os.Truncate(path, int64(len(good[path])/2)) },
			} {
				restore(t, dir, good)
				require.NoError(t, harm())
				s, err := openTestLog(dir, cfg, nil)
				if err == nil {
					// Only a log without a single entry is left to the vote, which knows better (logBegunKey).
					require.Zero(t, s.last.Load(), "%s was %s", path, what)
					require.NoError(t, s.Close())
					continue
				}
				require.Equal(t, errs.Corrupt, errs.CodeOf(err), "%s was %s: %v", path, what, err)
			}
		}
	})
}
