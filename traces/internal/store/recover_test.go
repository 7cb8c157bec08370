package store

import (
	"bufio"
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

	"nekoq/services/errs"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/slow"
	"nekoq/traces/api"
)

// childEnv holds the directory of a test that runs in a process of its own.
const childEnv = "NEKOQ_TEST_STORE_DIR"

func child(t *testing.T, dir string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), childEnv+"="+dir)
	return cmd
}

func TestAcknowledgedDataSurvivesKill(t *testing.T) {
	cfg := Config{MaxBytes: 16 << 20}
	if dir := os.Getenv(childEnv); dir != "" {
		s := open(t, dir, cfg)
		for n := range 1500 {
			addTraces(t, s, n, n+1)
			addLogs(t, s, n, n+1)
			fmt.Println("acknowledged")
		}
		return
	}

	for _, killAt := range []int{3, 50, 333} {
		dir := t.TempDir()
		cmd := child(t, dir)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		acknowledged := 0
		for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() == "acknowledged"; {
			if acknowledged++; acknowledged == killAt {
				_ = cmd.Process.Kill()
			}
		}
		_ = cmd.Wait()
		require.GreaterOrEqual(t, acknowledged, killAt)

		s := open(t, dir, Config{})
		assert.Equal(t, numbers(0, acknowledged), present(t, s, acknowledged))
		got, _ := drain(t, s, api.LogsRequest{Limit: 100}, 0)
		assert.Equal(t, numbers(0, max(acknowledged, len(got))), got)
	}
}

func TestFullDisk(t *testing.T) {
	dir := os.Getenv(childEnv)
	if dir == "" {
		out, err := child(t, t.TempDir()).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	limitFiles := func(size uint64) {
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: size, Max: limit.Max}))
	}

	// The first limit fails a write to the head, and the second one a write to the segment.
	s, n := open(t, dir, Config{}), 0
	for _, size := range []uint64{10_000, 150_000} {
		limitFiles(size)
		for ; ; n++ {
			if err := s.AddSpans(batch(testSpan{trace: n, note: noise(n, 4<<10)})); err != nil {
				require.Equal(t, errs.StorageFull, errs.CodeOf(err), err)
				break
			}
		}
		require.Equal(t, numbers(0, n), present(t, s, n+1))
	}

	limitFiles(0)
	require.NoError(t, s.Close())
	s = open(t, dir, Config{})
	require.Equal(t, numbers(0, n), present(t, s, n+1))

	limitFiles(limit.Cur)
	addTraces(t, s, n, n+30)
	require.NoError(t, s.Close())
	require.Equal(t, numbers(0, n+30), present(t, open(t, dir, Config{}), n+30))
}

func TestDamageCostsOnlyWhatItTouches(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	const count, perBlock, perSegment = 120, 16, 48
	flip := func(b []byte) []byte { b[len(b)/2] ^= 1; return b }
	tear := func(b []byte) []byte { return b[:len(b)-10] }
	zero := func(b []byte) []byte { return make([]byte, len(b)) }

	for name, c := range map[string]struct {
		pattern string
		damage  func([]byte) []byte // nil deletes the file
		lost    int
	}{
		"torn head":       {"spans.head", tear, 1},
		"damaged head":    {"spans.head", flip, 1},
		"zeroed head":     {"spans.head", zero, count % perBlock},
		"deleted head":    {"spans.head", nil, count % perBlock},
		"torn segment":    {"*.seg", tear, perBlock},
		"damaged block":   {"*.seg", flip, perBlock},
		"zeroed segment":  {"*.seg", zero, perSegment},
		"deleted segment": {"*.seg", nil, perSegment},
		"torn index":      {"*.idx", tear, 0},
		"damaged index":   {"*.idx", flip, 0},
		"damaged buckets": {"*.idx", func(b []byte) []byte { clear(b[sectionBuckets*tableEntry : tableBytes]); return b }, 0},
		"zeroed index":    {"*.idx", zero, 0},
		"deleted index":   {"*.idx", nil, 0},
		"zeroed format":   {formatFile, zero, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, cfg := t.TempDir(), Config{MaxBytes: 2 << 20}
			s := open(t, dir, cfg)
			addTraces(t, s, 0, count)
			path := files(t, dir, c.pattern)[0]
			content, _ := os.ReadFile(path)
			if c.damage == nil {
				require.NoError(t, os.Remove(path))
			} else {
				require.NoError(t, os.WriteFile(path, c.damage(content), 0o600))
			}

			// A copy is what a crash leaves. One of them must also do without its indexes.
			stores := []*Store{s}
			for _, remove := range []string{"none", "*.idx"} {
				crashed := t.TempDir()
				require.NoError(t, os.CopyFS(crashed, os.DirFS(dir)))
				for _, path := range files(t, crashed, remove) {
					require.NoError(t, os.Remove(path))
				}
				stores = append(stores, open(t, crashed, cfg))
			}

			for i, s := range stores {
				want := count + 20 - c.lost
				if i == 0 && c.pattern == "spans.head" {
					want = count + 20 // the head is in memory too
				}
				addTraces(t, s, count, count+20)
				assert.Len(t, present(t, s, count+20), want, i)
				matches, _, err := s.Find(t.Context(), &api.FindRequest{Service: "shop", Limit: 1000}, nil)
				require.NoError(t, err)
				assert.Equal(t, want, len(matches), i)
			}
		})
	}
}

func TestWritesContinueAfterTheDirectoryIsDeleted(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, Config{})
	addTraces(t, s, 0, 32)
	require.NoError(t, os.RemoveAll(dir))
	addTraces(t, s, 32, 70)
	require.NoError(t, s.Close())
	assert.Equal(t, numbers(32, 70), present(t, open(t, dir, Config{}), 70))
}

func TestCrashBeforeTheHeadIsEmptied(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, Config{})
	addLogs(t, s, 0, 15)
	head, err := os.ReadFile(s.headPath(&s.logs))
	require.NoError(t, err)
	addLogs(t, s, 15, 16)
	require.Zero(t, s.logs.head.records)
	require.NoError(t, s.Close())
	require.NoError(t, os.WriteFile(s.headPath(&s.logs), head, 0o600))

	got, _ := drain(t, open(t, dir, Config{}), api.LogsRequest{}, 0)
	assert.Equal(t, numbers(0, 16), got)
}

var writeGolden = flag.Bool("write-golden", false, "create the golden directory of the current format, which must not exist")

// The golden directories are never regenerated: they are what released versions have written.
func TestEveryFormatOpens(t *testing.T) {
	td, span := richSpan()
	if *writeGolden {
		dir := t.TempDir()
		s := open(t, dir, Config{MaxBytes: 1 << 20, Clock: fakeclock.New(epoch)})
		require.NoError(t, s.AddSpans(td))
		for n := range 3 { // into a sealed segment, an active one, and the head
			padding := strings.Repeat(" ", min(1, 2-n)*blockBytes)
			ld, l := logBatch("shop", "web-1", fmt.Sprint(n))
			l.SetTraceID(traceID(1000))
			l.SetSeverityText("warn")
			l.Attributes().PutStr("padding", padding)
			require.NoError(t, s.AddLogs(ld))
			require.NoError(t, s.AddSpans(batch(testSpan{trace: n, name: "get", duration: 5, note: padding})))
			if n == 0 {
				require.NoError(t, s.seal(&s.spans))
				require.NoError(t, s.seal(&s.logs))
			}
		}
		require.NoError(t, os.CopyFS(fmt.Sprint("testdata/v", formatVersion), os.DirFS(dir)))
	}

	for version := 1; version <= formatVersion; version++ {
		dir, golden := t.TempDir(), fmt.Sprint("testdata/v", version)
		require.NoError(t, os.CopyFS(dir, os.DirFS(golden)))
		s := open(t, dir, Config{})

		spans, _, err := s.Trace(t.Context(), traceID(1000), nil)
		require.NoError(t, err)
		assert.Equal(t, []api.Span{span}, spans)
		matches, _, _ := s.Find(t.Context(), &api.FindRequest{Service: "shop", Operation: "get", MinDuration: 5, Limit: 10}, nil)
		assert.Len(t, matches, 3)
		records, _, _, _ := s.Logs(t.Context(), &api.LogsRequest{TraceID: fmt.Sprintf("%x", traceID(1000)), Limit: 10}, nil, nil)
		assert.Equal(t, []int{0, 1, 2}, bodies(records))
		got, _ := drain(t, s, api.LogsRequest{Host: "web-1", Level: "warn"}, uint64(epoch.UnixNano())+1)
		assert.Equal(t, []int{1, 2}, got)

		for _, path := range files(t, golden, "*.idx") {
			_, err := readSummaries(path)
			assert.NoError(t, err, "only a search by attribute may need a new index")
		}
	}
}

func TestLaterFormatIsRejected(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, formatFile), fmt.Appendln(nil, formatVersion+1), 0o600))
	_, err := Open(dir, Config{})
	assert.ErrorContains(t, err, "upgrade, or remove the directory")
}
