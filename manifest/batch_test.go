package manifest

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
	"nekoq/services/record"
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

func TestABatchGivesUpTheOriginsOfItsItemsToFit(t *testing.T) {
	stored := recordIn("queues/work", "shop")
	setMembership(stored, "shop", table.Membership{User: strings.Repeat("u", 1000)})

	b := newBatch("shop")
	b.steps = []state.Step{{Kind: table.KindRecord, Payload: make([]byte, replica.MaxBatchBytes-500)}}
	b.putRecord(stored)
	require.NoError(t, b.finish(0))

	last, err := record.Decode[table.Record](b.steps[1].Payload)
	require.NoError(t, err)
	require.Equal(t, []table.Item{*recordIn("queues/work", "shop")}, last.Items)
}
