package backup

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFileAppearsWholeAndPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "monday.nqb")
	require.NoError(t, os.WriteFile(path+".part", []byte("left over"), 0o644))
	probe, _, unsupported := createUnlinked(path)
	if unsupported == nil {
		require.NoError(t, probe.Close())
	}

	err := writeWhole(path, func(out io.Writer) error {
		if unsupported == nil {
			require.NoFileExists(t, path+".part", "a kill would leave it")
		}
		_, err := io.WriteString(out, "whole")
		return err
	})
	require.NoError(t, err)
	require.ErrorIs(t, writeWhole(path, func(io.Writer) error { return io.ErrUnexpectedEOF }), io.ErrUnexpectedEOF)

	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
	require.EqualValues(t, len("whole"), info.Size())
	require.NoFileExists(t, path+".part")
}
