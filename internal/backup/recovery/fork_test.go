package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
)

func TestAForkIsNeverRestoredInSilence(t *testing.T) {
	o := newOriginal(t)
	o.write("abc")
	o.uploadLog(2, 2)
	o.uploadLog(3, 4)
	require.NoError(t, o.repo.MarkFork(t.Context(), backuprepo.Fork{After: 2, Time: minute(2), Last: 4}))

	_, err := o.textAt(Moment{})
	require.ErrorContains(t, err, "different log entries 3 to 4")
	require.ErrorContains(t, err, "can be restored is "+backuprepo.FormatTime(minute(2)))
	_, err = o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.ErrorContains(t, err, "different log entries 3 to 4")

	// A full backup beyond the fork closes it.
	o.write("d")
	o.uploadLog(5, 5)
	o.uploadFull()
	o.requireTextAt(Moment{}, "abcd")
	o.requireTextAt(Moment{At: minute(2)}, "a")
	require.Empty(t, o.warnings)

	o.requireTextAt(Moment{At: minute(3)}, "ab")
	require.Len(t, o.warnings, 1)
	require.Contains(t, o.warnings[0], "the data of either")
}

func TestOnlyAnAuthenticMarkerMakesAFork(t *testing.T) {
	o := newOriginal(t)
	o.write("a")
	o.uploadLog(2, 2)
	junk := backuprepo.Fork{After: 0, Time: minute(1), Last: 100}.Name()
	o.damage(junk)

	o.requireTextAt(Moment{}, "a")
	require.Len(t, o.warnings, 1)
	require.Contains(t, o.warnings[0], junk)

	_, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.ErrorContains(t, err, junk)
	require.NotContains(t, err.Error(), "two servers")
}
