package manifest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func TestARecordStaysUntilAllEffectsHaveSucceeded(t *testing.T) {
	const id = streamList + "/events"
	r := startReplica(t)
	isRecorded := func() bool {
		found, err := replica.Read(t.Context(), r, replica.Stale, func(v *state.View) bool {
			_, found := v.Get(table.Items, []byte(id))
			return found
		})
		require.NoError(t, err)
		return found
	}
	attempts := 0
	failOnce := func(context.Context) error {
		attempts++
		if attempts == 1 {
			return errs.New(errs.Unavailable, "no stream responds")
		}
		return nil
	}

	first := newBatch("shop")
	first.putRecord(recordIn(id, "shop"))
	first.deleteRecordAfterEffects(id)
	first.effects = append(first.effects, failOnce, failOnce)
	require.NoError(t, first.finish(0))
	_, err := first.commit(t.Context(), r)
	require.ErrorContains(t, err, "the manifest was applied")
	require.False(t, isOutdated(err))
	require.Equal(t, 2, attempts)
	require.True(t, isRecorded())

	again := newBatch("shop")
	again.deleteRecordAfterEffects(id)
	again.effects = first.effects
	require.NoError(t, again.finish(0))
	_, err = again.commit(t.Context(), r)
	require.NoError(t, err)
	require.False(t, isRecorded())
}

func TestABatchMustFitOneCommand(t *testing.T) {
	b := newBatch("shop")
	b.spent = state.MaxAtomicBytes + 1
	require.Equal(t, errs.TooLarge, errs.CodeOf(b.finish(0)))
}
