package portal_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// startTraced starts a server with three traces of shop. The first one fails in a call to pay, which writes a log record.
func startTraced(t *testing.T) *portaltest.Server {
	const ms = time.Millisecond
	server, at := portaltest.Start(t), time.Now().Add(-20*time.Minute)
	sendSpans(server, "shop",
		testSpan{1, 1, 0, markup, at, 300 * ms, "declined"},
		testSpan{2, 1, 0, "GET /cart", at.Add(time.Minute), 200 * ms, ""},
		testSpan{3, 1, 0, "GET /cart", at.Add(2 * time.Minute), 20 * ms, ""})
	sendSpans(server, "pay", testSpan{1, 2, 1, "charge", at.Add(20 * ms), 250 * ms, "expired"})
	sendSpans(server, "pay", testSpan{1, 3, 2, "look up card", at.Add(30 * ms), 10 * ms, ""})
	sendLog(server, 1, 17, "the card has expired")
	sendLog(server, 2, 9, "cart loaded")
	return server
}

// box is a JavaScript expression for the rectangle of an element.
func box(selector string) string {
	return fmt.Sprintf("document.querySelector(%q).getBoundingClientRect()", selector)
}

func TestTraceSearch(t *testing.T) {
	t.Parallel()
	page := startTraced(t).Open("/portal/traces/search")
	waitFound := func(ids string) {
		for _, links := range []string{".scatter a", "tbody a"} {
			page.WaitFor(fmt.Sprintf("[...document.querySelectorAll(%q)].map((a) => a.href.at(-1)).join() === %q", links, ids))
		}
	}
	search := func(ids string) {
		page.ClickOn(".trace-search button")
		waitFound(ids)
	}

	waitFound("3,2,1")
	waitIn(page, "tbody tr:last-child", markup+" shop error")
	waitIn(page, "tbody tr:last-child", "300 ms")
	page.WaitFor(fmt.Sprintf("Math.abs(%s.bottom - %s.top - %[1]s.height * 300/400) < 10", box(".points"), box(".points .failed")))
	page.CheckAccess()
	page.Picture("traces-search")

	page.Fill("Service", "shop")
	page.WaitFor(`document.querySelector('#trace-operations [value="GET /cart"]') !== null`)
	page.Fill("Minimum duration", "100")
	page.Choose("Sort order", "Slowest first")
	search("1,2")
	page.Fill("Maximum duration", "0.25 s")
	search("2")
	require.Equal(t, "?service=shop&min_duration=100ms&order=slowest&max_duration=0.25s", portaltest.Eval[string](page, "location.search"))

	page.Eval("history.back()")
	waitFound("1,2")
	page.Choose("Status", "With an error")
	page.Choose("Time range", "Custom range")
	search("1")
	page.Choose("Time range", "5 minutes")
	search("")
	page.WaitText("No traces match")

	page.Expect("400")
	for _, c := range []struct{ query, text, ids string }{
		{"status=ok", "2 traces", "3,2"},
		{"operation=GET+/cart&limit=1", "The newest trace", "3"},
		{"from=2020-01-01T00:00:00Z&to=2020-01-02T00:00:00Z", "No traces match", ""},
		{"min_duration=2s&max_duration=1s", "at least Minimum duration (2s)", ""},
		{"from=yesterday", `"yesterday" is not valid`, ""},
		{"attributes=order%3Dexpired&service=pay&range=6h", "1 trace", "1"},
	} {
		page.Go("/portal/traces/search?" + c.query)
		page.WaitText(c.text)
		waitFound(c.ids)
	}

	page.ClickOn(".scatter a")
	page.Click("pay charge")
	page.WaitFor(box(".span-details") + ".left >= " + box(".waterfall") + ".right")
	page.CheckAccess()
}

func TestLogLeadsToItsSpanAndBackOnAPhone(t *testing.T) {
	t.Parallel()
	page := startTraced(t).Open("/portal/traces/logs", portaltest.Look{Width: 400, Height: 800})
	page.WaitFor(box(".records .text") + ".right <= innerWidth")

	page.Click("trace")
	waitIn(page, ".span[aria-current]", "charge")
	waitIn(page, ".span-details", "the card has expired")
	page.WaitFor(box(".span-details") + ".top >= " + box(".waterfall") + ".bottom")
	page.Picture("traces-span-phone")
	page.Click("shop " + markup)
	waitIn(page, ".span-details", "No log records were found for this span.")

	page.Click("Search these logs")
	page.WaitText("Logs of the trace " + traceID(1))
	page.WaitFor("document.querySelectorAll('.records li').length === 1")
	page.Click("All logs")
	page.WaitText("cart loaded")
}
