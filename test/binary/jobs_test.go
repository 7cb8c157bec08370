package binary_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// A job for each kind of target is due every second. The leader is killed at a due time, and then all
// nodes at once. Afterwards the run history has one run for each due time, and none has failed.
func TestJobsSurviveKilledNodes(t *testing.T) {
	t.Parallel()
	// A program that a killed node was about to start holds the lock of the state file until it runs.
	c := startCluster(t, 3, `scheduling.commands=["/bin/echo"]`, "scheduling.node_lease=2s", "state.lock_timeout=30s")
	ctx := t.Context()
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	_, err := c.Client.MQ().CreateTopic(ctx, "ticks", client.TopicSpec{KeepMessages: 1})
	require.NoError(t, err)

	working, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	workers.Go(func() {
		err := c.Client.Jobs().Work(working, client.JobWorker{Queues: []string{"ticks"}, Slots: 10, Do: func(context.Context, *client.JobRun) error { return nil }})
		if err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	apply := &api.ApplyRequest{}
	for name, to := range map[string]api.Target{
		"http": {HTTP: &api.HTTPTarget{URL: target.URL}}, "message": {Message: &api.MessageTarget{Topic: "ticks"}}, "worker": {Worker: &api.WorkerTarget{Queue: "ticks"}},
		"command": {Command: &api.CommandTarget{Program: "/bin/echo", Args: []string{"{{.Due}}"}}},
	} {
		apply.Jobs = append(apply.Jobs, api.NamedSpec{Name: name, JobSpec: api.JobSpec{
			Schedule: &api.Schedule{Every: operation.Duration(time.Second), Start: time.Unix(0, 0)}, Target: to, Concurrency: api.Allow, KeepRuns: 10_000,
			Misfire: api.Misfire{Policy: "all"}, Retry: api.Retry{Most: 3, Wait: operation.Duration(100 * time.Millisecond)},
		}})
	}
	_, err = client.Call(ctx, c.Client, &api.Apply, apply)
	require.NoError(t, err)

	due := time.Now().Truncate(time.Second).Add(3 * time.Second)
	time.Sleep(time.Until(due)) // the leader is to die when runs are due
	leader := c.Leader()
	leader.Kill()
	c.Restart(leader)
	c.RestartAll()
	c.count(apply.Jobs)
}

// count waits until no run is active, and requires a run for each second in the history.
func (c *cluster) count(jobs []api.NamedSpec) {
	c.T.Helper()
	ctx := c.T.Context()
	// Pausing skips the runs that have not started, so those that were due during the faults must end first.
	healed := time.Now()
	for _, j := range jobs {
		wait.For(c.T, j.Name+" runs after the last fault", func() bool {
			rows, err := client.Call(ctx, c.Client, &api.ListRuns, &api.ListRunsRequest{Job: j.Name})
			return err == nil && len(rows.Runs) > 6 && rows.Runs[0].Due.After(healed)
		})
	}
	cutoff := time.Now()
	wait.For(c.T, "the runs so far have ended", func() bool {
		open, err := client.Call(ctx, c.Client, &api.ListRuns, &api.ListRunsRequest{Page: operation.Page{Limit: 1000}})
		return err == nil && !slices.ContainsFunc(open.Runs, func(r api.Run) bool { return r.Due.Before(cutoff) })
	})

	_, err := client.Call(ctx, c.Client, &api.Pause, &api.PauseRequest{Paused: true})
	require.NoError(c.T, err)
	wait.For(c.T, "no run is open", func() bool {
		open, err := client.Call(ctx, c.Client, &api.ListRuns, &api.ListRunsRequest{})
		return err == nil && len(open.Runs) == 0
	})

	for _, j := range jobs {
		rows, err := client.Call(ctx, c.Client, &api.ListRuns, &api.ListRunsRequest{Job: j.Name, Page: operation.Page{Limit: 1000}})
		require.NoError(c.T, err)
		require.Greater(c.T, len(rows.Runs), 5)
		for i, r := range rows.Runs {
			if r.Due.Before(healed) || r.Reason != "the job was paused" {
				require.Equal(c.T, api.Succeeded, r.State, "%+v", r)
			}
			require.Equal(c.T, rows.Runs[0].Due.Add(-time.Duration(i)*time.Second), r.Due, "%s has a gap or a due time twice", j.Name)
		}
	}
}
