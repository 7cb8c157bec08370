package portal_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
	"nekoq/scheduling/api"
)

func TestSelectedJobsRunOnce(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for name, policy := range map[string]string{"busy": "forbid", "mail": "allow", "sync": "replace"} {
		server.Do("PUT", jobsPath+name, `{"concurrency": "`+policy+`", "target": {"worker": {"queue": "ledger"}}}`)
	}
	server.Do("POST", jobsPath+"busy/run", "{}")
	runsOf := func(job string) []api.Run {
		var history api.RunList
		require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/scheduling/runs?job="+job, "")), &history))
		return history.Runs
	}

	page := server.Open("/portal/jobs")
	page.Expect("409")
	page.Click("Select all")
	page.Click("Run now …")
	waitIn(page, "dialog", "busy mail sync")
	page.WaitFor(`document.querySelector('dialog .warn .names').innerText.trim() === 'sync'`)
	page.Picture("jobs-run-selected")
	require.Empty(t, runsOf("sync"))

	page.Click("Run")
	waitAlert(page, "1 of 3 failed.")
	server.Do("PUT", jobsPath+"busy", `{"concurrency": "allow", "target": {"worker": {"queue": "ledger"}}}`)
	submit(page)

	require.Len(t, runsOf("busy"), 2)
	require.Len(t, runsOf("mail"), 1)
	require.Len(t, runsOf("sync"), 1)
}
