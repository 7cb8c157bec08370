package datafile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

type thing struct {
	Name  string            `json:"name"`
	Peers map[string]string `json:"peers"`
}

// No byte of the file can be altered, added or cut off without being noticed.
func TestEveryAlterationIsNoticed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "thing.json")
	want := thing{"n1", map[string]string{"checksum": `",` + "\n", "b": "2"}}
	require.NoError(t, SaveJSON(path, want))
	var got thing
	require.NoError(t, LoadJSON(path, &got))
	require.Equal(t, want, got)

	good, err := os.ReadFile(path)
	require.NoError(t, err)
	alter := func(content []byte) {
		t.Helper()
		require.NoError(t, os.WriteFile(path, content, 0o600))
		require.Error(t, LoadJSON(path, &got), "%s", content)
	}
	for i := range good {
		bad := append([]byte(nil), good...)
		bad[i] ^= 4
		alter(bad)
		alter(good[:i])
	}
	alter(append(good, ' '))
}

func TestAHugeFileIsNotRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "thing.json")
	require.NoError(t, SaveJSON(path, thing{Name: "n1"}))
	require.NoError(t, os.Truncate(path, maxJSONBytes+1))
	require.ErrorContains(t, LoadJSON(path, &thing{}), "the limit is 268435456")
}

// A write that fails leaves the old content.
func TestReplaceLeavesTheOldContentWhenItFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "thing")
	require.NoError(t, Replace(path, []byte("old")))
	require.NoError(t, os.Mkdir(path+".new", 0o700))
	require.Error(t, Replace(path, []byte("new")))
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "old", string(got))
}
