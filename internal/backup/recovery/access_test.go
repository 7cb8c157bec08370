package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
)

// sequelsAt restores a moment, and returns the letters of the sequels that the hooks get, and the warnings.
func (o *original) sequelsAt(at Moment) (texts, warnings []string) {
	o.tool.Registry.OnRestored(func(_ *state.Tx, r *state.Restoration) error {
		for _, sequel := range r.Sequels() {
			texts = append(texts, register.Get(sequel, "text"))
		}
		return nil
	})
	restored, err := o.tool.RestoreURL(o.t.Context(), o.repo, at, o.t.TempDir(), Options{})
	require.NoError(o.t, err)
	return texts, restored.Warnings
}

func TestARestoreSaysWhatADamagedEndHides(t *testing.T) {
	for name, hasLaterBase := range map[string]bool{"a damaged segment": false, "and a damaged full backup after it": true} {
		t.Run(name, func(t *testing.T) {
			o := newOriginal(t)
			o.write("abcd")
			o.uploadLog(2, 2)
			o.uploadLog(3, 3)
			o.uploadLog(5, 5)
			if hasLaterBase {
				o.damage(o.uploadFull().Name())
			} else {
				o.damage(o.uploadLog(4, 4).Name())
			}

			texts, warnings := o.sequelsAt(Moment{At: minute(2)})
			require.Equal(t, []string{"ab"}, texts)
			require.Len(t, warnings, 1)
			require.Contains(t, warnings[0], "access that was withdrawn after "+backuprepo.FormatTime(minute(3))+" works again")
		})
	}
}

func TestAFullBackupAfterAGapIsASequel(t *testing.T) {
	o := newOriginal(t)
	o.write("abcd")
	o.uploadLog(2, 2)
	o.uploadLog(5, 5)
	o.uploadFull()

	texts, warnings := o.sequelsAt(Moment{At: minute(2)})
	require.Equal(t, []string{"abcd"}, texts)
	require.Empty(t, warnings)
}

func TestOnlyACopyWithAllWritesIsASequel(t *testing.T) {
	o := newOriginal(t)
	o.write("ab")
	o.uploadLog(2, 3)
	o.tool.AreRelated = func(a, b state.Reader) bool { return register.Get(a, "text")[0] == register.Get(b, "text")[0] }

	restoredAfter := func(cluster, text string) {
		other := o.beside(cluster, text, seal.Key{1})
		other.apply(state.Restored(minute(1), 1000))
		other.write("!")
		other.uploadLog(uint64(len(text)+2), uint64(len(text)+3))
	}
	restoredAfter("sequel", "ab")
	restoredAfter("staging", "a")
	restoredAfter("unrelated", "xy")
	o.beside("predecessor", "a", seal.Key{1})

	texts, warnings := o.sequelsAt(Moment{})
	require.Equal(t, []string{"ab!"}, texts)
	require.Equal(t, []string{"cluster staging is a copy of an earlier moment, so access that only it has withdrawn works here"}, warnings)
}
