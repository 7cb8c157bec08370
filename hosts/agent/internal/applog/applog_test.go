package applog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// openLog returns a log and the file of its app. The caller closes the log.
func openLog(t *testing.T, dir string) (*Log, *os.File) {
	t.Helper()
	l := reopen(t, dir)
	output, err := l.Output(os.Geteuid())
	require.NoError(t, err)
	t.Cleanup(func() { _ = output.Close() })
	return l, output
}

func reopen(t *testing.T, dir string) *Log {
	t.Helper()
	watcher := new(Watcher)
	t.Cleanup(watcher.Close)
	l, err := Open(dir, watcher, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	return l
}

func write(t *testing.T, output *os.File, text string) {
	t.Helper()
	_, err := output.WriteString(text)
	require.NoError(t, err)
}

func readAll(t *testing.T, l *Log) string {
	t.Helper()
	text, _, err := l.After(Beginning, 64<<20)
	require.NoError(t, err)
	return string(text)
}

func TestOutputIsMovedWithoutAReader(t *testing.T) {
	t.Parallel()
	l, output := openLog(t, t.TempDir())
	defer l.Close()

	for _, want := range []string{"one\n", "one\ntwo\n"} {
		write(t, output, want[len(want)-4:])
		wait.For(t, "the output in the segment", func() bool {
			text, _ := os.ReadFile(l.segmentPath(0))
			return string(text) == want
		})
	}
}

// nomad#11278: the app writes on while no agent reads, and no line is lost or repeated.
func TestNoLineIsLostAcrossRestartsOfTheAgent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, output := openLog(t, dir)
	if err := punchHole(output, 1); err != nil {
		l.Close()
		t.Skipf("the file system cannot punch holes: %v", err)
	}

	var want strings.Builder
	writeLines := func() {
		for range 10_000 {
			line := fmt.Sprintf("%d %s\n", want.Len(), strings.Repeat("x", 200))
			want.WriteString(line)
			write(t, output, line)
		}
	}
	for range 3 {
		writeLines()
		l.Close()
		writeLines()
		l = reopen(t, dir)
	}
	defer l.Close()

	got := readAll(t, l)
	require.True(t, got == want.String(), "got %d bytes, want %d", len(got), want.Len())
	require.Len(t, l.segments, 2)
	info, err := output.Stat()
	require.NoError(t, err)
	require.Less(t, info.Sys().(*syscall.Stat_t).Blocks*512, int64(1<<20), "the spool keeps what was read")
}

func TestCopyAndTruncateWithoutHoles(t *testing.T) {
	t.Parallel()
	l, output := openLog(t, t.TempDir())
	defer l.Close()
	l.mu.Lock()
	l.punch = func(*os.File, int64) error { return errors.ErrUnsupported }
	l.mu.Unlock()

	write(t, output, "one\n")
	require.Equal(t, "one\n", readAll(t, l))
	write(t, output, "two\n")
	require.Equal(t, "one\ntwo\n", readAll(t, l))

	info, err := output.Stat()
	require.NoError(t, err)
	require.Zero(t, info.Size())
}

// A shell truncates the file for "echo >/dev/stderr".
func TestAppTruncatesItsOutput(t *testing.T) {
	t.Parallel()
	l, output := openLog(t, t.TempDir())
	defer l.Close()

	write(t, output, "a long first line\n")
	require.NotEmpty(t, readAll(t, l))
	require.NoError(t, os.WriteFile(output.Name(), []byte("two\n"), 0))
	require.Equal(t, "a long first line\ntwo\n", readAll(t, l))
}

func TestRotationKeepsFiveSegments(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, output := openLog(t, dir)
	defer l.Close()
	l.mu.Lock()
	l.segmentBytes = 4
	l.mu.Unlock()

	for n := range 14 {
		write(t, output, fmt.Sprintf("%x\n", n))
		readAll(t, l)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
	require.NoError(t, err)
	require.Len(t, segments, maxSegments)
	require.Equal(t, "4\n5\n6\n7\n8\n9\na\nb\nc\nd\n", readAll(t, l), "an expired cursor continues with the oldest output")
}

func TestTailAndCursor(t *testing.T) {
	t.Parallel()
	l, output := openLog(t, t.TempDir())
	defer l.Close()
	write(t, output, "one\ntwo\nthree\n")

	for _, c := range []struct {
		lines, maxBytes int
		want            string
	}{{0, 100, ""}, {2, 100, "two\nthree\n"}, {9, 100, "one\ntwo\nthree\n"}, {9, 8, "three\n"}, {9, 3, "ee\n"}} {
		text, _, err := l.Tail(c.lines, c.maxBytes)
		require.NoError(t, err)
		require.Equal(t, c.want, string(text), "%+v", c)
	}

	_, cursor, err := l.Tail(0, 100)
	require.NoError(t, err)
	write(t, output, "four\nfive\nsix")
	var parts [][]byte
	for range 4 {
		var text []byte
		text, cursor, err = l.After(cursor, 7)
		require.NoError(t, err)
		parts = append(parts, text)
	}
	require.Equal(t, "four\n|five\n|six|", string(bytes.Join(parts, []byte("|"))))

	_, _, err = l.After("nonsense", 7)
	require.ErrorContains(t, err, "not a log cursor")
}

func TestFloodIsSkipped(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, output := openLog(t, dir)
	l.Close()
	write(t, output, "first\n")
	require.NoError(t, output.Truncate(100<<20))
	write(t, output, "last\n")

	l = reopen(t, dir)
	defer l.Close()
	got := readAll(t, l)
	require.Equal(t, "[nekoq: dropped 90 MiB", got[:22])
	require.Equal(t, "last\n", got[len(got)-5:])
	require.Less(t, len(got), maxSegmentBytes+100)
}

func TestTailSaysWhenItOmitsOutput(t *testing.T) {
	t.Parallel()
	l, output := openLog(t, t.TempDir())
	defer l.Close()
	tail := func(lines int) string {
		text, _, err := l.Tail(lines, 200)
		require.NoError(t, err)
		require.LessOrEqual(t, len(text), 200)
		return string(text)
	}

	write(t, output, "one\n"+strings.Repeat("x", 300)+"\n")
	require.Regexp(t, `^\[nekoq: earlier output is omitted.*\nx+\n$`, tail(1))
	write(t, output, "two\n")
	require.Regexp(t, `^\[nekoq: earlier output is omitted.*\ntwo\n$`, tail(3))
	require.Equal(t, "two\n", tail(1))
	require.Empty(t, tail(0))
}

func TestLogSurvivesTheLossOfItsFiles(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(l *Log) error{
		"directory deleted": func(l *Log) error { return os.RemoveAll(l.dir) },
		"files deleted":     func(l *Log) error { return errors.Join(os.Remove(l.spoolPath()), os.Remove(l.segmentPath(0))) },
		"segment emptied":   func(l *Log) error { return os.Truncate(l.segmentPath(0), 0) },
	} {
		l, output := openLog(t, t.TempDir())
		write(t, output, "lost\n")
		require.Equal(t, "lost\n", readAll(t, l), name)
		require.NoError(t, lose(l), name)

		write(t, output, "same process\n")
		next, err := l.Output(os.Geteuid())
		require.NoError(t, err, name)
		write(t, next, "next process\n")
		wait.For(t, "the output to be moved without a reader", func() bool {
			text, _, _ := l.ReadSince(0, 1000)
			return string(text) == "same process\nnext process\n"
		})

		require.NoError(t, next.Close())
		l.Close()
	}
}
