package access

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
)

func TestEmptyRecoveryFileIsLoggedOnce(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, RecoveryFile), nil, 0o600))
	var log strings.Builder
	s := New(DefaultConfig(), clock.System(), slog.New(slog.NewTextHandler(&log, nil)))
	s.UseFolder(dir, nil)

	s.recovery.poll(t.Context())
	s.recovery.poll(t.Context())
	require.Equal(t, 1, strings.Count(log.String(), "cannot read the root recovery file"))
}

func (f *ownerFixture) NodeID() string { return "n1" }

func TestRecoveryFileStaysUntilAMajorityHasVoted(t *testing.T) {
	for quorum, isRecovered := range map[int]bool{0: false, 1: true, 2: false} {
		f := newRevokeFixture(t)
		dir := t.TempDir()
		token, request := NewRecovery()
		require.NoError(t, WriteRecovery(dir, request))
		f.service.UseFolder(dir, func() int { return quorum })

		f.service.recovery.poll(t.Context())
		_, err := f.service.Identify(t.Context(), token, "")
		require.Equal(t, isRecovered, err == nil, "quorum %d: %v", quorum, err)
		_, err = os.Stat(filepath.Join(dir, RecoveryFile))
		require.Equal(t, isRecovered, os.IsNotExist(err), "quorum %d", quorum)
	}
}
