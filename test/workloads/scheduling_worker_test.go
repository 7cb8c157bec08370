package workloads_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// manualWorker is a worker that a test drives with single polls, as a script with curl would.
type manualWorker struct {
	*jobSite
	id string
}

func (w *jobSite) register(queue string, slots int) *manualWorker {
	w.t.Helper()
	r := call(w, &api.Register, &api.RegisterRequest{Queues: []string{queue}, Name: "hand of " + queue, Slots: slots})
	require.Equal(w.t, 2*time.Second, time.Duration(r.Lease))
	return &manualWorker{w, r.Worker}
}

func (mw *manualWorker) poll(wait time.Duration, running []api.RunningRun, done ...api.DoneRun) *api.Polled {
	mw.t.Helper()
	return call(mw.jobSite, &api.Poll, &api.PollRequest{Worker: mw.id, Wait: operation.Duration(wait), Running: running, Done: done})
}

func (mw *manualWorker) take() api.Assignment {
	mw.t.Helper()
	for range 20 {
		if p := mw.poll(time.Second, nil); len(p.Runs) > 0 {
			return p.Runs[0]
		}
	}
	mw.t.Fatal("no run comes")
	return api.Assignment{}
}

func doneWith(a api.Assignment) api.DoneRun {
	return api.DoneRun{Run: a.Run, Token: a.Token, Output: "done"}
}

func worker(queue string) api.JobSpec {
	return api.JobSpec{Target: api.Target{Worker: &api.WorkerTarget{Queue: queue}}, Concurrency: api.Allow}
}

func TestWorkers(t *testing.T) {
	for name, part := range map[string]func(w *jobSite){
		"lost": lostWorker, "poll": pollOfWorker, "go": goWorkers, "all": broadcast, "shards": shards, "leave": leavingWorker, "fail": failWhenLost,
	} {
		virtual.Run(t, name, func(t *testing.T) { part(startJobs(t)) })
	}
}

// A worker that is silent for too long loses its run, and its later reports have no effect.
func lostWorker(w *jobSite) {
	w.set("lost", worker("lost"))
	frozen := w.register("lost", 1)
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "lost"}).ID
	late := frozen.take()
	second := w.register("lost", 1)
	again := second.take()
	require.Equal(w.t, late.Run, again.Run)
	require.Greater(w.t, again.Token, late.Token)
	require.EqualValues(w.t, 2, again.Attempt)

	requireRejected(w, &api.Poll, &api.PollRequest{Worker: frozen.id, Done: []api.DoneRun{doneWith(late)}}, errs.LeaseNotFound)
	requireRejected(w, &api.CompleteRun, &api.CompleteRequest{Run: late.Run, Token: late.Token, Outcome: api.Failed}, errs.StaleToken)
	require.Empty(w.t, second.poll(0, nil, doneWith(again)).Refused)
	require.Equal(w.t, api.Succeeded, w.ended(run).State)
	require.Equal(w.t, api.Succeeded, call(w, &api.CompleteRun, &api.CompleteRequest{Run: again.Run, Token: again.Token}).State, "a second time gives the first answer")
	requireRejected(w, &api.CompleteRun, &api.CompleteRequest{Run: late.Run, Token: late.Token}, errs.StaleToken)
}

func failWhenLost(w *jobSite) {
	spec := worker("half")
	spec.OnLost, spec.Concurrency = "fail", api.Forbid
	w.set("half", spec)
	w.register("half", 1).poll(0, nil)
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "half"}).ID
	require.Equal(w.t, api.Lost, w.ended(run).State)
	call(w, &api.RunJob, &api.RunJobRequest{Job: "half"}) // the lost run does not block a new one
}

func pollOfWorker(w *jobSite) {
	spec := worker("poll")
	spec.Target.Worker.Input, spec.Params = "{{.Params.a}}!", map[string]string{"a": "b"}
	w.set("poll", spec)
	mw := w.register("poll", 2)
	for range 3 {
		call(w, &api.RunJob, &api.RunJobRequest{Job: "poll"})
	}
	first := mw.take()
	require.Equal(w.t, "b!", first.Input)
	running := []api.RunningRun{{Run: first.Run, Token: first.Token, Progress: 40}}
	second := mw.poll(time.Second, running).Runs[0]
	require.Equal(w.t, 40, call(w, &api.GetRun, &api.RunRequest{Run: first.Run}).Percent)
	require.Empty(w.t, mw.poll(50*time.Millisecond, append(running, api.RunningRun{Run: second.Run, Token: second.Token})).Runs, "it has two slots")
	again := mw.poll(0, []api.RunningRun{{Run: second.Run, Token: second.Token}}).Runs[0]
	require.LessOrEqual(w.t, again.Timeout, first.Timeout, "it has what is left of its timeout")
	again.Timeout = first.Timeout
	require.Equal(w.t, first, again, "an answer was lost")

	// A worker is notified when its run is killed. If the worker does not respond, the run ends anyway.
	call(w, &api.KillRun, &api.KillRequest{Run: first.Run})
	require.Equal(w.t, []string{first.Run}, mw.poll(time.Second, append(running, api.RunningRun{Run: second.Run, Token: second.Token})).Cancel)
	ended := w.awaits(first.Run, func(r *api.Run) bool {
		mw.poll(0, append(running, api.RunningRun{Run: second.Run, Token: second.Token})) // keeps the lease
		return !r.Ended.IsZero()
	})
	require.Equal(w.t, api.Killed, ended.State)
	require.Contains(w.t, ended.Reason, "did not answer")

	// Its slot is free once the worker no longer lists it.
	running = append(running, api.RunningRun{Run: second.Run, Token: second.Token})
	for range 3 {
		require.Empty(w.t, mw.poll(0, running).Runs)
		time.Sleep(200 * time.Millisecond)
	}
	require.Equal(w.t, "stale_token", mw.poll(0, running[1:], doneWith(first)).Refused[0].Code)
	require.Len(w.t, mw.poll(time.Second, running[1:]).Runs, 1)
}

func goWorkers(w *jobSite) {
	spec := worker("count")
	spec.KeepRuns = 1000
	w.set("count", spec)
	ctx, stop := context.WithCancel(w.t.Context())
	var working sync.WaitGroup
	var mu sync.Mutex
	seen := map[string]int{}
	for range 3 {
		working.Go(func() {
			err := w.root.Jobs().Work(ctx, client.JobWorker{Queues: []string{"count"}, Slots: 10, Do: func(_ context.Context, run *client.JobRun) error {
				fmt.Fprintln(run, "counting")
				mu.Lock()
				defer mu.Unlock()
				seen[run.Run]++
				return nil
			}})
			require.NoError(w.t, err)
		})
	}
	var runs []string
	for range 200 {
		runs = append(runs, call(w, &api.RunJob, &api.RunJobRequest{Job: "count"}).ID)
	}
	for _, run := range runs {
		require.Equal(w.t, api.Succeeded, w.ended(run).State)
	}
	require.Contains(w.t, call(w, &api.GetLog, &api.LogRequest{Run: runs[0]}).Lines[0].Text, "counting")
	stop()
	working.Wait()
	for _, run := range runs {
		require.Equal(w.t, 1, seen[run])
	}
}

// A broadcast run has a part for each worker, and collects their results.
func broadcast(w *jobSite) {
	spec := worker("all")
	spec.Routing.Mode = "all"
	w.set("all", spec)
	workers := []*manualWorker{w.register("all", 1), w.register("all", 1), w.register("all", 1)}
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "all"}).ID
	for i, mw := range workers {
		a := mw.take()
		require.Equal(w.t, 3, a.Shards)
		done := doneWith(a)
		if i == 1 {
			done.Outcome = api.Failed
		}
		mw.poll(0, nil, done)
	}
	ended := w.ended(run)
	require.Equal(w.t, api.Failed, ended.State)
	require.Equal(w.t, "1 of 3 parts did not succeed", ended.Output)
	require.Len(w.t, ended.Parts, 3)
	require.Equal(w.t, 1, len(slices.DeleteFunc(ended.Parts, func(p api.Run) bool { return p.State == api.Succeeded })))
}

// The shards of a run stay the same when one worker joins and another dies. The dead worker's shard is reassigned.
func shards(w *jobSite) {
	spec := worker("shards")
	spec.Routing = api.Routing{Mode: "shard", Shards: 3}
	w.set("shards", spec)
	workers := []*manualWorker{w.register("shards", 1), w.register("shards", 1), w.register("shards", 1)}
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "shards"}).ID
	var got []string
	for i, mw := range workers {
		a := mw.take()
		got = append(got, fmt.Sprint(a.Shard, " of ", a.Shards))
		if i > 0 {
			mw.poll(0, nil, doneWith(a))
		}
	}
	slices.Sort(got)
	require.Equal(w.t, "0 of 3,1 of 3,2 of 3", strings.Join(got, ","))

	late := w.register("shards", 1).take()
	require.GreaterOrEqual(w.t, late.Attempt, uint64(2), "the other silent workers may have had it in between")
	require.Equal(w.t, 3, late.Shards)
	call(w, &api.CompleteRun, &api.CompleteRequest{Run: late.Run, Token: late.Token})
	require.Equal(w.t, api.Succeeded, w.ended(run).State)
}

func leavingWorker(w *jobSite) {
	w.set("leave", worker("leave"))
	mw := w.register("leave", 5)
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "leave"}).ID
	a := mw.take()
	call(w, &api.Poll, &api.PollRequest{Worker: mw.id, Leaving: true, Running: []api.RunningRun{{Run: a.Run, Token: a.Token}}})
	next := call(w, &api.RunJob, &api.RunJobRequest{Job: "leave"}).ID
	mw.poll(0, nil, doneWith(a))
	require.Equal(w.t, api.Succeeded, w.ended(run).State)
	require.Equal(w.t, api.Waiting, call(w, &api.GetRun, &api.RunRequest{Run: next}).State)
	call(w, &api.Leave, &api.WorkerRequest{Worker: mw.id})
	require.Equal(w.t, next, w.register("leave", 1).take().Run)
}

// A worker that never reports gets a run a bounded number of times, and the run shows it.
func TestRedeliveryIsBounded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startJobs(t, func(c *configs.Config) { c.Scheduling.WorkerLease = time.Minute })
		call(w, &api.SetJob, &api.SetJobRequest{Job: "a", JobSpec: worker("q")})
		mw := &manualWorker{w, call(w, &api.Register, &api.RegisterRequest{Queues: []string{"q"}}).Worker}
		run := call(w, &api.RunJob, &api.RunJobRequest{Job: "a"}).ID

		for delivery := range 30 {
			require.EqualValues(t, 1+delivery/3, mw.take().Attempt)
		}
		require.Empty(t, mw.poll(0, nil).Runs)

		lost := w.ended(run)
		require.Equal(t, api.Lost, lost.State)
		require.EqualValues(t, 10, lost.Attempt)
		require.Contains(t, lost.Reason, "received the run 3 times")
		require.Contains(t, call(w, &api.GetLog, &api.LogRequest{Run: run}).Lines[0].Text, "delivery 2 of 3")
	})
}
