package portal_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
)

// A user creates and tests a rule, sees its alert fire and end, and deletes it.
func TestAlertRules(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t, func(c *configs.Config) { c.Alerts.Interval = 50 * time.Millisecond })
	server.Do("PUT", "/v1/mq/topics/ops", `{"keep_messages": 10}`)
	page := server.Open("/portal/alerts")
	page.Click("Create a rule")
	page.Click("New rule …")
	page.Fill("Name", "errors")
	page.Fill("Threshold (%)", "7")
	page.Fill("Evaluation window", "1h")
	page.Choose("Notifies", "Topic")
	page.Fill("Topic", "ops")
	page.Picture("alerts-new")
	submit(page)
	require.Contains(t, server.Do("GET", "/v1/alerts/rules/errors", ""), `"above":0.07,`)
	page.Click("Send test")
	page.WaitText("The test notification of errors was sent.")
	page.Picture("alerts-rules")

	failed := testSpan{1, 1, 0, "GET /", time.Now().Add(-2 * time.Minute), time.Millisecond, "declined"}
	sendSpans(server, markup, slices.Repeat([]testSpan{failed}, 20)...)
	page.ClickOn(".tabs a")
	waitIn(page, "tbody tr", "firing errors "+markup)
	page.WaitText("1 alert is firing.")
	require.Contains(t, server.Do("GET", "/metrics", ""), `nekoq_alerts_firing{rule="errors"} 1`+"\n")
	page.CheckAccess()
	page.Picture("alerts")

	// The alert leads to what it watches, from here and from the overview.
	page.ClickOn("tbody td:nth-child(3) a")
	waitIn(page, "h1", markup)
	page.Go("/portal/")
	page.WaitText("When it fired:")
	page.ClickOn(".todo p.soft a")
	waitIn(page, "h1", markup)
	page.Go("/portal/alerts")

	page.Click("Silence …")
	page.Fill("Comment", "known fault")
	submit(page)
	page.Click("Silences")
	waitIn(page, "tbody tr", "in effect errors "+markup)
	page.Click("Delete …")
	submit(page)
	page.WaitText("No silences.")
	page.ClickOn(".tabs a")

	page.Click("errors")
	page.Click("Edit …")
	page.Fill("Threshold (%)", "60")
	submit(page)
	page.WaitText("Error rate > 60 %")
	failed.failure = ""
	sendSpans(server, markup, slices.Repeat([]testSpan{failed}, 20)...)
	page.ClickOn(".tabs a")
	waitIn(page, "tbody tr", "resolved errors")
	page.WaitText("No alert is firing.")

	page.Click("Rules")
	page.Click("Delete …")
	submit(page)
	page.WaitText("No rules yet.")

	// The summary does not pass off a partial list as the whole truth.
	page.Eval(`window.fetch = ((real) => async (...args) => Response.json({...await (await real(...args)).json(), ...window.extra}))(fetch)`)
	const full = `Array(100).fill({state: 'firing', rule: 'disk', started: new Date()})`
	for want, extra := range map[string]string{
		"No alert that you may read is firing.": `{filtered: true}`,
		"1 rule is blocked":                     `{rules: [{name: 'disk', blocked: 'no owner'}]}`,
		"more items may be affected: disk":      `{alerts: ` + full + `}`,
		"At least 100 alerts are firing.":       `{alerts: ` + full + `, truncated: true}`,
	} {
		page.Click("Silences")
		page.WaitText("A silence withholds")
		page.Eval("window.extra = " + extra)
		page.ClickOn(".tabs a")
		page.WaitText(want)
	}
}
