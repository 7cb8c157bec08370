package client_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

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

func TestWaitRunReturnsTheWholeResult(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		jobs, ctx := startReportJob(t), t.Context()
		defer workOnReports(t, jobs)()

		for size, kept := range map[int]int{10: 10, 256: 256, 1000: 1000, 32 << 10: 32 << 10, 32<<10 + 1: 32 << 10} {
			started, err := jobs.Run(ctx, "", "report", map[string]string{"size": strconv.Itoa(size)})
			require.NoError(t, err)
			run, err := jobs.WaitRun(ctx, started.ID)
			require.NoError(t, err)
			require.Equal(t, reportOf(kept), run.Output)
			require.Equal(t, kept < size, run.Truncated, "a result of %d bytes", size)
		}
	})
}

func TestWaitRunEndsWithoutAResult(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		jobs, ctx := startReportJob(t), t.Context()
		run, err := jobs.Run(ctx, "", "report", nil)
		require.NoError(t, err)

		limited, stop := context.WithTimeout(ctx, 50*time.Second)
		defer stop()
		require.Equal(t, errs.DeadlineExceeded, errs.CodeOf(second(jobs.WaitRun(limited, run.ID))))

		// The limit is shorter than one poll, so only an event can end the wait in time.
		limited, stop = context.WithTimeout(ctx, 5*time.Second)
		defer stop()
		time.AfterFunc(time.Second, func() { _ = jobs.Delete(ctx, "", "report") })
		require.Equal(t, errs.NotFound, errs.CodeOf(second(jobs.WaitRun(limited, run.ID))))
	})
}

func TestBurstOfRunsKeepsItsResultsForAWhile(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		jobs, ctx := startReportJob(t), t.Context()
		defer workOnReports(t, jobs)()
		burst := func(runs int) (ids []string) {
			for range runs {
				run, err := jobs.Run(ctx, "", "report", map[string]string{"size": "1000"})
				require.NoError(t, err)
				ids = append(ids, run.ID)
			}
			for _, id := range slices.Backward(ids) {
				run, err := jobs.WaitRun(ctx, id)
				require.NoError(t, err)
				require.Equal(t, reportOf(1000), run.Output)
			}
			return ids
		}

		first := burst(300)[0]
		time.Sleep(11 * time.Minute)
		burst(64)
		require.Equal(t, errs.NotFound, errs.CodeOf(second(jobs.GetRun(ctx, first))))
	})
}

func startReportJob(t *testing.T) client.Jobs {
	jobs := startServer(t, client.Config{}).Jobs()
	spec := client.JobSpec{
		Target: client.JobTarget{Worker: &api.WorkerTarget{Queue: "reports"}}, Concurrency: api.Allow, Params: map[string]string{"size": "10"},
	}
	require.NoError(t, second(jobs.Set(t.Context(), "", "report", spec)))
	return jobs
}

func reportOf(size int) string { return "start" + strings.Repeat("x", size-len("start")) }

// workOnReports starts a worker whose results have the size in the run's parameter, and take a second.
func workOnReports(t *testing.T, jobs client.Jobs) (stop func()) {
	do := func(_ context.Context, run *client.JobRun) error {
		time.Sleep(time.Second)
		size, err := strconv.Atoi(run.Params["size"])
		run.Result(reportOf(size))
		return err
	}

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- jobs.Work(ctx, client.JobWorker{Queues: []string{"reports"}, Slots: 50, Do: do}) }()
	return func() {
		cancel()
		require.NoError(t, <-ended)
	}
}
