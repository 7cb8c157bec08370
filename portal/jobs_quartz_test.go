package portal_test

import (
	"testing"

	"nekoq/portal/portaltest"
)

// A user pastes a Quartz expression as cron, sees it rejected, and corrects its type. A later edit keeps the schedule.
func TestJobWithQuartz(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/scheduling/jobs/close", `{"schedule": {"quartz": "0 0 2 ? * 6L 1999"}, "target": {"worker": {"queue": "ledger"}}}`)
	page := server.Open("/portal/jobs")
	page.Expect("400") // of the preview, for a text that is not finished
	page.Click("close")
	waitIn(page, ".note.warn", "All times of the Quartz expression have passed")

	page.Click("Definition")
	waitIn(page, ".preview .note.warn", "change its year")
	page.Choose("Schedule type", "cron expression")
	page.Fill("Cron", "0 0 2 ? * 6L")
	page.WaitText("use quartz instead of cron")
	page.Choose("Schedule type", "Quartz expression")
	page.WaitText("At 02:00 on the last Friday of the month (UTC time)")
	page.Fill("Quartz", "0 0 2 ? * 6L 2150")
	page.Fill("Time zone", "Asia/Shanghai")
	page.WaitText("in 2150 (Asia/Shanghai time)")
	page.CheckAccess()
	page.Picture("jobs-quartz")
	page.Click("Save")
	page.WaitText("Versions (2)")

	page.Click("Definition")
	page.Fill("Description", "Closes the month")
	page.Click("Save")
	page.WaitText("Versions (3)")
	page.Go("/portal/jobs")
	page.WaitText("Quartz 0 0 2 ? * 6L 2150")
	page.WaitText("Asia/Shanghai")
}
