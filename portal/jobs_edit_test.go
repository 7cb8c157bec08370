package portal_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
	"nekoq/scheduling/api"
	"nekoq/services/testkit/wait"
)

const jobsPath = "/v1/scheduling/jobs/"

func storedJob(t *testing.T, server *portaltest.Server, name string) (job api.Job) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", jobsPath+name, "")), &job))
	return job
}

// secretReceiver returns a URL with a secret, and the headers of the requests that have that secret.
func secretReceiver(t *testing.T) (url string, headers <-chan http.Header) {
	received := make(chan http.Header, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("token") != "s3cr3t" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		received <- r.Header
	}))
	t.Cleanup(receiver.Close)
	return receiver.URL + "/hook?token=s3cr3t", received
}

func TestJobEditorSavesOnlyWhatItShows(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	url, headers := secretReceiver(t)
	server.Do("PUT", "/v1/scheduling/calendars/holidays", `{"days": ["12-25"]}`)
	server.Do("PUT", "/v1/scheduling/limits/db", `{"most": 1}`)
	server.Do("PUT", jobsPath+"close", fmt.Sprintf(`{"schedule": {"cron": "0 3 29 2 *"}, "params": {"day": "monday "},
		"target": {"http": {"url": %q, "headers": {"Authorization": "Bearer t0ken"}, "body": "a\r\nb"}}}`, url))
	page := server.Open("/portal/jobs/default/close?show=definition")

	// A mistake keeps the user from saving, and from leaving it behind in the other view.
	page.Fill("Description", "discarded")
	page.Fill("Parameters", "region: eu")
	page.WaitText(`Line 1 is "region: eu"`)
	page.Click("Save")
	page.Click("Edit as JSON")
	page.WaitText(`Line 1 is "region: eu"`)
	page.Click("Discard")
	page.WaitFor(`[...document.querySelectorAll('textarea')].some((e) => e.value === 'day=monday ')`)

	page.Click("Edit as JSON")
	pastePipeline(page, `{"description": "earlier", "after": 7, "target": null}`)
	page.Click("Edit as a form")
	page.WaitText("it can only be edited as JSON")
	page.Click("Edit as JSON")
	pastePipeline(page, `{"description": "earlier" "timeout": "1m"}`)
	page.Click("Save")
	page.Click("Edit as a form")
	page.WaitText("This is not valid JSON")
	page.Click("Discard")
	page.Click("Edit as a form")

	page.Fill("Headers", "X-Shop: (hidden)")
	page.Click("Save")
	page.WaitText("X-Shop: (hidden) keeps a value only under its old name")
	page.Click("Discard")
	require.EqualValues(t, 1, storedJob(t, server, "close").Version)

	// Another tab changes the schedule meanwhile.
	page.Fill("Body", "a\rc")
	page.Fill("Excluded calendars", "holidays")
	page.Fill("Concurrency limits", "db")
	other := page.OpenTab("/portal/jobs/default/close?show=definition")
	other.Fill("Cron", "0 4 29 2 *")
	other.Click("Save")
	other.WaitText("Job close was saved.")
	other.Close()
	waitIn(page, ".conflict", "0 4 29 2 *")
	page.Picture("jobs-conflict")
	page.Click("Continue with my changes")
	page.Click("Save")
	page.WaitText("Versions (3)")

	job := storedJob(t, server, "close")
	require.Equal(t, "0 4 29 2 *", job.Schedule.Cron)
	require.Equal(t, []string{"holidays"}, job.Schedule.Exclude)
	require.Equal(t, []string{"db"}, job.Limits)
	require.Equal(t, "a\r\nc", job.Target.HTTP.Body)
	require.Equal(t, map[string]string{"day": "monday "}, job.Params)

	page.Click("Run now …")
	page.Click("Run")
	waitIn(page, "dialog", "succeeded")
	require.Equal(t, "Bearer t0ken", (<-headers).Get("Authorization"))
}

// The user has rights to some jobs only, and none to their targets.
func TestJobActionsShowTheirOutcome(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.EnableAuth()
	server.AddUser("ann", "allow read,write,delete job/default/shop-*")
	const worker = `"params": {"region": "eu"}, "target": {"worker": {"queue": "ledger"}}}`
	server.Do("PUT", jobsPath+"shop-close", `{"schedule": {"cron": "0 3 29 2 *"}, `+worker)

	var filled api.Backfill
	response := server.Do("POST", jobsPath+"shop-close/backfill", `{"from": "2024-02-01T00:00:00Z", "until": "2024-03-01T00:00:00Z"}`)
	require.NoError(t, json.Unmarshal([]byte(response), &filled))

	page := server.OpenAs("ann", "/portal/jobs")
	page.Expect("403") // of the preview
	page.Expect("409")
	page.ClickOn("td.pick input")
	page.Click("Run now …")
	page.Click("Run")
	waitIn(page, "[role=alert]", "shop-close")

	// The run's time is no longer one of the schedule.
	server.Do("PUT", jobsPath+"shop-close", `{`+worker)
	page.Go("/portal/jobs/default/shop-close?run=" + filled.Runs[0])
	page.Click("Kill run")
	page.Click("Run again …")
	waitIn(page, "dialog.box", "the same scheduled time, Feb 2")
	page.Picture("jobs-again")
	page.Click("Run again")
	page.WaitText("1 run was started.")

	var history api.RunList
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/scheduling/runs?job=shop-close&states=waiting", "")), &history))
	require.Len(t, history.Runs, 1)
	require.Equal(t, time.Date(2024, 2, 29, 3, 0, 0, 0, time.UTC), history.Runs[0].Due)

	waitIn(page, "dialog", history.Runs[0].ID)
	page.Click("Kill run")
	page.WaitText("The run was killed.")
	page.Click("Close")
	page.Click("Run now …")
	page.Click("Run")
	page.WaitText("A run of shop-close was started.")
	page.Click("Close")

	page.Eval(`window.fetch = ((real) => (url, options) => url.endsWith('/pause') ? Promise.reject(new TypeError()) : real(url, options))(fetch)`)
	page.Click("Pause")
	waitIn(page, "[role=alert]", "No response from the server.")

	// A deletion does not take a version that its author has not seen.
	page.Click("Delete …")
	page.Fill("Type shop-close to confirm", "shop-close")
	server.Do("PUT", jobsPath+"shop-close", `{"description": "still needed", `+worker)
	page.Click("Delete")
	page.WaitText("revision_mismatch")
	require.Equal(t, "still needed", storedJob(t, server, "shop-close").Description)
}

func TestJobAlertEditKeepsSecretsAndOtherChanges(t *testing.T) {
	t.Parallel()
	const alarm = "/v1/scheduling/alarms/ops"
	server := portaltest.Start(t)
	url, headers := secretReceiver(t)
	destination := fmt.Sprintf(`"url": %q, "secret": "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"}`, url)
	server.Do("PUT", alarm, `{`+destination)

	page := server.Open("/portal/jobs/rules", portaltest.Look{Width: 1366, Height: 650})
	page.Expect("409")
	page.Click("ops")
	page.Fill("Labels", "team=shop")
	page.Picture("jobs-alert")
	server.Do("PUT", alarm, `{"repeat": "4h", `+destination)
	page.Click("Save")
	page.Click("Continue with my changes")
	submit(page)

	stored := server.Do("GET", "/v1/scheduling/alarms", "")
	require.Contains(t, stored, `"labels":["team=shop"]`)
	require.Contains(t, stored, `"repeat":"4h0m0s"`)

	server.Do("PUT", jobsPath+"mail", `{"labels": {"team": "shop"}, "start_within": "1s", "target": {"worker": {"queue": "mail"}}}`)
	server.Do("POST", jobsPath+"mail/run", "{}")
	wait.For(t, "a notification", func() bool { return len(headers) > 0 })
	require.NotEmpty(t, (<-headers).Get("Webhook-Signature"))
}
