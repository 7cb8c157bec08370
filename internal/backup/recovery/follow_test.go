package recovery

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
)

func TestAFollowerOutlastsADiskThatIsTooFullForItsStatus(t *testing.T) {
	const fullDevice = "/dev/full"
	if _, err := os.Stat(fullDevice); err != nil {
		t.Skip("this system has no " + fullDevice)
	}

	synctest.Test(t, func(t *testing.T) {
		o := newOriginalWithStreams(t)
		o.uploadStreams(api.Manifest{}, streamA)
		dir := t.TempDir()
		o.follow(dir)
		require.NoError(t, o.statusAfter(2*time.Second, dir).Check())

		// The report of a gap is the next write, and its failure removes the link.
		require.NoError(t, os.Symlink(fullDevice, filepath.Join(dir, unsavedStandbyFile)))
		o.write("ab")
		o.uploadLog(4, 4)
		require.ErrorContains(t, o.statusAfter(2*followInterval, dir).Check(), "is full")
		require.Equal(t, 1.0, gaugesOf(t, dir)["failing"])

		o.uploadLog(3, 3)
		status := o.statusAfter(2*fullDiskInterval, dir)
		require.NoError(t, status.Check())
		require.EqualValues(t, 4, status.Index)
	})
}
