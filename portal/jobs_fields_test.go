package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
	"nekoq/scheduling/api"
)

func TestJobFormKeepsConditionsAndSchedule(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/scheduling/calendars/holidays", `{"days": ["12-25"]}`)
	for _, name := range []string{"up", "up2", "other"} {
		server.Do("PUT", jobsPath+name, `{"target": {"worker": {"queue": "ledger"}}}`)
	}
	server.Do("PUT", jobsPath+"clean", `{"after": [{"job": "up", "on": "failure"}], "target": {"worker": {"queue": "ledger"}},
		"schedule": {"cron": "0 3 29 2 *", "zone": "Asia/Tokyo", "start": "2020-01-01T00:00:00Z", "end": "2190-01-01T00:00:00Z",
			"jitter": "1m", "exclude": ["holidays"]}}`)
	schedule := storedJob(t, server, "clean").Schedule

	page := server.Open("/portal/jobs/default/clean")
	page.WaitText("After up (on failure)")
	page.Click("Definition")
	page.WaitFor(`[...document.querySelectorAll('input')].some((e) => e.value.endsWith('up:failure'))`)
	page.Fill("Depends on", "up2:failure, default/other: end")

	// The form returns to the schedule that was typed, and not only to the stored one.
	page.Fill("Time zone", "Europe/Berlin")
	page.Choose("Schedule type", "manual, or after other jobs")
	page.WaitGone("Excluded calendars")
	page.Choose("Schedule type", "cron expression")
	page.Click("Save")
	page.WaitText("Job clean was saved.")

	job := storedJob(t, server, "clean")
	schedule.Zone = "Europe/Berlin"
	require.Equal(t, schedule, job.Schedule)
	require.Equal(t, []api.Dependency{{Job: "up2", On: "failure"}, {Area: "default", Job: "other", On: "end"}}, job.After)

	// The edit of a deleted job is not worth a warning.
	page.Fill("Description", "never saved")
	page.Click("Delete …")
	page.Fill("Type clean to confirm", "clean")
	page.Click("Delete")
	page.WaitText("Job clean was deleted.")
	page.Go("/portal/jobs")
	require.Zero(t, page.LeaveWarnings())
}

func TestSignedJobGetsAnotherURL(t *testing.T) {
	t.Parallel()
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	server := portaltest.Start(t)
	oldURL, _ := secretReceiver(t)
	url, headers := secretReceiver(t)
	server.Do("PUT", jobsPath+"close", `{"target": {"http": {"url": "`+oldURL+`", "secret": "`+secret+`"}}}`)

	page := server.Open("/portal/jobs/default/close?show=definition")
	page.Fill("URL", url)
	page.Fill("Signing secret", "(hidden)"+secret)
	page.Click("Save")
	waitAlert(page, "replace all of (hidden)")
	page.Fill("Signing secret", secret)
	page.Click("Save")
	page.WaitText("Job close was saved.")

	server.Do("POST", jobsPath+"close/run", "{}")
	require.NotEmpty(t, (<-headers).Get("Webhook-Signature"))
}
