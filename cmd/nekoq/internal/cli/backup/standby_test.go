package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/recovery"
	"nekoq/services/backup/api"
)

func TestARepeatedPromotionSaysHowToGoOn(t *testing.T) {
	dir := t.TempDir()
	s := &recovery.Standby{Promoted: &api.Restored{Held: true}}
	require.NoError(t, checkNotFounded(s, dir))

	require.NoError(t, os.WriteFile(filepath.Join(dir, "node.json"), []byte("{}"), 0o600))
	for _, want := range []string{"is complete", "serve --data-dir " + dir, "auth recover", "cluster invite", "cluster resume"} {
		require.ErrorContains(t, checkNotFounded(s, dir), want)
	}
}
