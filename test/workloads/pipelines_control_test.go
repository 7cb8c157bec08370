package workloads_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	mq "nekoq/mq/api"
	"nekoq/pipelines"
	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// These operations act on single pipelines; the command line acts on several.
func TestStartStopRestartDelete(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", fileCopy)
		r := s.runtime("r")
		task := r.task("p")
		r.report(task, api.Status{State: api.Running})
		require.Equal(t, task.Token, s.do(&api.Start, "p").Tasks[0].Token, "starting a running pipeline changes nothing")

		// It runs until its last batch has been committed.
		stopping := s.do(&api.Stop, "p")
		require.Equal(t, []string{api.Stopped, api.Running}, []string{stopping.Desired, stopping.State})
		r.awaitIdle()
		r.commit(task, 1, "a")
		r.Reports = nil
		r.poll()
		require.Equal(t, api.Stopped, s.do(&api.Get, "p").State)

		for _, action := range []*operation.Call[api.Ref, api.Pipeline]{&api.Start, &api.Restart} {
			require.Equal(t, api.Running, s.do(action, "p").Desired)
			failWith(t, errs.StaleToken, "does not hold", s.root, &api.Commit, r.batch(task, 2, "b"))
			task = r.task("p", after(task))
			require.Equal(t, "a", string(r.resume(task).Position))
			require.Equal(t, api.Starting, s.do(&api.Get, "p").State)
		}

		r.report(task, api.Status{State: api.Failed, Reason: "broken"})
		require.Equal(t, api.Stopped, s.do(&api.Stop, "p").State)
		require.Equal(t, api.Stopped, s.apply("p", fileCopy, `"steps":[{"constant":1}]`).Pipeline.Desired)

		succeed(t, s.root, &api.Delete, &api.Ref{Name: "p"})
		for _, action := range []*operation.Call[api.Ref, api.Pipeline]{&api.Start, &api.Restart, &api.Stop, &api.Reset, &api.Get} {
			failWith(t, errs.NotFound, `pipeline "p"`, s.root, action, &api.Ref{Name: "p"})
		}
		failWith(t, errs.NotFound, `pipeline "p"`, s.root, &api.Delete, &api.Ref{Name: "p"})

		// A pipeline of the same name is another one.
		require.NotEqual(t, task.ID, s.apply("p", fileCopy).Pipeline.ID)
		require.Zero(t, r.resume(r.task("p", after(task))))
	})
}

func (s *site) awaitAlert(code string) {
	s.t.Helper()
	wait.For(s.t, code, func() bool {
		_, body := s.http("GET", "/v1/system/attention", "")
		return strings.Contains(body, code)
	})
}

func TestStoppedPipelineShowsItsLogAndDeleteDropsTheSlot(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", database)
		r := s.runtime("r")
		running := r.task("p")

		s.do(&api.Stop, "p")
		task := r.task("p", func(t api.Task) bool { return t.Stopped })
		require.Equal(t, running.Token, task.Token)
		r.report(task, api.Status{State: api.Stopped, Progress: api.Progress{RetainedBytes: 2 << 30}})
		require.EqualValues(t, 2<<30, s.await("p", api.Stopped, "").RetainedBytes)
		s.awaitAlert("pipeline_retains_log")

		s.do(&api.Start, "p")
		task = r.task("p", after(task))
		r.report(task, api.Status{State: api.Running})
		deleted := begin(t, s.root, &api.Delete, &api.Ref{Name: "p"})
		r.task("p", func(t api.Task) bool { return t.Stopped })
		r.report(task, api.Status{State: api.Stopped})

		probe := r.probe(api.ProbeCleanup)
		require.Equal(t, []any{task.ID, task.Spec}, []any{probe.Task.ID, probe.Task.Spec})
		succeed(t, s.root, &api.ReportProbe, &api.ProbeResult{Runtime: "r", ID: probe.ID, Deleted: &api.Deleted{}})
		result, err := deleted()
		require.NoError(t, err)
		require.Empty(t, result.Leftovers)
		r.awaitIdle()
	})
}

func TestPipelinesWithoutARuntime(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t, func(c *configs.Config) { c.Pipelines.RuntimeWait, c.Pipelines.PendingAlertAfter = 0, 0 })
		s.apply("never", database)
		s.awaitAlert("pipeline_pending")
		failWith(t, errs.FailedPrecond, "nekoq connect --dir", s.root, &api.Check, &api.Ref{Name: "never"})
		require.Empty(t, succeed(t, s.root, &api.Delete, &api.Ref{Name: "never"}).Leftovers)

		id := s.apply("p", database).Pipeline.ID
		r := s.runtime("r")
		r.task("p")
		r.leave()
		leftovers := succeed(t, s.root, &api.Delete, &api.Ref{Name: "p"}).Leftovers
		require.Len(t, leftovers, 1)
		require.Contains(t, leftovers[0], "'nekoq_"+id+"_'); DROP PUBLICATION IF EXISTS nekoq_"+id+";")

		try := &api.TryRequest{Steps: []api.Step{{Constant: json.RawMessage("7")}}, Events: []json.RawMessage{[]byte("1")}}
		require.Contains(t, string(succeed(t, s.root, &api.Try, try).Results[0].Event), `"data":7`)
		try.Steps = []api.Step{{JQ: ".data"}}
		failWith(t, errs.FailedPrecond, "no runtime is connected", s.root, &api.Try, try)
	})
}

func TestDemandForRuntimes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		demand := func(labels ...string) api.Demand {
			return *succeed(t, s.root, &api.GetDemand, &api.DemandRequest{Label: labels})
		}
		s.declare("in")
		s.apply("queue", `"source":{"queue":"in"},"sink":{"topic":"out"},"parallel":2`)
		s.apply("database", database, `"labels":{"zone":"eu"}`)
		require.Zero(t, demand())
		require.Equal(t, api.Demand{Tasks: 1}, demand("zone=eu", "disk=fast"))
		failWith(t, errs.InvalidArgument, "NAME=VALUE", s.root, &api.GetDemand, &api.DemandRequest{Label: []string{"zone"}})

		// A request that waits for a runtime starts one, and fails if that goes away.
		checked := begin(t, s.root, &api.Check, &api.Ref{Name: "queue"})
		wait.For(t, "the check counts", func() bool { return demand().Tasks == 1 })
		r := s.runtime("r")
		r.probe(api.ProbeCheck)
		r.leave()
		_, err := checked()
		require.ErrorContains(t, err, "the runtime has stopped")
		require.Zero(t, demand())

		// The last message counts while it is held.
		s.publish("in", "a")
		require.Len(t, succeed(t, s.root, &mq.Take, &mq.TakeRequest{Queue: "in", AckWait: operation.Duration(10 * time.Minute)}).Messages, 1)
		require.Equal(t, api.Demand{Tasks: 1, Backlog: 1}, demand())

		s.publish("in", "b")
		s.publish("in", "c")
		_, body := s.http("GET", "/v1/pipelines/demand?label=zone=eu", "")
		require.JSONEq(t, `{"tasks":3,"backlog":3}`, body)

		s.do(&api.Stop, "queue")
		require.Zero(t, demand())
	})
}

func TestCheckAddsTheProblemsOfTopics(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", `"source":{"file":{"path":"in"}},"sink":{"topic":"out"}`)
		r := s.runtime("r")

		checked := begin(t, s.root, &api.Check, &api.Ref{Name: "p"})
		probe := r.probe(api.ProbeCheck)
		succeed(t, s.root, &api.ReportProbe, &api.ProbeResult{Runtime: "other", ID: probe.ID, Error: "not its probe"})
		succeed(t, s.root, &api.ReportProbe, &api.ProbeResult{Runtime: "r", ID: probe.ID, Checked: &api.Checked{Problems: []api.Problem{{Field: "source.file.path"}}}})

		result, err := checked()
		require.NoError(t, err)
		require.Len(t, result.Problems, 2)
		require.Equal(t, []string{"r", "sink.topic", "source.file.path"}, []string{result.Runtime, result.Problems[0].Field, result.Problems[1].Field})
		require.Empty(t, r.poll().Probes)
	})
}

func TestCheckNamesTheFailureOfThePipeline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", database)
		r := s.runtime("r")
		r.report(r.task("p"), api.Status{State: api.Failed, Reason: "the slot is gone"})

		checked := begin(t, s.root, &api.Check, &api.Ref{Name: "p"})
		succeed(t, s.root, &api.ReportProbe, &api.ProbeResult{Runtime: "r", ID: r.probe(api.ProbeCheck).ID, Checked: &api.Checked{}})

		result, err := checked()
		require.NoError(t, err)
		require.Equal(t, []api.Problem{{Field: "state", Message: "the pipeline has failed: the slot is gone"}}, result.Problems)
	})
}

func TestFailureIsShownInAlertsMetricsAndSearch(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("orders", fileCopy)
		r := s.runtime("r")
		task := r.task("orders")
		r.commit(task, 1, "a")
		r.report(task, api.Status{State: api.Failed, Reason: "broken"})
		s.awaitAlert("pipeline_failed")

		_, metrics := s.http("GET", "/metrics", "")
		for _, line := range []string{`nekoq_pipelines{state="failed"} 1`, "nekoq_pipeline_runtimes 1", `nekoq_pipeline_records_total{outcome="written",pipeline="orders"} 1`} {
			require.Contains(t, metrics, line)
		}
		_, found := s.http("GET", "/v1/search?q=ord", "")
		require.Contains(t, found, "/portal/pipelines/orders")
	})
}

func TestBuiltInRuntime(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "in.jsonl"), []byte("1\n2\n"), 0o600))
		s := startPipelines(t, func(c *configs.Config) {
			c.Pipelines.Runtime, c.Pipelines.RuntimeDir, c.Pipelines.RuntimeLabels = pipelines.RuntimeAuto, dir, []string{"zone=eu"}
		})
		s.declare("out")
		_, metrics := s.http("GET", "/metrics", "")
		require.NotContains(t, metrics, "nekoq_pipeline_runtimes 1", "it starts only when it is needed")
		s.enableAuthentication()

		tried := succeed(t, s.root, &api.Try, &api.TryRequest{Steps: []api.Step{{JQ: ".data + 1"}}, Events: []json.RawMessage{[]byte("1")}})
		require.Contains(t, string(tried.Results[0].Event), `"data":2`)

		s.apply("p", `"source":{"file":{"path":"in.jsonl"}},"mode":"copy","sink":{"topic":"out"},"labels":{"zone":"eu"}`)
		require.EqualValues(t, 2, s.await("p", api.Complete, "").Counts.Written)
		require.EqualValues(t, 2, succeed(t, s.root, &mq.GetQueue, &mq.GetQueueRequest{Queue: "out"}).Groups[0].Published)
	})
}

func TestSlowStartHasAReason(t *testing.T) {
	t.Parallel()
	slow.Test(t, "needs PostgreSQL")
	server, err := pipelinestest.StartPostgres(pipelinestest.PostgresOptions{}) // the shared one would outlive the leak check
	require.NoError(t, err)
	t.Cleanup(server.Stop)

	url := server.Database(t)
	pipelinestest.PostgresExec(t, url, "CREATE TABLE orders (id int PRIMARY KEY)")
	writer, err := pgconn.Connect(t.Context(), url)
	require.NoError(t, err)
	defer writer.Close(t.Context())
	require.NoError(t, writer.Exec(t.Context(), "BEGIN; INSERT INTO orders VALUES (1)").Close())

	s := startPipelines(t, func(c *configs.Config) {
		c.Pipelines.Runtime, c.Pipelines.RuntimeDir = pipelines.RuntimeAuto, t.TempDir()
	})
	s.apply("p", `"source":{"postgres":{"url":{"value":"`+url+`"},"tables":["orders"]}},"sink":{"file":{"path":"out"}}`)
	s.await("p", api.Starting, "transactions that are writing")

	require.NoError(t, writer.Exec(t.Context(), "COMMIT").Close())
	require.Empty(t, s.await("p", api.Running, "").Reason)
}

func TestServiceCanBeDisabled(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		code, body := startPipelines(t, func(c *configs.Config) { c.Services.Pipelines = false }).http("GET", "/v1/pipelines", "")
		require.Equal(t, 503, code)
		require.Contains(t, body, "services.pipelines")

		s := startPipelines(t, func(c *configs.Config) { c.Services.MQ = false })
		s.apply("p", fileCopy)
		failWith(t, errs.ServiceOff, "services.mq", s.root, &api.Apply, definition(t, "p", fileCopy, `"on_error":{"topic":"bad"}`))
	})
}

func TestTaskThatExceedsItsMemoryFailsAlone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t, func(c *configs.Config) { c.Pipelines.Runtime = pipelines.RuntimeOn })
		s.declare("in")
		s.declare("out")
		const ends = `"source":{"topic":"in"},"sink":{"topic":"out"}`
		s.apply("greedy", ends, `"steps":[{"jq":"\"x\" * 1e9"}]`)
		s.apply("modest", ends, `"steps":[{"jq":".data"}]`)

		s.publish("in", "1")
		require.Regexp(t, `^record ".+": steps\[0\].jq: the program (needed|ran for) more than`, s.await("greedy", api.Failed, "").Reason)
		s.awaitAlert("pipeline_failed")

		s.publish("in", "2")
		wait.For(t, "the other pipeline goes on", func() bool { return s.do(&api.Get, "modest").Counts.Written == 2 })
	})
}
