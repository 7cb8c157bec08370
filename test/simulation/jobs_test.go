package simulation

import (
	"context"
	"fmt"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// startJobs checks that each due time of a job is accounted for once: by a run that a worker has executed,
// or as skipped if the misfire policy allows that. There is a job for each policy, due every second.
func startJobs(w *workload) (check func()) {
	policies := []string{"all", "once", "skip"}
	first := time.Now().Truncate(time.Second).Add(2 * time.Second)
	for _, policy := range policies {
		_, err := w.admin.Jobs().Set(w.Context(), "", policy, api.JobSpec{
			Schedule:    &api.Schedule{Every: operation.Duration(time.Second), Start: first},
			Target:      api.Target{Worker: &api.WorkerTarget{Queue: "work"}},
			Misfire:     api.Misfire{Policy: policy, Grace: operation.Duration(time.Second)},
			Concurrency: api.Allow, KeepRuns: 1000,
		})
		require.NoError(w, err)
	}

	var executed table[bool]
	for _, member := range []int{1, anyNode} {
		a := w.newActor("worker", member)
		worker := client.JobWorker{Name: a.name, Queues: []string{"work"}, Slots: 8, Do: func(_ context.Context, run *client.JobRun) error {
			a.record(nil, "execute run %s of %s with token %d", run.Run, run.Job, run.Token)
			if _, again := executed.put(attemptKey(run.Run, run.Token), true); again {
				w.Errorf("run %s was executed twice with token %d", run.Run, run.Token)
			}
			time.Sleep(300 * time.Millisecond)
			return nil
		}}
		a.serve(func(ctx context.Context) error { return a.Jobs().Work(ctx, worker) })
	}

	return func() {
		last := time.Now().Add(-time.Second)
		_, err := client.Call(w.Context(), w.admin, &api.Pause, &api.PauseRequest{Paused: true})
		require.NoError(w, err)
		wait.For(w, "all runs have ended", func() bool { return len(listRuns(w, "")) == 0 })

		attempts := executed.all()
		for _, policy := range policies {
			accounted, ran := map[int64]int{}, map[int64]int{}
			for _, run := range listRuns(w, policy) {
				for i := range max(run.Count, 1) { // consecutive skipped times share a row
					accounted[run.Due.Unix()+int64(i)]++
				}
				switch {
				case policy != "all" && run.State == api.Skipped:
				case policy != "all" && run.State == api.Lost: // its worker went away, and it became too late to repeat it
					ran[run.Due.Unix()]++
					assert.Regexp(w, `^missed: .* never confirmed the run$`, run.Reason)
				default:
					ran[run.Due.Unix()]++
					assert.True(w, run.State == api.Succeeded && attempts[attemptKey(run.ID, run.Token)], "no worker has completed %+v", run)
				}
			}
			for due := first; due.Before(last); due = due.Add(time.Second) {
				// A time that a step forward has skipped comes again when the clocks return.
				if policy != "all" && due.After(w.steppedFrom) && due.Before(w.steppedTo) && accounted[due.Unix()] == 2 && ran[due.Unix()] <= 1 {
					continue
				}
				assert.Equal(w, 1, accounted[due.Unix()], "runs of job %s that were due at %s", policy, due.Sub(virtual.Start))
			}
		}
	}
}

func attemptKey(run string, token uint64) string { return fmt.Sprint(run, "/", token) }

// listRuns returns the runs of a job, or else the active runs of all jobs.
func listRuns(w *workload, job string) []api.Run {
	list, err := client.Call(w.Context(), w.admin, &api.ListRuns, &api.ListRunsRequest{Job: job, Page: operation.Page{Limit: 1000}})
	require.NoError(w, err)
	return list.Runs
}
