package cli

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
)

// A job without a schedule has no period that could be backfilled.
func TestBackfillRepeatsARun(t *testing.T) {
	s := newTerminal(t)
	for _, name := range []string{"report", "other"} {
		r := s.run("{name: "+name+", target: {worker: {queue: q}}}", "job", "apply", "-f", "-")
		require.Zero(t, r.code, r.errOut)
	}
	decode := func(into any, args ...string) {
		r := s.run("", append(args, "-o", "json")...)
		require.NoError(t, json.Unmarshal([]byte(r.out), into), r.errOut)
	}

	var first api.Run
	decode(&first, "job", "run", "report", "-p", "day=monday", "-p", "region=eu")
	var repeated api.Backfill
	decode(&repeated, "job", "backfill", "report", "--run", first.ID, "-p", "region=us")
	require.Len(t, repeated.Runs, 1)

	var history api.RunList
	decode(&history, "job", "history", "report")
	require.Len(t, history.Runs, 2)
	require.Equal(t, repeated.Runs[0], history.Runs[0].ID)
	require.Equal(t, first.Due, history.Runs[0].Due)
	require.Equal(t, map[string]string{"day": "monday", "region": "us"}, history.Runs[0].Params)

	require.Contains(t, s.run("", "job", "backfill", "other", "--run", first.ID).errOut, "not found")
}
