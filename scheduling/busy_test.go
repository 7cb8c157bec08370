package scheduling

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// newBenchAt returns a bench at a cluster version, with a node that has room for every run.
func newBenchAt(t *testing.T, version uint32) *deadlineBench {
	b := newDeadlineBench(t)
	_, err := b.Propose(t.Context(), state.SetClusterVersion(version))
	require.NoError(t, err)
	b.join(laneNode, 100)
	return b
}

// request asks for a run, as RunJob does.
func (b *deadlineBench) request(job string) error {
	_, err := propose[table.Started](b.t.Context(), b, table.KindStart, &table.Start{Area: "default", Name: job, Cause: table.ByHand})
	b.settle()
	return err
}

// history returns the cause and the state of each run of a job, oldest first.
func (b *deadlineBench) history(job uint32) (runs []string) {
	for _, run := range b.rows(b.t, job) {
		runs = append(runs, run.Cause+" "+run.State)
	}
	return runs
}

// succeed runs a job from its request to its end, while other runs go on.
func (b *deadlineBench) succeed(job string) {
	others := b.running
	b.running = nil
	require.NoError(b.t, b.request(job))
	b.finishOldest()
	b.running = append(others, b.running...)
}

func TestARequestedRunThatCannotBeQueuedFails(t *testing.T) {
	b := newBenchAt(t, clusterversion.RequestedRuns)
	b.set(t, "job", &api.JobSpec{Concurrency: api.Queue, QueueMost: 2})
	for range 3 {
		require.NoError(t, b.request("job"))
	}

	err := b.request("job")
	require.Equal(t, errs.Conflict, errs.CodeOf(err))
	require.ErrorContains(t, err, "queue_most is 2")
	require.Equal(t, []string{"hand running", "hand waiting", "hand waiting"}, b.history(1))

	b.finishOldest()
	require.NoError(t, b.request("job"), "a run has ended")
}

func TestScheduledTimesDoNotDisplaceARequestedRun(t *testing.T) {
	for _, policy := range []string{"", "once", "skip", "all"} {
		t.Run("misfire "+policy, func(t *testing.T) {
			b := newBenchAt(t, clusterversion.RequestedRuns)
			b.setMinutely(api.JobSpec{Concurrency: api.Queue, Misfire: api.Misfire{Policy: policy, ApplyToWaiting: new(true)}})
			require.NoError(t, b.request("job"))
			require.NoError(t, b.request("job"))

			b.pass(200)
			b.finishAll()
			require.Equal(t, []string{"hand succeeded", "hand succeeded"}, b.history(1)[:2])
		})
	}
}

func TestABackfillIsQueuedBeyondQueueMost(t *testing.T) {
	b := newBenchAt(t, clusterversion.RequestedRuns)
	b.set(t, "job", &api.JobSpec{Concurrency: api.Queue})
	for range 3 {
		b.start("default", "job")
	}

	b.finishAll()
	require.Equal(t, []string{"backfill succeeded", "backfill succeeded", "backfill succeeded"}, b.history(1))
}

func TestABusyDependentJobRunsOnceMore(t *testing.T) {
	for _, concurrency := range []string{api.Forbid, api.Queue} {
		t.Run(concurrency, func(t *testing.T) {
			b := newBenchAt(t, clusterversion.FollowUpRuns)
			b.set(t, "load", &api.JobSpec{})
			b.set(t, "report", &api.JobSpec{Concurrency: concurrency, After: []api.Dependency{{Job: "load"}}})
			for range 4 {
				b.succeed("load")
			}
			require.Equal(t, []string{"dependency running", "dependency waiting"}, b.history(2))

			b.finishOldest()
			b.succeed("load")
			b.finishAll()
			require.Equal(t, []string{"dependency succeeded", "dependency succeeded", "dependency succeeded"}, b.history(2),
				"the second report had begun before the last load")
		})
	}
}

func TestADependentRunFollowsAQueueOfRequestedRuns(t *testing.T) {
	b := newBenchAt(t, clusterversion.FollowUpRuns)
	b.set(t, "load", &api.JobSpec{})
	b.set(t, "report", &api.JobSpec{Concurrency: api.Queue, After: []api.Dependency{{Job: "load"}}})
	require.NoError(t, b.request("report"))
	require.NoError(t, b.request("report"))
	b.succeed("load")
	b.succeed("load")

	b.finishAll()
	require.Equal(t, []string{"hand succeeded", "hand succeeded", "dependency succeeded"}, b.history(2))
}

// Older nodes apply the same log.
func TestABusyJobSkipsRunsBelowTheClusterVersion(t *testing.T) {
	b := newBenchAt(t, clusterversion.FollowUpRuns-1)
	b.set(t, "load", &api.JobSpec{})
	b.set(t, "report", &api.JobSpec{Concurrency: api.Queue, After: []api.Dependency{{Job: "load"}}})
	for range 3 {
		require.NoError(t, b.request("report"))
	}
	b.succeed("load")

	require.Equal(t, []string{"hand running", "hand waiting", "hand skipped", "dependency skipped"}, b.history(2))
}
