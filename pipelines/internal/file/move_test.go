package file

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func newDropFolder(t *testing.T, mode string) *fixture {
	f := newFixture(t, "in/*", mode)
	f.spec().Move = &api.FileMove{To: "in/done"}
	return f
}

func (f *fixture) moved() (texts []string) {
	names, err := filepath.Glob(f.path("in/done/*"))
	require.NoError(f, err)
	for _, name := range names {
		texts = append(texts, f.text("in/done/"+filepath.Base(name)))
	}
	return texts
}

func TestMoveFollowsTheCommit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newDropFolder(t, "")
		f.append("in/a.log", "no line end")
		require.NoError(t, f.open())
		first := f.uncommitted()
		require.Empty(t, f.run(time.Minute))
		require.Empty(t, f.moved())
		require.EqualValues(t, 11, f.source.Progress().UnreadBytes)

		// The runtime crashes before the commit, before the move, and after it.
		require.NoError(t, f.open())
		again := f.uncommitted()
		require.Equal(t, first.Records, again.Records)
		for range 2 {
			f.stop()
			f.position = again.Position
			f.expectOnly()
			require.Equal(t, []string{"no line end"}, f.moved())
		}

		f.stop()
		f.position = again.Position
		f.append("in/a.log", "no line end")
		f.copyTime("in/done/a.log", "in/a.log")
		require.NotEqual(t, ids(first.Records...), ids(f.expectOnly("no line end")...))
		require.Len(t, f.moved(), 2)
		require.Empty(t, f.warned())
	})
}

func TestMoveWaitsForTheWriter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newDropFolder(t, "")
		for range 3 {
			f.append("in/a.log", "x")
			require.Empty(t, f.run(defaultSettle-time.Second))
			require.Contains(t, f.source.Progress().Waiting, "in/a.log: it is read once")
		}

		writer, err := os.OpenFile(f.path("in/a.log"), os.O_WRONLY, 0)
		require.NoError(t, err)
		if hasWriter(writer) { // not every system tells
			f.expectOnly()
		}
		require.NoError(t, writer.Close())
		f.expectOnly("xxx")
		require.Zero(t, f.source.Progress())
	})
}

func TestFileThatChangesBeforeItsMove(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newDropFolder(t, "")
		f.append("in/a.log", "a\n")
		f.append("in/b.log", "b\n")
		require.NoError(t, f.open())
		b := f.uncommitted()
		time.Sleep(time.Millisecond)

		f.append("in/a.log", "more\n")
		f.remove("in/b.log")
		f.append("in/b.log", "other\n")
		f.source.Committed(b.Position)
		f.expectOnly("more", "other")
		require.Equal(t, []string{"a\nmore\n", "other\n"}, f.moved())
	})
}

func TestFailedMoveIsShownAndRepeated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newDropFolder(t, "")
		f.spec().Move.To = "done"
		f.append("done", "in the way")
		f.append("in/a.log", "one\n")
		f.expectOnly("one")
		require.Contains(t, f.source.Progress().Waiting, "in/a.log: it has been read, but cannot be moved to done")
		require.Equal(t, "source.file.move.to", Source.Check(t.Context(), f.env)[0].Field)

		f.remove("done")
		f.expectOnly()
		require.Equal(t, "one\n", f.text("done/a.log"))
	})
}

func TestCopyEmptiesALargeDropFolder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newDropFolder(t, api.ModeCopy)
		f.spec().Move.Settle = operation.Duration(time.Second)
		f.append("in/0.csv", "k,k\n")
		f.append("in/empty.csv", "")
		var want []string
		for i := range maxTrackedFiles + 1 {
			want = append(want, fmt.Sprintf("%04d", i))
			f.append("in/"+want[i], want[i])
		}

		records, err := f.read(1)
		require.ErrorContains(t, err, "in/0.csv: in the header")
		f.compare(records, want)
		require.Equal(t, append(want, ""), f.moved())

		f.stop()
		f.rewrite("in/0.csv", "k\n1")
		f.expect(`{"k":"1"}`)
		require.False(t, f.exists("in/0.csv"))

		f.env.Task.Token, f.position = 0, nil
		require.ErrorContains(t, f.open(), "cannot be verified")
	})
}
