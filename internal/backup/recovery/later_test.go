package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
)

// beside returns another cluster in the store of o. Its backups spell text, and end at the minute of its last letter.
func (o *original) beside(cluster, text string, key seal.Key) *original {
	other := newOriginal(o.t)
	other.repo.Store = o.repo.Store
	other.repo.Cluster = cluster
	other.repo.Keys = seal.NewKeyring(key)
	other.uploadFull()

	for _, letter := range text {
		other.write(string(letter))
	}
	other.uploadLog(1, uint64(1+len(text)))
	return other
}

func TestARestoreReadsTheOtherCopiesInItsStore(t *testing.T) {
	o := newOriginal(t)
	o.write("a")
	o.uploadLog(2, 2)
	o.beside("copy", "xyz", seal.Key{1})
	o.beside("predecessor", "", seal.Key{1})
	o.beside("stranger", "xyz", seal.Key{2})

	seen := map[string]string{}
	o.tool.Registry.OnRestored(func(_ *state.Tx, r *state.Restoration) error {
		for _, other := range r.OtherCopies() {
			seen[other.Cluster] = register.Get(other.State, "text")
		}
		return nil
	})

	dir := t.TempDir()
	restored, err := o.tool.RestoreURL(t.Context(), o.repo, Moment{}, dir, Options{})
	require.NoError(t, err)
	o.requireRestored(dir, "a", state.SiteActive)
	require.Equal(t, map[string]string{"copy": "xyz"}, seen)
	require.Len(t, restored.Warnings, 1)
	require.Contains(t, restored.Warnings[0], "cluster stranger")
}
