package raftnode

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestVoteSurvivesTornAndDamagedSlots(t *testing.T) {
	dir := t.TempDir()
	s, err := openStable(dir)
	require.NoError(t, err)
	v, err := s.GetUint64([]byte("CurrentTerm"))
	require.NoError(t, err)
	require.Zero(t, v)
	require.NoError(t, s.SetUint64([]byte("CurrentTerm"), 7))
	require.NoError(t, s.Set([]byte("LastVoteCand"), []byte("n2")))
	require.NoError(t, s.Close())
	path := filepath.Join(dir, "vote")
	for _, at := range []int{20, minSlotSize + 20} {
		good, err := os.ReadFile(path)
		require.NoError(t, err)
		damage(t, path, at)
		s, err := openStable(dir)
		require.NoError(t, err)
		v, err := s.GetUint64([]byte("CurrentTerm"))
		require.NoError(t, err)
		require.Equal(t, uint64(7), v)
		c, err := s.Get([]byte("LastVoteCand"))
		require.NoError(t, err)
		require.Equal(t, "n2", string(c))
		require.NoError(t, s.Close())
		require.NoError(t, os.WriteFile(path, good, 0o600))
	}
	damage(t, path, 20)
	damage(t, path, minSlotSize+20)
	_, err = openStable(dir)
	require.Equal(t, errs.Corrupt, errs.CodeOf(err))
	require.ErrorContains(t, err, path)
}
