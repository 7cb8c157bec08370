package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/traces/api"
)

var traceStart = time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)

func spanAt(id, parent, name string, startMs, lengthMs int) api.Span {
	return api.Span{
		SpanID: id, ParentID: parent, Service: "shop", Name: name,
		Start: traceStart.Add(time.Duration(startMs) * time.Millisecond), Duration: operation.Duration(time.Duration(lengthMs) * time.Millisecond),
	}
}

func TestTraceShowListsEverySpanOnce(t *testing.T) {
	failed := spanAt("c", "b", "query", 100, 100)
	failed.Error, failed.Message = true, "timeout"
	s := serveScript(t, script{api.GetTrace.Method: {api.Trace{TraceID: "01", Truncated: true, Spans: []api.Span{
		spanAt("a", "", "GET /", 0, 300), spanAt("b", "a", "load", 0, 200), spanAt("d", "gone", "orphan", 50, 10), failed,
		spanAt("x", "y", "ping", 200, 50), spanAt("y", "x", "pong", 250, 50), spanAt("z", "z", "self", 300, 0),
	}}}})

	r := s.run(t, "trace show 01")
	assert.Contains(t, r.errOut, "the trace is too large")
	assert.Equal(t, `trace 01: 7 spans in 300ms, started 2026-12-24T18:00:00.000Z

SPAN                     SERVICE  START  DURATION  TIMELINE                          STATUS
GET /                    shop     0s     300ms     |==============================|  ok
  load                   shop     0s     200ms     |====================          |  ok
    query                shop     100ms  100ms     |          ==========          |  error: timeout
orphan (parent missing)  shop     50ms   10ms      |     =                        |  ok
ping (parent missing)    shop     200ms  50ms      |                    =====     |  ok
  pong                   shop     250ms  50ms      |                         =====|  ok
self (parent missing)    shop     300ms  0s        |                             =|  ok
`, r.out)
}

func TestTraceShowBoundsTheWidthOfADeepTrace(t *testing.T) {
	var trace api.Trace
	for i := range api.MaxTraceSpans {
		trace.Spans = append(trace.Spans, spanAt(fmt.Sprint(i+1), fmt.Sprint(i), "step", 0, 0))
	}
	r := serveScript(t, script{api.GetTrace.Method: {trace}}).run(t, "trace show 01 --timeout 1m")
	assert.Equal(t, api.MaxTraceSpans, strings.Count(r.out, "step"), r.errOut)
	assert.Less(t, len(r.out), 120*api.MaxTraceSpans)
}

func TestTraceTextCannotControlTheTerminal(t *testing.T) {
	const text = "x\x1b[2J\r\u009b\u202e\nforged"
	partial := api.Coverage{MissingNodes: []string{"n2", "n3"}}
	figures := []api.NamedFigures{{Name: text, Figures: api.Figures{Count: 3, Errors: 1}}}
	s := serveScript(t, script{
		api.ListServices.Method: {api.ServiceList{Services: figures, Coverage: partial}},
		api.GetMetrics.Method:   {api.Metrics{Operations: figures, Coverage: partial}},
		api.FindTraces.Method:   {api.TraceList{Traces: []api.TraceMatch{{Operation: text}}, Coverage: partial}},
		api.GetTrace.Method:     {api.Trace{Spans: []api.Span{{Name: text, Service: text, Error: true, Message: text}}, Coverage: partial}},
		api.GetMap.Method:       {api.Map{Calls: []api.Call{{From: text, To: text}}, Coverage: partial}},
		api.FindLogs.Method: {api.LogList{
			Records: []api.LogRecord{{Service: text, Host: text, Body: text, Attributes: []api.Attribute{{Key: text, Value: text}}}}, Coverage: partial,
		}},
	})

	for _, command := range []string{"trace services", "trace top shop", "trace list shop", "trace show 01", "trace map", "logs"} {
		r := s.run(t, command)
		assert.Equal(t, exit.OK, r.code, command)
		assert.Contains(t, r.errOut, "no response from n2, n3", command)
		assert.Contains(t, r.out, `x\x1b[2J`, command)
		assert.False(t, strings.ContainsAny(r.out, "\x1b\r\u009b\u202e"), "%s: %q", command, r.out)
		assert.NotContains(t, r.out, "\nforged", command)
	}
}

func TestTraceFlags(t *testing.T) {
	s := serveScript(t, script{
		api.FindTraces.Method:  {api.TraceList{Incomplete: true}},
		api.SetSampling.Method: {api.Sampling{}},
	})

	assert.Contains(t, s.run(t, "trace list shop --failed --slow --operation pay --since 2d").errOut, "the search stopped")
	assert.JSONEq(t, `{"service":"shop","operation":"pay","failed":true,"order":"slowest","limit":20,"since":"48h0m0s"}`, s.received(api.FindTraces.Method)[0])
	assert.Equal(t, "set the sampling rate of shop to 7%\n", s.run(t, "trace sampling set shop 7%").out)
	assert.Equal(t, "set the default sampling rate to 0.001%\n", s.run(t, "trace sampling set 0.00001").out)

	for _, command := range []string{
		"trace sampling set shop 10", "trace sampling set shop NaN", "trace sampling set shop", "trace list shop --limit 0",
		"trace top shop --since 0s", "trace top shop --since soon", "trace top shop --since 1798281785",
		"trace map --since 1d --until 2d", "trace map --since 1h --until 2h", "logs -f --until 1h",
		"trace list --attr order", "logs --attr =1",
	} {
		assert.Equal(t, exit.Usage, s.run(t, command).code, command)
	}
	assert.Len(t, s.received(api.SetSampling.Method), 2)
}

func TestTraceAndLogsByAttribute(t *testing.T) {
	record := api.LogRecord{Body: "declined", Scope: "Billing", Resource: []api.Attribute{{Key: "pod", Value: "shop 1"}}}
	s := serveScript(t, script{
		api.FindTraces.Method: {api.TraceList{Traces: []api.TraceMatch{{Service: "bank"}}}},
		api.FindLogs.Method:   {api.LogList{Records: []api.LogRecord{record}}},
	})

	assert.Contains(t, s.run(t, "trace list --attr url=/?a=1,2 --attr b=").out, "bank")
	assert.JSONEq(t, `{"attributes":"\"url\"=\"/?a=1,2\" \"b\"=\"\"","limit":20}`, s.received(api.FindTraces.Method)[0])
	assert.Contains(t, s.run(t, "logs --attr a=1 --details").out, `declined otel.scope.name=Billing pod="shop 1"`)
	assert.JSONEq(t, `{"attributes":"\"a\"=\"1\"","limit":100}`, s.received(api.FindLogs.Method)[0])
}

func TestLogsFollowKeepsItsCursorAcrossAnOutage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		page := func(cursor, body string, missing ...string) api.LogList {
			record := api.LogRecord{Time: traceStart, Level: "warn", Service: "shop", Host: "web1", Body: body}
			return api.LogList{Records: []api.LogRecord{record}, Cursor: cursor, Coverage: api.Coverage{MissingNodes: missing}}
		}
		s := serveScript(t, script{api.FindLogs.Method: {
			page("c1", "one"), errs.New(errs.OutcomeUnknown, "the connection was lost"), page("c2", "two", "n3"), page("c3", "three", "n3"),
			errs.New(errs.Forbidden, "permission denied"),
		}})

		r := s.run(t, "logs shop -f --since 5m")
		assert.Equal(t, exit.Denied, r.code)
		const prefix = "2026-12-24T18:00:00.000Z WARN  shop web1 "
		assert.Equal(t, prefix+"one\n"+prefix+"two\n"+prefix+"three\n", r.out)
		assert.Equal(t, 1, strings.Count(r.errOut, "no response from n3"))

		requests := s.received(api.FindLogs.Method)
		require.Len(t, requests, 5)
		for i, cursor := range []string{"c1", "c1", "c2", "c3"} {
			assert.Contains(t, requests[i+1], `"after":"`+cursor+`"`)
		}
	})
}
