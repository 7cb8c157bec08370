package scheduling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

func TestMissingPartIsNotFound(t *testing.T) {
	b := newBench(t, t.TempDir()+"/jobs", time.Unix(1_800_000_000, 0))
	defer b.m.Close()
	b.set(t, "job", &api.JobSpec{Schedule: &api.Schedule{Cron: "* * * * *"}, Concurrency: "replace"})
	for range 2 { // the second run ends the first
		b.now += 60_000
		b.fire(t, 1)
	}
	ended := b.rows(t, 1)[0].ID

	view := b.m.View()
	defer view.Release()
	for id, want := range map[string]errs.Code{ended: "", ended + ".7": errs.NotFound} {
		k, isPart, err := parseRunID(id)
		require.NoError(t, err)
		_, err = findRun(view, id, k, isPart)
		require.Equal(t, want, errs.CodeOf(err), id)
	}
}
