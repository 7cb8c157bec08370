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
