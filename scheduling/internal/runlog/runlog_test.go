package runlog

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/fakeclock"
)

// Lines are read in order from full, truncated and closed segments. The oldest segments are deleted when
// the size limit is exceeded.
func TestLinesSurviveRotationAndReopen(t *testing.T) {
	clock := fakeclock.New(time.Time{})
	cfg := Config{MaxBytes: 4 * segmentBytes, MaxAge: time.Hour, Clock: clock}
	folder := t.TempDir() + "/jobs"
	s, err := Open(folder, cfg)
	require.NoError(t, err)
	require.NoDirExists(t, folder, "nothing was written")

	big := strings.Repeat("x", maxTextBytes)
	write := func(run uint64, text string) {
		t.Helper()
		require.NoError(t, s.Append(Run{1, run}, Line{Part: 2, Attempt: 3, Text: text}))
	}
	texts := func(run, after uint64) (all []string) {
		t.Helper()
		lines, err := s.Read(Run{1, run}, after, 100)
		require.NoError(t, err)
		for _, l := range lines {
			all = append(all, l.Text)
		}
		return all
	}
	for i := range 20 { // more than one file
		write(7, fmt.Sprint("line ", i))
		write(8, big)
	}
	require.Len(t, texts(7, 0), 20)
	third, err := s.Read(Run{1, 7}, 0, 100)
	require.NoError(t, err)
	require.Equal(t, "line 3", texts(7, third[2].Number)[0])
	require.Nil(t, texts(9, 0))

	// The process is killed within a record: there is no index, and the last record is no whole one.
	out, err := os.OpenFile(s.path(2, "log"), os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = out.WriteString("\x00\x00\x00\x05half")
	require.NoError(t, err)
	require.NoError(t, out.Close())
	s, err = Open(folder, cfg)
	require.NoError(t, err)
	require.Len(t, texts(7, 0), 20)
	write(7, "after")
	require.Equal(t, "after", texts(7, 0)[20])

	for range 60 {
		write(8, big)
	}
	require.Equal(t, []string(nil), texts(7, 0), "the oldest files are gone")
	clock.Advance(2 * time.Hour)
	require.NoError(t, s.Close())
	write(9, "new")
	require.Nil(t, texts(8, 0), "too old")
	require.NoError(t, s.Close())
}

func TestOldLinesStayWhileRetentionWaits(t *testing.T) {
	clock := fakeclock.New(time.Time{})
	s, err := Open(t.TempDir(), Config{MaxBytes: 4 * segmentBytes, MaxAge: time.Hour, Clock: clock, RetentionTime: fakeclock.New(time.Time{}).Now})
	require.NoError(t, err)
	defer s.Close()

	for range 2 {
		require.NoError(t, s.Append(Run{1, 1}, Line{Text: "line"}))
		clock.Step(24 * time.Hour)
	}
	lines, err := s.Read(Run{1, 1}, 0, 10)
	require.NoError(t, err)
	require.Len(t, lines, 2)
}

func TestOldLinesExpireAlthoughNoSegmentFills(t *testing.T) {
	clock := fakeclock.New(time.Time{})
	s, err := Open(t.TempDir(), Config{MaxBytes: 4 * segmentBytes, MaxAge: time.Hour, Clock: clock})
	require.NoError(t, err)
	defer s.Close()

	for range 300 {
		clock.Advance(time.Minute)
		require.NoError(t, s.Append(Run{1, 1}, Line{Text: "line"}))
	}
	lines, err := s.Read(Run{1, 1}, 0, 1000)
	require.NoError(t, err)
	require.InDelta(t, 70, len(lines), 10)
}
