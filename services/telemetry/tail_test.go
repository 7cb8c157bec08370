package telemetry

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func messages(lines []Line) string {
	var out []string
	for _, l := range lines {
		out = append(out, l.Message)
	}
	return strings.Join(out, ", ")
}

// Logged entries are read back intact in both formats.
func TestTailRoundTrip(t *testing.T) {
	for _, format := range []string{FormatText, FormatJSON} {
		cfg := DefaultConfig()
		cfg.LogFormat, cfg.LogLevel = format, "debug"
		tele, err := New(t.Context(), cfg, Info{}, io.Discard)
		require.NoError(t, err)

		before := time.Now().Truncate(time.Second)
		tele.Log.Warn(`a "quoted" = text`, "node", "n 2", "count", 3, "with space", "", "error", errors.New("broken\nline"), "token", "x")
		lines, _, _ := tele.Tail.Read(LineFilter{Limit: 10})
		require.Len(t, lines, 1)
		require.Equal(t, `a "quoted" = text`, lines[0].Message)
		require.Equal(t, "WARN", lines[0].Level.String())
		require.WithinRange(t, lines[0].Time, before, time.Now())
		require.Equal(t, []Attribute{{"node", "n 2"}, {"count", "3"}, {"with space", ""}, {"error", "broken\nline"}, {"token", Redacted}}, lines[0].Attributes)
		require.NoError(t, tele.Shutdown(t.Context()))
	}
}

func TestTailFilters(t *testing.T) {
	tail := newTail(FormatText, time.UnixMicro(1000))
	tail.add([]byte("level=INFO msg=one node=n1\nlevel=WARN msg=two node=n2\n"))
	tail.add([]byte("level=ERROR msg=three node=n1\n"))
	read := func(f LineFilter) string {
		if f.Limit == 0 {
			f.Limit = 10
		}
		lines, _, _ := tail.Read(f)
		return messages(lines)
	}
	require.Equal(t, "one, two, three", read(LineFilter{}))
	require.Equal(t, "two, three", read(LineFilter{Limit: 2}))
	require.Equal(t, "one, two", read(LineFilter{After: 999, Limit: 2}))
	require.Equal(t, "two, three", read(LineFilter{After: 1000}))
	require.Equal(t, "two, three", read(LineFilter{Level: 4}))
	require.Equal(t, "three", read(LineFilter{Words: "N1 -one"}))

	lines, upTo, news := tail.Read(LineFilter{After: 1002, Limit: 10})
	require.Empty(t, lines)
	require.EqualValues(t, 1002, upTo)
	tail.add([]byte("level=INFO msg=four\n"))
	<-news
	require.Equal(t, "four", read(LineFilter{After: upTo}))
}

// The tail's memory is limited, but the newest block is kept even if it exceeds the limit.
func TestTailIsBounded(t *testing.T) {
	tail := newTail(FormatText, time.UnixMicro(0))
	for i := range 10_000 {
		tail.add(fmt.Appendf(nil, "level=INFO msg=%d text=%s\n", i, strings.Repeat("x", 200)))
	}
	require.LessOrEqual(t, tail.bytes, maxTailBytes)
	require.LessOrEqual(t, cap(tail.blocks), 2*maxTailBytes/200)
	lines, _, _ := tail.Read(LineFilter{Limit: 1})
	require.Equal(t, "9999", messages(lines))
	tail.add([]byte("level=INFO msg=large text=" + strings.Repeat("x", 2*maxTailBytes) + "\n"))
	lines, _, _ = tail.Read(LineFilter{Limit: 5})
	require.Equal(t, "large", messages(lines))
}
