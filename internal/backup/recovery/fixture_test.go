package recovery

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/command"
	"nekoq/services/peer"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
)

func minute(n uint64) time.Time { return time.Date(2026, 1, 1, 0, int(n), 0, 0, time.UTC) }

// original stands in for a cluster and its uploader. Its log entry n is written at minute(n). Most entries
// append letters to one register, so that a state spells the writes that it has.
type original struct {
	t       *testing.T
	machine *state.Machine
	entries []backuprepo.Entry
	url     string
	repo    *backuprepo.Repo

	tool     *Tool
	warnings []string // of tool
}

// newOriginal returns a cluster with the entry 1, which sets its version, and with a full backup of that.
func newOriginal(t *testing.T) *original {
	reg := state.NewRegistry()
	register.Register(reg)
	peer.Register(reg)
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), stateFile), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { _ = machine.Close() })

	o := &original{t: t, machine: machine, url: "file://" + t.TempDir()}
	store, err := objectstore.Open(o.url, nil)
	require.NoError(t, err)
	o.repo = &backuprepo.Repo{Store: store, Cluster: "shop", Keys: seal.NewKeyring(seal.Key{1})}
	o.tool = &Tool{
		Files: Files{
			Registry:  reg,
			ServiceOf: func(table string) string { return table },
			Report:    func(int64, int64) {},
		},
		RecentPackages: func(*state.View) (map[string]int64, error) { return nil, nil },
		Warnf:          func(format string, args ...any) { o.warnings = append(o.warnings, fmt.Sprintf(format, args...)) },
	}

	o.apply(state.SetClusterVersion(state.MaxClusterVersion))
	o.uploadLog(1, 1)
	o.uploadFull()
	return o
}

// apply adds one entry, and returns the store revision after it.
func (o *original) apply(cmd command.Command) uint64 {
	result := o.propose(cmd)
	require.NoError(o.t, result.Err)
	return result.Revision
}

// propose adds one entry, whose command may be rejected.
func (o *original) propose(cmd command.Command) state.Result {
	index := uint64(len(o.entries) + 1)
	cmd.Time = minute(index).UnixNano()
	data := command.AppendBatch(nil, []command.Command{cmd})
	o.entries = append(o.entries, backuprepo.Entry{Index: index, Term: 1, Data: data})

	results, err := o.machine.ApplyEntry(index, 1, data)
	require.NoError(o.t, err)
	return results[0]
}

// write adds an entry for each letter, and returns the store revision after the last.
func (o *original) write(letters string) (revision uint64) {
	for _, letter := range letters {
		revision = o.apply(register.Append("text", string(letter)))
	}
	return revision
}

func segment(first, last uint64) backuprepo.Segment {
	return backuprepo.Segment{First: first, Last: last, Time: minute(last)}
}

func (o *original) uploadLog(first, last uint64) backuprepo.Segment {
	chain, _ := o.machine.ChainAt(last)
	s := segment(first, last)
	require.NoError(o.t, o.repo.PutSegment(o.t.Context(), s, &backuprepo.Content{Chain: chain, Entries: o.entries[first-1 : last]}))
	return s
}

func (o *original) uploadFull() backuprepo.Base {
	snapshot, err := o.machine.Snapshot()
	require.NoError(o.t, err)
	defer func() { _ = snapshot.Close() }()

	b := backuprepo.Base{Index: snapshot.Index(), Revision: snapshot.Revision(), Time: minute(snapshot.Index())}
	err = o.repo.Stream(o.t.Context(), b.Name(), 0, func(out io.Writer) error {
		file, err := archive.NewWriter(out, &api.Manifest{Taken: b.Time, Continuous: true, StateBytes: snapshot.Size()})
		require.NoError(o.t, err)
		require.NoError(o.t, file.Begin(archive.Section{Name: archive.State}))
		_, err = snapshot.WriteTo(file)
		require.NoError(o.t, err)
		require.NoError(o.t, file.End())
		return file.Close()
	})
	require.NoError(o.t, err)
	return b
}

func (o *original) damage(name string) {
	require.NoError(o.t, o.repo.Store.Put(o.t.Context(), o.repo.Path(name), strings.NewReader("noise"), 5))
}

// textAt returns the letters that a restore to a moment has.
func (o *original) textAt(at Moment) (text string, err error) {
	err = o.tool.WithStateAt(o.t.Context(), o.repo, at, o.t.TempDir(), func(view *state.View, _ time.Time) error {
		text = register.Get(view, "text")
		return nil
	})
	return text, err
}

func (o *original) requireTextAt(at Moment, want string) {
	o.t.Helper()
	text, err := o.textAt(at)
	require.NoError(o.t, err)
	require.Equal(o.t, want, text)
}

// requireRestored checks the state of a data directory.
func (o *original) requireRestored(dir, text string, mode state.SiteMode) {
	o.t.Helper()
	err := o.tool.withState(dir, state.Volatile, func(m *state.Machine) error {
		return withView(m, func(view *state.View) error {
			require.Equal(o.t, text, register.Get(view, "text"))
			require.Equal(o.t, mode, state.SiteOf(view).Mode)
			return nil
		})
	})
	require.NoError(o.t, err)
}
