package workloads_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestHeartbeatsGetDurableAssignments(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		durable := func(c *configs.Config) {
			c.Node.DataDir, c.Pipelines.HeartbeatInterval = dir, configs.Default().Pipelines.HeartbeatInterval
		}
		s := startPipelines(t, durable)
		s.apply("p", fileCopy)
		s.await("p", api.Pending, "no runtime has a directory")

		r := s.runtime("r")
		task := r.task("p")
		require.Equal(t, operation.Duration(5*time.Second), r.poll().Interval)

		// Heartbeats name the current task, and write nothing.
		r.report(task, api.Status{State: api.Running})
		written, _ := s.node.App.Replica().Written(pipelinesTable, tasksTable)
		r.report(task, api.Status{State: api.Running, Rate: 7})
		require.EqualValues(t, 7, s.do(&api.Get, "p").Rate)
		now, _ := s.node.App.Replica().Written(pipelinesTable, tasksTable)
		require.Equal(t, written, now)
		require.Equal(t, []string{"p/0"}, succeed(t, s.root, &api.ListRuntimes, &operation.Empty{}).Runtimes[0].Tasks)

		// After a restart the holder keeps its task, which is not running until it says so.
		require.NoError(t, s.root.Close())
		s.node.Stop()
		s = startPipelines(t, durable)
		require.Empty(t, s.runtime("other").poll().Tasks)
		require.Equal(t, task.Token, s.await("p", api.Pending, "waiting for a heartbeat of runtime r").Tasks[0].Token)

		r.client = s.root
		require.Equal(t, task, r.task("p"))
		require.Equal(t, api.Running, s.do(&api.Get, "p").State)
	})
}

func TestRuntimeFetchesItsTaskAndReportsStates(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", `"source":{"plugin":{"name":"redis","config":{"list":"a"},"secrets":{"password":{"value":"hunter2"}}}},"sink":{"file":{"path":"out"}}`)
		without := s.runtime("without")
		s.await("p", api.Pending, "--plugin redis=PATH")

		r := s.runtime("r", func(f *fakeRuntime) { f.Plugins = []string{"redis"} })
		task := r.task("p")
		require.Empty(t, without.poll().Tasks)
		require.JSONEq(t, `{"list":"a"}`, string(task.Spec.Source.Plugin.Config))
		require.Equal(t, "hunter2", task.Spec.Source.Plugin.Secrets["password"].Value)
		require.Zero(t, r.resume(task))

		for _, status := range []api.Status{{State: api.Starting}, {State: api.Running}, {State: api.Failed, Reason: "no list"}, {State: api.Running}} {
			r.report(task, status)
			require.Equal(t, status, s.do(&api.Get, "p").Status)
		}

		// The report under the old token says nothing about the new one.
		r.commit(task, 1, "7")
		require.NotEqual(t, api.Running, s.do(&api.Restart, "p").State)
		task = r.task("p", after(task))
		require.Equal(t, api.Checkpoint{Batch: 1, Position: []byte("7")}, r.resume(task))

		last := r.batch(task, 2, "")
		last.Complete = true
		succeed(t, s.root, &api.Commit, last)
		require.Equal(t, api.Checkpoint{Batch: 2, Position: []byte("7"), Complete: true}, r.resume(task))
		r.awaitIdle()
		p := s.do(&api.Restart, "p")
		require.Equal(t, api.Complete, p.State)
		require.Equal(t, api.Counts{Read: 2, Written: 2}, p.Counts)

		s.do(&api.Reset, "p")
		require.Zero(t, r.resume(r.task("p", after(task))))
	})
}

func TestTasksGoToTheLeastBusyAndStay(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		inZone := func(f *fakeRuntime) { f.Labels = map[string]string{"zone": "eu", "disk": "fast"} }
		a, b, unlabelled := s.runtime("a", inZone), s.runtime("b", inZone), s.runtime("unlabelled")
		const members = `"source":{"queue":"q"},"sink":{"topic":"t"},"parallel":4`
		s.apply("p", members, `"labels":{"zone":"eu"}`)
		a.task("p")
		kept := b.poll().Tasks
		require.Len(t, kept, 2)

		c := s.runtime("c", inZone)
		require.Empty(t, c.poll().Tasks)
		a.leave()
		require.Len(t, c.poll().Tasks, 2)
		require.Equal(t, kept, b.poll().Tasks)
		require.Empty(t, unlabelled.poll().Tasks)

		// A poll that was abandoned before the runtime left does not bring it back.
		a.Leaving, a.Protocol = false, api.OldestProtocol
		a.poll()
		require.Len(t, succeed(t, s.root, &api.ListRuntimes, &operation.Empty{}).Runtimes, 3)

		s.apply("p", members, `"labels":{"zone":"us"}`)
		s.await("p", api.Pending, "no runtime has the label zone=us")
		b.awaitIdle()
	})
}

func TestSilentRuntimeLosesItsTaskAndIsFenced(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t, func(c *configs.Config) {
			c.Pipelines.HeartbeatInterval, c.Pipelines.Lease = 100*time.Millisecond, 600*time.Millisecond
		})
		s.declare("out")
		s.apply("p", fileCopy)
		dead := s.runtime("dead")
		old := dead.task("p")
		dead.report(old, api.Status{State: api.Running})
		s.await("p", api.Pending, "no runtime")

		_, err := s.root.Transact(t.Context(), client.PublishStep("out", client.NewMessageOf("", nil)), client.NewStep(&api.Commit, dead.batch(old, 1, "late")))
		require.True(t, errs.Has(err, errs.StaleToken), err)
		require.Zero(t, succeed(t, s.root, &mq.GetQueue, &mq.GetQueueRequest{Queue: "out"}).Groups[0].Published)
		failWith(t, errs.StaleToken, "does not hold", s.root, &api.Resume, dead.lease(old))

		s.runtime("next").task("p", after(old))
	})
}

func TestBatchesMustCommitInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", fileCopy)
		r := s.runtime("r")
		task := r.task("p")
		r.commit(task, 1, "a")
		for _, number := range []uint64{0, 1, 3} {
			failWith(t, errs.Conflict, "out of turn", s.root, &api.Commit, r.batch(task, number, "b"))
		}
		require.Equal(t, api.Counts{Read: 1, Written: 1}, s.do(&api.Get, "p").Counts)
	})
}

func TestRestoreVoidsAssignments(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", fileCopy)
		r := s.runtime("r")
		old := r.task("p")
		r.commit(old, 1, "a")

		const lost = 1000 // revisions, and so tokens, that may have been issued after the backup
		_, err := s.node.App.Replica().Propose(t.Context(), state.Restored(time.Now(), lost))
		require.NoError(t, err)
		failWith(t, errs.StaleToken, "does not hold", s.root, &api.Commit, r.batch(old, 2, "b"))

		task := r.task("p", after(old))
		require.Greater(t, task.Token, old.Token+lost)
		require.Equal(t, "a", string(r.resume(task).Position))
	})
}

func TestFollowersForwardAndANewLeaderKeepsTheHolders(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { forFakeRuntimes(&n.Config) }})
		var sites []*site
		for _, n := range c.Nodes {
			sites = append(sites, siteOf(t, n))
		}
		succeed(t, sites[0].root, &api.Apply, definition(t, "p", fileCopy))

		holder := &api.PollRequest{Runtime: api.Runtime{Name: "holder", Instance: "1", Files: true, Protocol: api.OldestProtocol}}
		var tasks []api.Task
		wait.For(t, "the task is assigned", func() bool {
			tasks = succeed(t, sites[0].root, &api.Poll, holder).Tasks
			return len(tasks) == 1
		})
		holder.Reports = []api.Report{{Pipeline: "p", Token: tasks[0].Token, Status: api.Status{State: api.Running}}}
		awaitRunning := func(pollAt, getAt *site) {
			wait.For(t, "the report is shown", func() bool {
				require.Equal(t, tasks, succeed(t, pollAt.root, &api.Poll, holder).Tasks)
				return succeed(t, getAt.root, &api.Get, &api.Ref{Name: "p"}).State == api.Running
			})
			require.Equal(t, 1, succeed(t, getAt.root, &api.GetDemand, &api.DemandRequest{}).Tasks)
		}
		for i := range sites {
			awaitRunning(sites[i], sites[(i+1)%3])
		}

		old := c.Leader()
		old.Stop()
		c.Leader(old).WaitReady()
		sites = slices.DeleteFunc(sites, func(s *site) bool { return s.node == old })
		require.Empty(t, succeed(t, sites[0].root, &api.Poll, &api.PollRequest{Runtime: api.Runtime{Name: "idle", Instance: "2", Files: true, Protocol: api.OldestProtocol}}).Tasks)
		require.Equal(t, api.Pending, succeed(t, sites[1].root, &api.Get, &api.Ref{Name: "p"}).State)
		awaitRunning(sites[0], sites[1])
	})
}

func TestTaskThatKeepsLosingRuntimesNeedsAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const code = "pipeline_loses_runtimes"
		s := startPipelines(t, func(c *configs.Config) { c.Pipelines.HeartbeatInterval, c.Pipelines.Lease = time.Second, 3*time.Second })
		requireQuietAfter := func(d time.Duration) {
			time.Sleep(d)
			_, body := s.http("GET", "/v1/system/attention", "")
			require.NotContains(t, body, code)
		}
		s.apply("p", fileCopy)

		orderly := s.runtime("orderly")
		orderly.task("p")
		orderly.leave()
		s.runtime("first").task("p")
		requireQuietAfter(time.Minute)

		s.runtime("second").task("p")
		s.awaitAlert(code)
		requireQuietAfter(11 * time.Minute)
	})
}

func TestOnlyRuntimesThatEndWithATaskCastSuspicionOnItsRecords(t *testing.T) {
	for name, test := range map[string]struct {
		held      time.Duration // how long each runtime runs the task
		successor func(s *site, lost *fakeRuntime) *fakeRuntime
		alerts    bool
		suspects  bool
	}{
		"network cuts": {successor: func(_ *site, lost *fakeRuntime) *fakeRuntime { return lost }},
		"lost machines": {
			successor: func(s *site, lost *fakeRuntime) *fakeRuntime { return s.runtime(lost.Name + "x") }, alerts: true,
		},
		"late crashes": {
			held: 2 * time.Second, successor: func(s *site, lost *fakeRuntime) *fakeRuntime { return s.runtime(lost.Name) }, alerts: true,
		},
		"crash loop": {
			successor: func(s *site, lost *fakeRuntime) *fakeRuntime { return s.runtime(lost.Name) }, alerts: true, suspects: true,
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			s := startPipelines(t, func(c *configs.Config) { c.Pipelines.HeartbeatInterval, c.Pipelines.Lease = time.Second, 3*time.Second })
			s.apply("p", fileCopy)

			r := s.runtime("r")
			for range 2 {
				r.Reports = []api.Report{{Pipeline: "p", Token: r.task("p").Token, Status: api.Status{State: api.Running}}}
				r.poll()
				time.Sleep(test.held)
				r.poll()

				time.Sleep(time.Minute)
				r = test.successor(s, r)
			}
			r.poll()

			_, body := s.http("GET", "/v1/system/attention", "")
			require.Equal(t, test.alerts, strings.Contains(body, "pipeline_loses_runtimes"), body)
			require.Equal(t, test.suspects, strings.Contains(body, "a record"), body)
		})
	}
}
