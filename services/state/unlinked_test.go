package state

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// checkpoint is an empty reader that calls a function.
type checkpoint func()

func (c checkpoint) Read([]byte) (int, error) {
	c()
	return 0, io.EOF
}

func TestAnUnlinkedStateNeverHasAName(t *testing.T) {
	stream, want := donor(t)
	f := open(t, Options{Mode: Volatile, Unlinked: true})
	requireNoFiles := func() {
		entries, err := os.ReadDir(filepath.Dir(f.opts.Path))
		require.NoError(t, err)
		require.Empty(t, entries)
	}
	f.apply(put("old", "state"))
	f.flush()
	requireNoFiles()

	half := len(stream) / 2
	require.Error(t, f.Restore(bytes.NewReader(stream[:half])))
	for range 2 {
		require.NoError(t, f.Restore(io.MultiReader(bytes.NewReader(stream[:half]), checkpoint(requireNoFiles), bytes.NewReader(stream[half:]))))
		f.index, _ = f.Applied()
		require.Equal(t, want, f.hash())

		f.apply(put("after", "1"))
		f.flush()
		require.Equal(t, map[string]string{"new": "state", "other": "row", "after": "1"}, f.rows())
		requireNoFiles()
	}
}
