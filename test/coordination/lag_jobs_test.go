package coordination

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// jobWorker is a registered worker whose requests the test sends to the leader or a follower.
type jobWorker struct {
	t                *testing.T
	id               string
	leader, follower *client.Client
	followerNode     *nodes.Node
}

// startJobWorker starts a cluster with the job "report", and registers a worker for it.
func startJobWorker(t *testing.T, spec client.JobSpec) *jobWorker {
	c := nodes.NewCluster(t, nodes.Options{})
	n := c.Followers()[0]
	w := &jobWorker{t: t, leader: c.Client(c.Leader()), follower: c.Client(n), followerNode: n}

	spec.Target = client.JobTarget{Worker: &api.WorkerTarget{Queue: "reports"}}
	_, err := w.leader.Jobs().Set(t.Context(), "", "report", spec)
	require.NoError(t, err)
	registered, err := client.Call(t.Context(), w.leader, &api.Register, &api.RegisterRequest{Queues: []string{"reports"}})
	require.NoError(t, err)
	w.id = registered.Worker
	return w
}

func (w *jobWorker) poll(c *client.Client, req api.PollRequest) *api.Polled {
	w.t.Helper()
	req.Worker = w.id
	polled, err := client.Call(w.t.Context(), c, &api.Poll, &req)
	require.NoError(w.t, err)
	return polled
}

// receive returns the next run that the leader delivers.
func (w *jobWorker) receive() api.Assignment {
	w.t.Helper()
	polled := w.poll(w.leader, api.PollRequest{Wait: operation.Duration(4 * time.Second)})
	require.Len(w.t, polled.Runs, 1)
	return polled.Runs[0]
}

func (w *jobWorker) startRun() api.Assignment {
	w.t.Helper()
	_, err := w.leader.Jobs().Run(w.t.Context(), "", "report", nil)
	require.NoError(w.t, err)
	return w.receive()
}

func (w *jobWorker) finish(run api.Assignment, outcome string) {
	w.t.Helper()
	done := []api.DoneRun{{Run: run.Run, Token: run.Token, Outcome: outcome}}
	require.Empty(w.t, w.poll(w.leader, api.PollRequest{Done: done, ReportOnly: true}).Refused)
}

func (w *jobWorker) stateOf(run api.Assignment) string {
	w.t.Helper()
	got, err := client.Call(w.t.Context(), w.leader, &api.GetRun, &api.RunRequest{Run: run.Run})
	require.NoError(w.t, err)
	return got.State
}

// holdFollowerBack lets the follower renew the lease first, because that would make it catch up at the next poll.
func (w *jobWorker) holdFollowerBack() {
	w.poll(w.follower, api.PollRequest{ReportOnly: true})
	holdBack(w.t, w.followerNode)
}

// holdBack brings a follower up to date, and then keeps it from applying anything for a second.
func holdBack(t *testing.T, n *nodes.Node) {
	t.Helper()
	err := replica.WithView(t.Context(), n.App.Replica(), replica.Linearizable, func(*state.View) error { return nil })
	require.NoError(t, err)

	resume := n.Disk.Stall()
	time.AfterFunc(time.Second, resume)
}

func forShortAndLongPolls(t *testing.T, test func(t *testing.T, wait operation.Duration)) {
	for _, wait := range []time.Duration{0, 100 * time.Millisecond, 4 * time.Second} {
		t.Run(wait.String(), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) { test(t, operation.Duration(wait)) })
		})
	}
}

func TestLaggingNodeDoesNotCancelANewRun(t *testing.T) {
	forShortAndLongPolls(t, func(t *testing.T, wait operation.Duration) {
		w := startJobWorker(t, client.JobSpec{})
		w.holdFollowerBack()
		run := w.startRun()

		polled := w.poll(w.follower, api.PollRequest{Wait: wait, Running: []api.RunningRun{{Run: run.Run, Token: run.Token}}})
		require.Empty(t, polled.Cancel)
	})
}

func TestLaggingNodeDoesNotDeliverAFinishedRun(t *testing.T) {
	forShortAndLongPolls(t, func(t *testing.T, wait operation.Duration) {
		w := startJobWorker(t, client.JobSpec{OnLost: "fail"})
		run := w.startRun()
		w.holdFollowerBack()
		w.finish(run, api.Succeeded)

		require.Empty(t, w.poll(w.follower, api.PollRequest{Wait: wait}).Runs)
	})
}

// The follower still has the first attempt, which has timed out, when the worker is executing the second.
func TestStreamOfALaggingNodeDoesNotCancelTheNextAttempt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		spec := client.JobSpec{Timeout: operation.Duration(2 * time.Second)}
		spec.Retry.Most, spec.Retry.Wait = 1, operation.Duration(100*time.Millisecond)
		w := startJobWorker(t, spec)
		first := w.startRun()
		listed := []api.RunningRun{{Run: first.Run, Token: first.Token}}
		require.NotEmpty(t, w.poll(w.leader, api.PollRequest{Wait: operation.Duration(4 * time.Second), Running: listed}).Cancel)

		w.holdFollowerBack()
		w.finish(first, api.Killed)
		second := w.receive()

		stream, err := client.Watch(t.Context(), w.follower, &api.Follow, func() *api.WorkerRequest { return &api.WorkerRequest{Worker: w.id} })
		require.NoError(t, err)
		defer stream.Close()
		message, err := stream.Next(t.Context())
		require.NoError(t, err)
		require.Empty(t, message.Cancel)
		require.Equal(t, second.Token, message.Runs[0].Token)
	})
}

func TestKilledRunThatNobodyCancelledIsLost(t *testing.T) {
	t.Run("it is repeated", func(t *testing.T) {
		virtual.Test(t, func(t *testing.T) {
			w := startJobWorker(t, client.JobSpec{})
			w.finish(w.startRun(), api.Killed)
			require.EqualValues(t, 2, w.receive().Attempt)
		})
	})

	t.Run("on_lost applies", func(t *testing.T) {
		virtual.Test(t, func(t *testing.T) {
			w := startJobWorker(t, client.JobSpec{OnLost: "fail"})
			run := w.startRun()
			w.finish(run, api.Killed)
			require.Equal(t, api.Lost, w.stateOf(run))
		})
	})

	t.Run("a lagging node knows of a cancellation", func(t *testing.T) {
		virtual.Test(t, func(t *testing.T) {
			w := startJobWorker(t, client.JobSpec{})
			run := w.startRun()
			w.holdFollowerBack()
			_, err := client.Call(t.Context(), w.leader, &api.KillRun, &api.KillRequest{Run: run.Run})
			require.NoError(t, err)

			w.poll(w.follower, api.PollRequest{Done: []api.DoneRun{{Run: run.Run, Token: run.Token, Outcome: api.Killed}}})
			require.Equal(t, api.Killed, w.stateOf(run))
		})
	})
}
