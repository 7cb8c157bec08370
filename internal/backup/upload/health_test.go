package upload

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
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
	require.Equal(t, "uploading a full backup failed: the store is down", described(h).Error)

	h.record(ctx, takingFull, nil)
	require.Empty(t, described(h).Failures)
	require.Equal(t, 1, strings.Count(logged.String(), "failed"))
	require.Equal(t, 1, strings.Count(logged.String(), "works again"))
}

func described(h *health) (s api.Status) {
	h.describe(&s, true /* isLeader */)
	return s
}

func steps(s api.Status) (names []string) {
	for _, f := range s.Failures {
		names = append(names, f.Step)
	}
	return names
}

func TestEachFailureNamesItsStep(t *testing.T) {
	h := newHealth(slog.New(slog.DiscardHandler))
	h.record(t.Context(), takingFull, readBackError{errs.New(errs.Corrupt, "altered")})
	h.record(t.Context(), watchingStandby, errs.New(errs.Corrupt, "the marker is damaged"))
	h.record(t.Context(), pruning, errs.New(errs.Unavailable, "denied"))
	require.Equal(t, []string{api.StepReadBack, api.StepPruning, api.StepMarker}, steps(described(h)))
}

func TestANewLeaderReportsAFailureUntilItHasTriedThatStep(t *testing.T) {
	h := newHealth(slog.New(slog.DiscardHandler))
	h.inherit(&api.Status{Failures: []api.Failure{{Step: api.StepPruning}}, Lost: "a segment"})
	h.beginTerm()
	h.record(t.Context(), takingFull, nil)
	h.record(t.Context(), pruning, errNotTried)
	require.Equal(t, []string{api.StepPruning}, steps(described(h)))
	require.Equal(t, "a segment", described(h).Lost)

	h.record(t.Context(), pruning, nil)
	require.Empty(t, described(h).Failures)
}
