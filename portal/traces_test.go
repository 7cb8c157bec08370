package portal_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/portal/portaltest"
	"nekoq/traces/api"
)

// testSpan is a server span. Its IDs are small numbers, and parent 0 makes it a root.
type testSpan struct {
	trace, id, parent int
	name              string
	start             time.Time
	length            time.Duration
	failure           string
}

func traceID(n int) string { return fmt.Sprintf("%032x", n) }

func otlpResource(service string) string {
	return fmt.Sprintf(`"resource":{"attributes":[{"key":"service.name","value":{"stringValue":%q}},{"key":"host.name","value":{"stringValue":"web1"}}]}`, service)
}

func sendSpans(server *portaltest.Server, service string, spans ...testSpan) {
	var list []string
	for _, s := range spans {
		optional := ""
		if s.parent != 0 {
			optional = fmt.Sprintf(`,"parentSpanId":"%016x"`, s.parent)
		}
		if s.failure != "" {
			optional += fmt.Sprintf(`,"status":{"code":2,"message":%q},"attributes":[{"key":"order","value":{"stringValue":%[1]q}}]`, s.failure)
		}
		list = append(list, fmt.Sprintf(`{"traceId":%q,"spanId":"%016x","name":%q,"kind":2,"startTimeUnixNano":"%d","endTimeUnixNano":"%d"%s}`,
			traceID(s.trace), s.id, s.name, s.start.UnixNano(), s.start.Add(s.length).UnixNano(), optional))
	}
	server.Do("POST", "/v1/traces", `{"resourceSpans":[{`+otlpResource(service)+`,"scopeSpans":[{"spans":[`+strings.Join(list, ",")+`]}]}]}`)
}

// sendLog sends a record of span 2.
func sendLog(server *portaltest.Server, trace, severity int, body string) {
	record := fmt.Sprintf(`{"timeUnixNano":"%d","severityNumber":%d,"traceId":%q,"spanId":"0000000000000002","body":{"stringValue":%q}}`, time.Now().UnixNano(), severity, traceID(trace), body)
	server.Do("POST", "/v1/logs", `{"resourceLogs":[{`+otlpResource("shop")+`,"scopeLogs":[{"logRecords":[`+record+`]}]}]}`)
}

// A user goes from a service's errors to a failed span and its logs. Text from senders stays text.
func TestServiceErrorsLeadToSpanAndLogs(t *testing.T) {
	t.Parallel()
	const ms, info, severe = time.Millisecond, 9, 17
	node := startHosts(t)
	server := node.Server
	page := server.Open("/portal/traces")
	page.WaitText("OTEL_EXPORTER_OTLP_ENDPOINT=" + server.URL)

	at := time.Now().Add(-time.Minute)
	for i := range 19 {
		sendSpans(server, "shop", testSpan{100 + i, 1, 0, "GET /cart", at.Add(-time.Duration(i) * 2 * time.Minute), time.Duration(20+i) * ms, ""})
	}
	sendSpans(server, "shop", testSpan{1, 1, 0, markup, at, 300 * ms, "declined"}, testSpan{1, 4, 3, "callback", at.Add(90 * ms), 20 * ms, ""})
	sendSpans(server, "pay", testSpan{1, 2, 1, "charge", at.Add(20 * ms), 250 * ms, markup})
	sendSpans(server, "bank", testSpan{1, 3, 2, "debit", at.Add(50 * ms), 100 * ms, ""}, testSpan{1, 5, 1, "balance", at.Add(ms), 9 * ms, ""})
	sendLog(server, 1, severe, "card "+markup)
	sendLog(server, 100, info, "cart loaded")
	_, err := node.Client("").Apps().Apply(t.Context(), client.AppRef{Name: "shop"}, client.AppSpec{Command: []string{"/bin/shop"}})
	require.NoError(t, err)

	page.Go("/portal/traces")
	waitIn(page, "tbody tr", "shop 21 1 4.76 %")
	page.Picture("traces")
	page.Click("shop")
	page.WaitText("21 requests, of which 4.76 % failed.")
	waitIn(page, ".releases", "#1")
	page.Click("Set sampling …")
	page.Fill("Percentage of traces to record", "7")
	submit(page)
	page.WaitText("Sampling: 7 %")
	page.Picture("traces-service")

	page.ClickOn(".halves section:last-child tbody a")
	page.WaitText("5 spans of 3 services in 300 ms")
	page.WaitText("card " + markup)
	page.CheckAccess()
	page.Picture("traces-trace")
	page.Click("pay charge")
	waitIn(page, ".span-details .attributes", "order "+markup)
	page.Picture("traces-span")
	page.Click("Close")
	page.Click("Child spans")
	page.WaitGone("debit")

	page.Go("/portal/traces/map")
	waitIn(page, "tbody tr", "shop pay 1 1 100 %")
	page.WaitFor("document.querySelectorAll('.calls path').length === 4")
	page.CheckAccess()
	page.Picture("traces-map")

	page.Click("Logs")
	page.WaitText("cart loaded")
	page.Choose("Lowest level", "≥ warn")
	page.WaitGone("cart loaded")
	page.Click("Follow")
	for _, body := range []string{"first failure", "second failure"} {
		sendLog(server, 1, severe, body)
		page.WaitText(body)
	}
	require.Equal(t, 3, portaltest.Eval[int](page, "document.querySelectorAll('.records li').length"))
	page.Picture("traces-logs")
	page.ClickOn(".records .source")
	waitIn(page, "dialog .attributes", "service.name shop")
	page.Click("Close")
	page.Fill("Attributes", "service.name=bank")
	page.ClickOn("form.inline button")
	page.WaitText("No log records match")

	// The largest trace: one long cycle, and an orphan that starts first.
	spans := []testSpan{{2, 20_000, 30_000, "orphan", at, ms, ""}}
	for i := 1; i < api.MaxTraceSpans; i++ {
		parent := (i+api.MaxTraceSpans-3)%(api.MaxTraceSpans-1) + 1
		spans = append(spans, testSpan{2, i, parent, fmt.Sprint("step ", i), at.Add(time.Duration(i) * ms), ms, ""})
	}
	sendSpans(server, "batch", spans...)
	page.Go("/portal/traces/trace/" + traceID(2))
	page.WaitText("10,000 spans")
	waitIn(page, ".span", "orphan parent missing")
	page.Eval("document.querySelector('.waterfall').scrollTop = 1e6")
	page.WaitText("step 9999")
	require.Less(t, portaltest.Eval[int](page, "document.querySelectorAll('.span').length"), 200)
	page.Go(fmt.Sprintf("/portal/traces/trace/%s?span=%016x", traceID(2), 5000))
	waitIn(page, ".span[aria-current]", "step 5000")

	checkPages(t, server, phoneLook, map[string]string{"traces-service": "traces/service?name=shop"})
}
