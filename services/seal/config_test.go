package seal

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestKeySources(t *testing.T) {
	open := func(c Config, folder string, create bool) *Keyring {
		t.Helper()
		r, err := c.Open(t.Context(), folder, create)
		require.NoError(t, err)
		return r
	}
	folder := filepath.Join(t.TempDir(), "secrets")

	// A cluster that has no key says what to do, and keeps the one that it gets.
	ring := open(Config{}, folder, false)
	_, err := ring.Seal("x", nil)
	require.True(t, errs.Has(err, errs.FailedPrecond), "%v", err)
	require.ErrorIs(t, err, ErrNoKey)
	require.ErrorContains(t, err, "secrets.key_file")
	require.NoError(t, ring.Keep(NewKey()))
	info, err := os.Stat(folder)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())

	// The directory's key is reused, even with create. Without a directory the key is in memory.
	first := ring.Keys()[0]
	require.Equal(t, []Key{first}, open(Config{}, folder, true).Keys())
	require.Len(t, open(Config{}, "", true).Keys(), 1)

	second := NewKey()
	require.Equal(t, []Key{first, second}, open(Config{Key: first.Format() + ", " + second.Format()}, folder, false).Keys())
	printed := Config{KeyCommand: []string{"echo", second.Format()}}
	require.Equal(t, []Key{first, second}, open(printed, folder, false).Keys(), "those of the folder still open")
	require.NoError(t, ring.Refresh(t.Context(), printed, folder, false))
	require.Equal(t, []Key{first, second}, ring.Keys())

	// An unreadable key is an error, and is not replaced by a new key.
	damaged := filepath.Join(t.TempDir(), "damaged")
	require.NoError(t, os.WriteFile(damaged, []byte(first.Format()[:30]), 0o600))
	for want, c := range map[string]Config{
		"file not found":  {KeyFile: filepath.Join(folder, "none")},
		"line 1":          {KeyFile: damaged},
		"no key for you":  {KeyCommand: []string{"sh", "-c", "echo no key for you >&2; exit 1"}},
		"no such file":    {KeyCommand: []string{filepath.Join(folder, "none")}},
		"not a list":      {KeyCommand: []string{"echo", "sesame"}},
		"secrets.key: li": {Key: "sesame"},
	} {
		_, err := c.Open(t.Context(), folder, true)
		require.ErrorContains(t, err, want)
	}
	require.Len(t, Config{Key: "x", KeyFile: "y", KeyCommand: []string{"z"}}.Validate(), 3)
}
