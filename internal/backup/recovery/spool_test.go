package recovery

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"nekoq/internal/backup/logtail"
	"nekoq/services/state"
)

func spoolPath(dir string) string { return filepath.Join(dir, Unpromoted, spoolFile) }

// newStandbyWithSpool returns a standby that has spooled the messages 2 and 3.
func newStandbyWithSpool(t *testing.T) (_ *original, dir string) {
	o := newOriginalWithLog(t)
	o.uploadMessage(2, minute(3), minute(3))
	o.uploadMessage(3, minute(4), minute(4))
	dir = o.newStandby()
	o.fetch(dir, true /* bulk */)
	return o, dir
}

// overwritePages fills all pages of a spool but its two meta pages.
func overwritePages(t *testing.T, path string, with byte) {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	pages := content[2*os.Getpagesize():]
	copy(pages, bytes.Repeat([]byte{with}, len(pages)))
	require.NoError(t, os.WriteFile(path, content, 0o600))
}

func flipBitOfLastChange(t *testing.T, path string) {
	db, err := bolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bolt.Tx) error {
		bucket := tx.Bucket(keyOf(1))
		key, value := bucket.Cursor().Last()
		value = bytes.Clone(value)
		value[0] ^= 1
		return bucket.Put(key, value)
	}))
	require.NoError(t, db.Close())
}

func TestAPromotionFetchesADamagedSpoolAgainOrNamesTheLoss(t *testing.T) {
	for name, c := range map[string]struct {
		damage       func(t *testing.T, path string)
		withoutStore string
	}{
		"truncated":   {func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, int64(3*os.Getpagesize()))) }, "scans@2"},
		"no database": {func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 10)) }, "scans@2"},
		"zeros":       {func(t *testing.T, path string) { overwritePages(t, path, 0) }, "scans@2"},
		"ones":        {func(t *testing.T, path string) { overwritePages(t, path, 0xff) }, "scans@2"},
		"flipped bit": {flipBitOfLastChange, "scans@2+2"},
	} {
		t.Run(name, func(t *testing.T) {
			o, dir := newStandbyWithSpool(t)
			c.damage(t, spoolPath(dir))

			drilled, err := o.tool.Drill(t.Context(), dir, t.TempDir(), nil, ignore)
			require.NoError(t, err)
			require.Empty(t, drilled.Promoted.Incomplete)
			require.Contains(t, o.warnings, "eventlogs.db was damaged; the messages of event logs are fetched again")
			require.Equal(t, "scans@2+2+3", streamsIn(drilled.Promoted.Dir))

			o.loseStore()
			require.Regexp(t, "The backup lacks .* of event log scans", o.promoteAnyway(dir))
			require.Equal(t, c.withoutStore, streamsIn(dir))
		})
	}
}

func TestALostSpoolIsALossForAnEventLogWithoutASnapshot(t *testing.T) {
	o, dir := newStandbyWithSpool(t)
	o.tool.EventLogs = func(*state.View) []logtail.Topic { return []logtail.Topic{{Name: "new", Number: 1, Created: 100}} }
	require.NoError(t, os.Remove(spoolPath(dir)))
	o.loseStore()

	_, err := o.tool.Promote(t.Context(), dir, nil, func(losses []string) error {
		require.Contains(t, losses, "The backup lacks any messages of event log new.")
		return errDeclined
	})
	require.ErrorIs(t, err, errDeclined)
}

func TestAFollowerReplacesASpoolThatIsDamagedWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, dir := newStandbyWithSpool(t)
		o.follow(dir)
		require.NoError(t, o.statusAfter(2*time.Second, dir).Check())

		require.NoError(t, os.Truncate(spoolPath(dir), 0))
		o.uploadMessage(4, minute(5), minute(5))
		require.NoError(t, o.statusAfter(5*time.Second, dir).Check())

		o.loseStore()
		o.promoteAnyway(dir)
		require.Equal(t, "scans@2+2+3+4", streamsIn(dir))
	})
}
