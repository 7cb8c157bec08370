package upload

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestAFailureIsLoggedOnceAndLastsUntilItsActivitySucceeds(t *testing.T) {
	ctx := t.Context()
	var logged strings.Builder
	h := newHealth(slog.New(slog.NewTextHandler(&logged, nil)))
	down := errs.New(errs.Unavailable, "the store is down")

	h.record(ctx, takingFull, down)
	h.record(ctx, takingFull, down)
	h.record(ctx, takingFull, errs.New(errs.NoLeader, "an election"))
	h.record(ctx, uploadingPackages, nil)
	require.ErrorIs(t, h.failure(), down)

	h.record(ctx, takingFull, nil)
	require.NoError(t, h.failure())
	require.Equal(t, 1, strings.Count(logged.String(), "failed"))
	require.Equal(t, 1, strings.Count(logged.String(), "works again"))
}

func TestAnUnreadableMarkerComesBeforeOtherFailures(t *testing.T) {
	h := newHealth(slog.New(slog.DiscardHandler))
	damaged := errs.New(errs.Corrupt, "the marker is damaged")
	h.record(t.Context(), takingFull, errs.New(errs.StorageFull, "the store is full"))
	h.record(t.Context(), watchingStandby, damaged)
	require.ErrorIs(t, h.failure(), damaged)
}
