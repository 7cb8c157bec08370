package workloads_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestQuartzJobRunsUntilItsYearEnds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startJobs(t)
		due := time.Now().UTC().Add(5 * time.Second).Truncate(time.Second)
		expression := fmt.Sprintf("%d %d %d ? %d %d#%d %d",
			due.Second(), due.Minute(), due.Hour(), due.Month(), due.Weekday()+1, (due.Day()+6)/7, due.Year())

		job := w.set("once", w.withTarget(api.JobSpec{Schedule: &api.Schedule{Quartz: expression}}))
		require.Equal(t, due, job.State.Next)
		require.Empty(t, job.State.Warning)

		wait.NoError(t, "the run", func() error {
			job = call(w, &api.GetJob, &api.JobRequest{Job: "once"})
			if job.State.LastOutcome != api.Succeeded {
				return fmt.Errorf("the job is still %+v", job.State)
			}
			return nil
		})
		require.Zero(t, job.State.Next)
		require.Contains(t, job.State.Warning, "all times of the Quartz expression have passed")
	})
}

func TestClientLogsTheWarningOfASchedule(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startJobs(t)
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		jobs := w.connectWith(client.Config{Logger: logger}).Jobs()

		_, err := jobs.Set(t.Context(), "", "close", w.withTarget(api.JobSpec{Schedule: &api.Schedule{Cron: "0 2 * * 6"}}))
		require.NoError(t, err)
		require.Empty(t, log.String())

		job, err := jobs.Set(t.Context(), "", "close", w.withTarget(api.JobSpec{Schedule: &api.Schedule{Quartz: "0 0 2 ? * 6L 1999"}}))
		require.NoError(t, err)
		require.Contains(t, job.State.Warning, "have passed")
		require.Contains(t, log.String(), job.State.Warning)
	})
}
