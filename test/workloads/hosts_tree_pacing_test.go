package workloads_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts"
	"nekoq/hosts/api"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// pacedTimeout is shorter than a cluster needs for two batches that take workTime each.
const pacedTimeout, workTime = 6 * time.Second, 3500 * time.Millisecond

func inBatches(batch string) *api.DispatchRequest {
	request := reloadOn(everywhere)
	request.Batch, request.Timeout = batch, operation.Duration(pacedTimeout)
	return request
}

// requireNoTask lets some time pass, in which the hosts must get no task.
func requireNoTask(t *testing.T, d time.Duration, idle ...*scriptedHost) {
	t.Helper()
	time.Sleep(d) // in virtual time
	for _, h := range idle {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		for next, err := h.stream.Next(ctx); err == nil; next, err = h.stream.Next(ctx) {
			require.Empty(t, next.Tasks, "a host gets the command out of turn")
		}
		cancel()
	}
}

func TestBatchHoldsForTheWholeTree(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t).attach(root, "eu")
		paris := startHosts(t).attach(eu, "paris")
		batches := [][]*scriptedHost{
			{root.host("a", "web")},
			{eu.host("b1", "web"), eu.host("b2", "web")},
			{eu.host("b3", "web")},
			{paris.host("c1", "web"), paris.host("c2", "web")},
			{paris.host("c3", "web")},
			{root.host("z1", "web"), root.host("z2", "web")},
		}

		command := root.dispatch(inBatches("2"))
		for i, batch := range batches {
			var tasks []api.Task
			for _, h := range batch {
				tasks = append(tasks, h.nextTask())
			}
			time.Sleep(workTime) // in virtual time
			for _, later := range batches[i+1:] {
				requireNoTask(t, 0, later...)
			}
			for j, h := range batch {
				h.finish(tasks[j], api.OK, "")
			}
		}

		outcomes := outcomesOf(root.results(command))
		require.Len(t, outcomes, 11)
		for path, outcome := range outcomes {
			require.Equal(t, api.OK, outcome, path)
		}
	})
}

func TestMaxFailedCountsTheHostsOfAllClusters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu, us := startHosts(t).attach(root, "eu"), startHosts(t).attach(root, "us")
		failing := []*scriptedHost{eu.host("a", "web"), eu.host("b", "web"), us.host("c", "web")}
		us.host("d", "web")
		root.host("z", "web")

		request := inBatches("1")
		request.MaxFailed = new(2)
		command := root.dispatch(request)
		for _, h := range failing {
			h.finish(h.nextTask(), api.Failed, "")
		}
		require.Equal(t, map[string]string{
			"eu": "failed", "eu/a": "failed", "eu/b": "failed", "us": "failed", "us/c": "failed", "us/d": "skipped", "z": "skipped",
		}, outcomesOf(root.results(command)))
	})
}

func TestCancellationEndsTheBatchesOfAChild(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t).attach(root, "eu")
		first, second := eu.host("a", "web"), eu.host("b", "web")

		command := root.dispatch(inBatches("1"))
		task := first.nextTask()
		succeed(t, root.root, &api.CancelCommand, &api.CommandRequest{Command: command})
		requireNoTask(t, time.Second, second)
		first.finish(task, api.OK, "")
		require.Equal(t, map[string]string{"eu": "failed", "eu/a": "ok", "eu/b": "skipped"}, outcomesOf(root.results(command)))
	})
}

// The batches of a job continue after its start_within, and end at its timeout.
func TestLimitsOfAJobHoldInAChild(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t).attach(root, "eu")
		first, second := eu.host("a", "web"), eu.host("b", "web")
		eu.host("c", "web")

		request := inBatches("1")
		request.StartBy, request.Deadline = time.Now().Add(time.Second), time.Now().Add(pacedTimeout+time.Second)
		command, err := server.Find[*hosts.Service](root.node.App).Dispatch(t.Context(), request)
		require.NoError(t, err)

		task := first.nextTask()
		requireNoTask(t, workTime, second)
		first.finish(task, api.OK, "")
		require.Less(t, time.Duration(second.nextTask().TimeLeft), workTime)
		require.Equal(t, map[string]string{"eu": "failed", "eu/a": "ok", "eu/b": "timed_out", "eu/c": "skipped"}, outcomesOf(root.results(command.ID)))
	})
}

func TestExpireIsPassedDown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		eu := startHosts(t).attach(root, "eu")
		web := eu.host("a", "web")

		request := reloadOn(everywhere)
		request.Expire = operation.Duration(time.Hour)
		command := root.dispatch(request)
		web.reply(api.Output{})
		require.Equal(t, api.OK, root.results(command)["eu"].State)

		passed := succeed(t, eu.root, &api.ListCommands, &api.ListCommandsRequest{}).Commands[0]
		require.InDelta(t, time.Hour, time.Duration(passed.Expire), float64(time.Minute))
	})
}

func TestChildThatWouldIgnoreTheBatchMayNotBegin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		old := root.join(api.EnrolRequest{HostRequest: api.HostRequest{Host: "old"}, Hardware: "old", Cluster: true}, "web")
		root.dispatch(inBatches("1"))

		task := old.nextTask()
		require.Contains(t, succeed(t, old.client, &api.ConfirmTask, &api.TaskRef{ID: task.ID, Key: task.Key}).Refusal, "too old for batch")
	})
}
