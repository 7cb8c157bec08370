package format3

import (
	"bytes"
	"context"
	"encoding/binary"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// The conversions are tested against the old binary, in test/binary. These tests are about failures.

const contents state.TableID = 0x99

// oldDirectory writes a data directory of format 3 with one row, and returns the options that open it.
func oldDirectory(t *testing.T) state.Options {
	reg := state.NewRegistry()
	reg.Table(contents, "conf_contents")
	opts := state.Options{Path: filepath.Join(t.TempDir(), stateFile), Registry: reg, Mode: state.Synced, Logger: slog.New(slog.DiscardHandler)}

	position := []byte(formatMarker)
	for _, n := range []uint64{7, 1, 42, 0, 0, 0} { // index, term, revision, …
		position = binary.BigEndian.AppendUint64(position, n)
	}
	putOld(t, opts, metaBucket, "state", position)
	putOld(t, opts, "conf_contents", "key", []byte("value"))

	identity := `{"node_id":"n1","incarnation":"01","cluster_id":"c","phase":"member","joined":3}`
	require.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(opts.Path), identityFile), []byte(identity), 0o600))
	return opts
}

func putOld(t *testing.T, opts state.Options, table, key string, value []byte) {
	db, err := bolt.Open(opts.Path, 0o600, &bolt.Options{NoSync: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(table))
		if err != nil {
			return err
		}
		return b.Put([]byte(key), value)
	}))
}

func files(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var content []byte
			content, err = os.ReadFile(filepath.Join(dir, name))
			all[name] = string(content)
		}
		return err
	}))
	return all
}

// finishAndCheck does what a start does after the commit, and returns the migrated state.
func finishAndCheck(t *testing.T, opts state.Options, original map[string]string) *state.View {
	dir := filepath.Dir(opts.Path)
	m, err := state.Open(opts)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, m.Close()) })
	require.NoError(t, Finish(dir, opts.Logger))
	require.NoError(t, Finish(dir, opts.Logger), "the next start")

	view := m.View()
	t.Cleanup(view.Release)
	value, _ := view.Get(contents, []byte("key"))
	assert.Equal(t, "value", string(value))
	assert.EqualValues(t, 42, view.Revision())

	var id identity
	require.NoError(t, datafile.LoadJSON(filepath.Join(dir, identityFile), &id))
	assert.EqualValues(t, 3, id.Joined)

	kept, _ := filepath.Glob(filepath.Join(dir, backupPrefix+"*"))
	require.Len(t, kept, 1)
	assert.True(t, assert.ObjectsAreEqual(original, files(t, kept[0])), "the original files are kept")
	assert.NoDirExists(t, filepath.Join(dir, stagingDir))
	return view
}

func TestBadDataLeavesTheOriginal(t *testing.T) {
	for _, c := range []struct{ table, key, value, want string }{
		{"invoices", "k", "v", `the table "invoices"`},
		{"areas", "eu", `{"name":`, `the row "eu" of table areas`},
		{"areas", "eu", `{"name":"eu","owner":"x"}`, `unknown field "owner"`},
		{"warehouse_kv", "k", "\x01\x00\x02", `the row "k" of table warehouse_kv`},
		{"lease_leases", "short", "\x02", "its key has 5 bytes"},
		{"etcd_meta", "auth", "{}{}", "unexpected data after its JSON"},
	} {
		t.Run(c.table, func(t *testing.T) {
			opts := oldDirectory(t)
			putOld(t, opts, c.table, c.key, []byte(c.value))
			before := files(t, filepath.Dir(opts.Path))

			err := Migrate(t.Context(), opts)
			require.ErrorContains(t, err, c.want)
			assert.Equal(t, errs.Corrupt, errs.CodeOf(err))
			assert.True(t, assert.ObjectsAreEqual(before, files(t, filepath.Dir(opts.Path))), "the files are unchanged")
		})
	}
}

func TestInterruptedMigrationRunsAgain(t *testing.T) {
	for name, interrupt := range map[string]func(t *testing.T, opts state.Options){
		"full disk": func(t *testing.T, opts state.Options) {
			opts.Faults.OpenFile = func(string, int, os.FileMode) (*os.File, error) { return nil, syscall.ENOSPC }
			assert.Equal(t, errs.StorageFull, errs.CodeOf(Migrate(t.Context(), opts)))
		},
		"stop": func(t *testing.T, opts state.Options) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			assert.Equal(t, errs.Canceled, errs.CodeOf(Migrate(ctx, opts)))
		},
		"file in use": func(t *testing.T, opts state.Options) {
			db, err := bolt.Open(opts.Path, 0o600, nil)
			require.NoError(t, err)
			defer db.Close()
			assert.Equal(t, errs.Conflict, errs.CodeOf(Migrate(t.Context(), opts)))
		},
		"crash before the commit": func(t *testing.T, opts state.Options) {
			src, err := openSource(opts.Path, 0)
			require.NoError(t, err)
			defer src.close()
			require.NoError(t, stage(t.Context(), src, filepath.Join(filepath.Dir(opts.Path), stagingDir), opts))
		},
	} {
		t.Run(name, func(t *testing.T) {
			opts := oldDirectory(t)
			original := files(t, filepath.Dir(opts.Path))
			interrupt(t, opts)

			_, err := state.Open(opts)
			require.ErrorIs(t, err, state.ErrFormat3)
			require.NoError(t, Migrate(t.Context(), opts))
			finishAndCheck(t, opts, original)
		})
	}
}

func TestCrashAfterTheCommit(t *testing.T) {
	opts := oldDirectory(t)
	dir := filepath.Dir(opts.Path)
	original := files(t, dir)
	require.NoError(t, Migrate(t.Context(), opts))

	require.NoError(t, installFiles(filepath.Join(dir, stagingDir, newDir), dir, identityFile))
	finishAndCheck(t, opts, original)
}

func TestMigrateStateLargerThanOneTransaction(t *testing.T) {
	opts := oldDirectory(t)
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 3<<20) }
	for i := range 7 {
		putOld(t, opts, "conf_contents", string(rune('a'+i)), value(i))
	}
	original := files(t, filepath.Dir(opts.Path))
	require.NoError(t, Migrate(t.Context(), opts))

	view := finishAndCheck(t, opts, original)
	for i := range 7 {
		got, _ := view.Get(contents, []byte{byte('a' + i)})
		assert.True(t, bytes.Equal(value(i), got), "row %d", i)
	}
}
