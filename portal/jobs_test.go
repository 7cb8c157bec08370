package portal_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// A first-time user creates a job, and sees its next run times while typing. The user runs it manually,
// finds it by its failure, and backfills, edits and pauses it.
func TestJobs(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if broken.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write([]byte("closed " + string(body)))
	}))
	defer shop.Close()

	server := portaltest.Start(t)
	page := server.Open("/portal/jobs")
	page.Expect("400") // of the preview, for a text that is not finished
	page.Click("Create the first job")
	page.Fill("Name", "close-day")
	page.Fill("Cron", "0 25 * * *")
	page.WaitText(`"25" at character 3, the hour is not valid`)
	hour := (time.Now().UTC().Hour() + 12) % 24 // not due during the test
	page.Fill("Cron", fmt.Sprintf("30 %d * * mon-fri", hour))
	page.WaitText(fmt.Sprintf("At %02d:30 on Monday to Friday", hour))
	page.WaitFor("document.querySelectorAll('.times li').length === 10")
	page.Fill("URL", shop.URL+"/close")
	page.Fill("Body", `{{or .Params.day "today"}}`)
	page.CheckAccess()
	page.Picture("jobs-new")
	page.Fill("Time zone", "Europe/Berlin")
	page.Click("Create")
	page.WaitText("No runs yet.")
	page.WaitText("Time zone: Europe/Berlin")

	// By hand, with a parameter; the log is there while one looks.
	page.Click("Run now …")
	page.Fill("Additional parameters", "day=friday")
	page.Click("Run")
	page.WaitText("closed friday")
	page.WaitText("manual")
	page.CheckAccess()
	page.Picture("jobs-run")

	// The next run fails. Every view reports the failure and links to it.
	broken.Store(true)
	page.Click("Run again …")
	page.Click("Run again")
	waitIn(page, "dialog", "the target responded with 500")
	require.Contains(t, server.Do("GET", "/v1/scheduling/runs?job=close-day&states=failed", ""), `"params":{"day":"friday"}`)
	page.Click("Close")
	page.Click("Failed only")
	page.WaitFor("document.querySelectorAll('main tbody tr').length === 1")
	page.Picture("jobs-failed")
	page.Go("/portal/jobs/timeline")
	page.WaitText("1 failed")
	page.Click("1 failed")
	page.WaitText("the target responded with 500")

	page.Click("Backfill …")
	page.WaitFor(`/No scheduled times|scheduled times?, from|2026|20\d\d/.test(document.querySelector('dialog [role=status]')?.innerText)`)
	page.Click("Cancel")

	page.Click("Definition")
	page.Fill("Description", "Closes the day")
	page.Click("Save")
	page.WaitText("Versions (2)")
	page.Click("Versions (2)")
	page.WaitText("Closes the day")

	// A change that arrives while the user reviews a rollback must be reviewed too.
	page.Click("Roll back to this version …")
	waitIn(page, ".sides .del", "Closes the day")
	server.Do("PUT", "/v1/scheduling/jobs/close-day", `{"target": {"worker": {"queue": "ledger"}}}`)
	page.Click("Review the latest version")
	waitIn(page, ".sides .del", "ledger")
	submit(page)
	page.WaitText("Versions (4)")

	page.Go("/portal/jobs")
	page.WaitText("1 job is failing")
	page.WaitFor("document.querySelector('main tbody').innerText.includes('Europe/Berlin')")
	page.ClickOn("td.pick input")
	page.Click("Pause")
	page.WaitText("1 job is paused")
	require.True(t, strings.Contains(server.Do("GET", "/v1/scheduling/jobs/close-day", ""), `"paused":true`))
}

// The editor shows the target hosts, and keeps the fields that it has no input for.
func TestJobOnHosts(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/scheduling/jobs/reload", `{"target": {"hosts": {"labels": {"role": "web"}, "command": "reload", "args": ["nginx"], "expire": "1h", "batch": "2"}}}`)

	page := server.Open("/portal/jobs")
	page.Click("reload")
	page.Click("Definition")
	page.WaitFor(`[...document.querySelectorAll('textarea')].some((e) => e.value === 'role=web')`)
	page.Fill("Failed hosts tolerated", "0")
	page.Fill("Hosts per batch", "10%")
	page.Click("Apply the job's timeout and concurrency policy on each host")
	page.CheckAccess()
	page.Picture("jobs-hosts")
	page.Click("Save")
	page.WaitText("Versions (2)")

	require.Contains(t, server.Do("GET", "/v1/scheduling/jobs/reload", ""),
		`{"hosts":{"labels":{"role":"web"},"command":"reload","args":["nginx"],"expire":"1h0m0s","batch":"10%","max_failed":0,"bound_to_run":false,"names":[]}}`)
}
