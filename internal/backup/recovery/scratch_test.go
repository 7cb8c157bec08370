package recovery

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
)

func TestAScratchStateHasNoFileThatAKillCouldLeave(t *testing.T) {
	o := newOriginal(t)
	scratch := t.TempDir()
	err := o.tool.WithStateAt(t.Context(), o.repo, Moment{}, scratch, func(*state.View, time.Time) error {
		entries, err := os.ReadDir(scratch)
		require.Empty(t, entries)
		return err
	})
	require.NoError(t, err)

	missing := filepath.Join(scratch, "missing")
	_, err = o.tool.VerifyURL(t.Context(), o.repo, missing)
	require.ErrorContains(t, err, "the directory for temporary files "+missing)
}
