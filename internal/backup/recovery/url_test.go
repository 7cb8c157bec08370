package recovery

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/command"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
)

func TestEveryMomentIsRestored(t *testing.T) {
	o := newOriginal(t)
	o.write("ab")
	o.uploadFull()
	revisionOfD := o.write("cd")
	o.write("e")
	o.uploadLog(2, 4)
	o.uploadLog(3, 6) // by the next leader

	for i, want := range []string{"", "a", "ab", "abc", "abcd", "abcde"} {
		o.requireTextAt(Moment{At: minute(uint64(i + 1))}, want)
	}
	o.requireTextAt(Moment{At: minute(5).Add(-time.Nanosecond)}, "abc")
	o.requireTextAt(Moment{BeforeRevision: revisionOfD}, "abc")
	o.requireTextAt(Moment{}, "abcde")
	require.Empty(t, o.warnings)

	for want, at := range map[string]Moment{
		"begin later":            {At: minute(0)},
		"does not reach":         {At: minute(7)},
		"ends at store revision": {BeforeRevision: revisionOfD + 10},
	} {
		_, err := o.textAt(at)
		require.ErrorContains(t, err, want)
	}
}

func TestATransactionIsUndoneAsAWhole(t *testing.T) {
	o := newOriginal(t)
	before := o.write("a")
	step := state.Step{Kind: register.KindAppend, Payload: register.Append("text", "b").Payload}
	lastStep := o.apply(command.Command{Kind: state.KindBatch, Payload: state.Steps([]state.Step{step, step})})
	require.Equal(t, before+2, lastStep)
	o.uploadLog(2, 3)

	o.requireTextAt(Moment{BeforeRevision: lastStep}, "a")
}

func TestALostSegmentEndsWhatCanBeRestored(t *testing.T) {
	o := newOriginal(t)
	o.write("abc")
	o.uploadLog(2, 2)
	o.uploadLog(4, 4)

	_, err := o.textAt(Moment{})
	require.ErrorContains(t, err, "log entries 3 to 3 is missing")
	require.ErrorContains(t, err, "can be restored is "+backuprepo.FormatTime(minute(2)))
	o.requireTextAt(Moment{At: minute(2)}, "a")

	checked, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.ErrorContains(t, err, "log entries 3 to 3 is missing")
	require.Equal(t, []api.Period{{From: minute(1), To: minute(2), FullBackups: 1}}, checked.Periods)

	o.uploadFull()
	o.requireTextAt(Moment{}, "abc")
}

func TestADamagedSegmentMattersOnlyIfNoOtherHasItsEntries(t *testing.T) {
	o := newOriginal(t)
	o.write("ab")
	damaged := o.uploadLog(2, 2).Name()
	o.damage(damaged)
	_, err := o.textAt(Moment{})
	require.ErrorContains(t, err, damaged)

	o.uploadLog(2, 3)
	o.requireTextAt(Moment{}, "ab")
	require.Len(t, o.warnings, 1)
	require.Contains(t, o.warnings[0], "no entry depends on it")
}

func TestADamagedFullBackupGivesWayToAnOlderOne(t *testing.T) {
	o := newOriginal(t)
	o.write("ab")
	o.uploadLog(2, 3)
	o.damage(o.uploadFull().Name())

	o.requireTextAt(Moment{}, "ab")
	require.Contains(t, o.warnings[0], "trying the full backup before it")
}

func TestAnotherHashFailsTheRestore(t *testing.T) {
	o := newOriginal(t)
	o.write("a")
	require.NoError(t, o.repo.PutSegment(t.Context(), segment(2, 2), &backuprepo.Content{Chain: 1, Entries: o.entries[1:]}))

	dir := t.TempDir()
	_, err := o.tool.RestoreURL(t.Context(), o.repo, Moment{}, dir, Options{})
	require.ErrorContains(t, err, "but the cluster had 0000000000000001")
	require.NoFileExists(t, filepath.Join(dir, stateFile))
	require.NoDirExists(t, filepath.Join(dir, Unfinished))
}

func TestARestoreFillsOnlyAnEmptyDirectory(t *testing.T) {
	o := newOriginal(t)
	newest := o.write("ab")
	o.uploadLog(2, 3)

	dir := t.TempDir()
	out, err := o.tool.RestoreURL(t.Context(), o.repo, Moment{At: minute(2)}, dir, Options{Hold: true})
	require.NoError(t, err)
	require.Equal(t, minute(2), out.Moment)
	require.Greater(t, out.Revision, newest)

	_, err = o.tool.RestoreURL(t.Context(), o.repo, Moment{}, dir, Options{})
	require.ErrorContains(t, err, "is not empty")
	o.requireRestored(dir, "a", state.SiteHeld)
}

func TestARestoreAndAPromotionNameTheStreamsThatTheyLack(t *testing.T) {
	o := newOriginal(t)
	o.tool.KnownStreams = func(*state.View) ([]string, error) { return []string{"newer"}, nil }

	restored, err := o.tool.RestoreURL(t.Context(), o.repo, Moment{}, t.TempDir(), Options{})
	require.NoError(t, err)
	require.Equal(t, []string{"newer"}, restored.LostStreams)

	status, err := o.tool.Promote(t.Context(), o.newStandby(), nil, func([]string) error { return nil })
	require.NoError(t, err)
	require.Equal(t, []string{"newer"}, status.Promoted.LostStreams)
}
