package state

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
)

func TestDraftIsPrivateUntilItsBatchIsApplied(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		f := open(t, Options{Mode: mode, Config: lazy()})
		f.apply(SetClusterVersion(clusterversion.Batches), put("stored", "1"), put("gone", "1"))
		f.flush()
		f.apply(del("gone"), put("recent", "1"))

		base := f.View()
		defer base.Release()
		draft := NewDraft(base)
		f.apply(put("x", "meanwhile"))

		var batch []Step
		for _, cmd := range []command.Command{del("stored"), put("y", "drafted")} {
			result, steps, err := draft.Apply(&cmd)
			require.NoError(t, err)
			require.True(t, result.Changed)
			batch = append(batch, steps...)
		}
		_, _, err := draft.Apply(new(OpenSession(0)))
		require.ErrorContains(t, err, "cannot be part of a batch")

		drafted := draft.View()
		defer drafted.Release()
		require.Equal(t, map[string]string{"recent": "1", "y": "drafted"}, rowsOf(drafted))

		require.Error(t, f.apply(command.Command{Kind: KindBatch, Payload: Steps(append(batch, Step{Kind: kindReject}))})[0].Err)
		require.Equal(t, map[string]string{"stored": "1", "recent": "1", "x": "meanwhile"}, f.rows())
		f.apply(command.Command{Kind: KindBatch, Payload: Steps(batch)})
		require.Equal(t, map[string]string{"recent": "1", "x": "meanwhile", "y": "drafted"}, f.rows())
		require.True(t, f.Contains(KindBatch, Steps(batch), func(k command.Kind) bool { return k == kindPut }))
	})
}
