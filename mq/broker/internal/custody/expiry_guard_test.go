package custody

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/datafile"
	"nekoq/services/testkit/fakeclock"
)

func TestExpiryGuardHoldsFilesForAnHourOfRunningTime(t *testing.T) {
	t.Parallel()
	machine, cluster := fakeclock.New(time.Now()), fakeclock.New(time.Now())
	deps := ExpiryDeps{Folder: t.TempDir(), Clock: machine, ClusterTime: cluster, Logger: slog.New(slog.DiscardHandler)}
	g := NewExpiryGuard(deps)
	dir := natsserver.StreamDir(g.path(ClusterDir), "orders")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "msgs"), 0o700))
	write := func(file, content string) {
		require.NoError(t, datafile.Replace(filepath.Join(dir, file), []byte(content)))
	}
	contentOf := func(links string) (all string) {
		paths, err := filepath.Glob(g.path(links, "orders/msgs/*"))
		require.NoError(t, err)
		for _, path := range paths {
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			all += string(content)
		}
		return all
	}
	pass := func(minutes int) {
		for range minutes / 10 {
			machine.Step(10 * time.Minute)
			cluster.Step(10 * time.Minute)
			g.round(10 * time.Minute)
		}
	}

	write("meta.inf", `{}`)
	write("msgs/1.blk", "a")
	write("msgs/2.blk", "b")
	g.Start()
	require.NoDirExists(t, g.path("links"), "nothing expires")
	write("meta.inf", `{"max_age": 1}`)
	pass(10)
	require.NoError(t, os.Remove(filepath.Join(dir, "msgs/1.blk")))
	write("msgs/2.blk", "B")
	write("msgs/3.blk", "c")
	pass(10)
	require.Equal(t, "Bc", contentOf(linksDir))

	// The server notices the step first.
	machine.Step(24 * time.Hour)
	require.NoError(t, os.Remove(filepath.Join(dir, "msgs/2.blk")))
	write("msgs/3.blk", "")
	write("msgs/4.blk", "d")
	pass(120)
	require.Equal(t, "Bcd", contentOf(heldDir+"/*"), "the hour has not begun while only this clock is ahead")

	cluster.Step(24 * time.Hour)
	pass(30)
	g = NewExpiryGuard(deps)
	g.Start()
	pass(20)
	require.Equal(t, "Bcd", contentOf(heldDir+"/*"))
	pass(10)
	require.Empty(t, contentOf(heldDir+"/*"))
	require.Empty(t, g.Rule().Judge(t.Context()))

	require.NoError(t, os.RemoveAll(dir))
	pass(10)
	require.NoDirExists(t, g.path(linksDir))
}

func TestLeftoverOfACrashDoesNotReplaceALink(t *testing.T) {
	machine := fakeclock.New(time.Now())
	g := NewExpiryGuard(ExpiryDeps{Folder: t.TempDir(), Clock: machine})
	g.stored.Seen = machine.Now()
	for _, name := range []string{"file", "link", "link.next"} {
		require.NoError(t, os.WriteFile(g.path(name), []byte(name), 0o600))
	}
	linked := func() string {
		content, err := os.ReadFile(g.path("link"))
		require.NoError(t, err)
		return string(content)
	}

	require.ErrorIs(t, g.link(g.path("file"), g.path("link")), fs.ErrExist)
	require.Equal(t, "link", linked())

	require.NoError(t, g.link(g.path("file"), g.path("link")))
	require.Equal(t, "file", linked())
}
