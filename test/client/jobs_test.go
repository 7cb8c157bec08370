package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestJobResultAsJSON(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		results := map[string]any{
			"":         nil,
			`say "hi"`: `say "hi"`,
			`{"é<":[true,null,"AQI=",9223372036854775808]}`: map[string]any{"é<": []any{true, nil, []byte{1, 2}, uint64(1 << 63)}},
		}
		run := startJob(t, func(_ context.Context, run *client.JobRun) error { return run.ResultJSON(results[run.Params["case"]]) })
		for want := range results {
			require.Equal(t, want, run(want).Output)
		}
	})
}

func TestRunHistoryKeepsALongError(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		run := startJob(t, func(_ context.Context, run *client.JobRun) error { return errors.New(run.Params["case"]) })
		text := "cannot export: " + strings.Repeat("é", 400) + ": disk full"
		require.Equal(t, text, run(text).Reason)
		require.Regexp(t, `^cannot export: é+ \[…\] é+: disk full$`, run(text+text).Reason)
	})
}

func TestJobAndIDSteps(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, ctx := startServer(t, client.Config{}), t.Context()
		spec := client.JobSpec{Target: client.JobTarget{Worker: &api.WorkerTarget{Queue: "work"}}}
		require.NoError(t, second(c.Jobs().Set(ctx, "", "report", spec)))
		require.NoError(t, second(c.Numgen().Next(ctx, "orders")))

		ids, run := client.IDsStep("orders", 2), client.RunJobStep("", "report", nil)
		require.NoError(t, second(c.Transact(ctx, ids, run)))
		require.Len(t, ids.Answer.Kind.Texts(ids.Answer.Packed, 2), 2)
		require.NoError(t, second(c.Jobs().GetRun(ctx, run.Answer.ID)))

		require.NoError(t, c.Jobs().Delete(ctx, "", "report"))
		require.Equal(t, errs.NotFound, errs.CodeOf(second(c.Transact(ctx, run))))
	})
}
