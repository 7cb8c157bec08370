package portal_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/wait"
)

// waitMetrics waits until /metrics has each of the lines.
func waitMetrics(t *testing.T, server *portaltest.Server, lines ...string) {
	t.Helper()
	for _, line := range lines {
		wait.For(t, line, func() bool { return strings.Contains(server.Do("GET", "/metrics", ""), "\n"+line+"\n") })
	}
}

// One run executes in three shards, and another has no worker. The API, /metrics and a phone show the same.
func TestJobFigures(t *testing.T) {
	t.Parallel()
	const jobs = "/v1/scheduling/jobs/"
	server := portaltest.Start(t, func(c *configs.Config) { c.Scheduling.WorkerLease = time.Hour })
	waitMetrics(t, server, "nekoq_jobs 0", `nekoq_jobs_results_total{outcome="failed"} 0`)

	longName := strings.Repeat("report", 20)
	server.Do("PUT", jobs+"index", `{"routing": {"mode": "shard", "shards": 3}, "target": {"worker": {"queue": "index"}}}`)
	server.Do("PUT", jobs+"mail", `{"target": {"worker": {"queue": "mail"}}}`)
	server.Do("PUT", jobs+longName, `{"target": {"worker": {"queue": "mail"}}}`)
	require.Contains(t, server.Do("GET", "/metrics", ""), "\nnekoq_jobs 3\n", "a change shows at once")

	server.Do("POST", "/v1/scheduling/pause", `{"job": "`+longName+`", "paused": true}`)
	server.Do("POST", "/v1/scheduling/workers", `{"name": "indexer", "queues": ["index"], "slots": 4}`)
	server.Do("POST", jobs+"index/run", "{}")
	server.Do("POST", jobs+"mail/run", "{}")
	waitMetrics(t, server, "nekoq_jobs_running 1", "nekoq_jobs_waiting 1", "nekoq_jobs_paused 1", "nekoq_jobs_failing 0", "nekoq_jobs_workers 1")
	require.Contains(t, server.Do("GET", "/v1/scheduling?prefix=mail", ""), `"running":0,"waiting":1`)

	page := server.Open("/portal/jobs", portaltest.Look{Width: 400, Height: 844})
	page.WaitText("1 run in progress, 1 waiting, 1 job is paused.")
	for _, row := range []string{"index 1 running", "mail 1 waiting", longName + " paused"} {
		waitIn(page, "tbody tr", row)
	}
	page.Picture("jobs-phone")
	require.Empty(t, portaltest.Eval[[]string](page, cellsOffScreen))

	page.Click("Workers")
	waitIn(page, "tbody tr", "indexer index 3 of 4")
	page.WaitText("1 worker")
	require.Empty(t, portaltest.Eval[[]string](page, cellsOffScreen))

	server.Do("DELETE", jobs+"index", "")
	waitMetrics(t, server, "nekoq_jobs 2", "nekoq_jobs_running 0", "nekoq_jobs_waiting 1")
}

func TestAJobThatMissedItsRunIsFailing(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/scheduling/jobs/mail", `{"start_within": "1s", "concurrency": "queue", "target": {"worker": {"queue": "mail"}}}`)
	server.Do("POST", "/v1/scheduling/jobs/mail/run", "{}")
	waitMetrics(t, server, "nekoq_jobs_failing 1")

	page := server.Open("/portal/jobs?only=failing")
	waitIn(page, "tbody tr", "mail missed its last run")
	page.Click("mail")
	page.WaitText("The last run was missed")
	page.Click("Definition")
	page.WaitFor(`[...document.querySelectorAll('option:checked')].some((o) => o.text.startsWith('keep it'))`)

	page.Click("Pause")
	waitMetrics(t, server, "nekoq_jobs_failing 0")
}
