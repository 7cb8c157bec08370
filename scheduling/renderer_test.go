package scheduling

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
	"nekoq/services/seal"
)

func assignmentOf(b *benchReplica, r *renderer, job string) *assignment {
	key := b.addRun(job)
	view := b.m.View()
	defer view.Release()
	a, err := r.loadAssignment(view, key, &table.Run{Version: 1})
	require.NoError(b.t, err)
	return a
}

func TestRendererMakesOnlyLargeRunsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBenchReplica(t)
		r := newRenderer(b, seal.NewKeyring())
		largeInput := strings.Repeat("x", smallDefinitionBytes)
		b.addJob("small", "{{.Job}}")
		b.addJob("large", largeInput)
		require.True(t, r.largeRuns.TryAcquire("default", largeRunBytes))

		texts, release, err := r.renderRun(t.Context(), assignmentOf(b, r, "small"), "default")
		require.NoError(t, err)
		require.Equal(t, "small", texts.input)
		release()

		large := assignmentOf(b, r, "large")
		large.dropLargeDefinition()
		start := time.Now()
		_, release, err = r.renderRun(t.Context(), large, "other")
		require.NoError(t, err)
		require.Zero(t, time.Since(start), "another area need not wait")
		release()

		time.AfterFunc(time.Second, func() { r.largeRuns.Release("default", largeRunBytes) })
		texts, release, err = r.renderRun(t.Context(), large, "default")
		require.NoError(t, err)
		require.Equal(t, largeInput, texts.input)
		require.Equal(t, time.Second, time.Since(start))

		require.NotZero(t, r.largeRuns.Usage().Used, "the run still has its share")
		release()
		require.Zero(t, r.largeRuns.Usage().Used)
	})
}

func TestRendererFailsTheRunsOfAnInvalidTemplate(t *testing.T) {
	b := newBenchReplica(t)
	r := newRenderer(b, seal.NewKeyring())
	b.addJob("broken", "{{.Job")

	_, _, err := r.renderForWorker(assignmentOf(b, r, "broken"))
	require.ErrorContains(t, err, "target.worker.input")
}
