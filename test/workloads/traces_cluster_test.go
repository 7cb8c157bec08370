package workloads_test

import (
	"fmt"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/client"
	"nekoq/server"
	access "nekoq/services/access/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	"nekoq/traces"
	"nekoq/traces/api"
)

// member is a node of a cluster.
type member struct{ *site }

// awaitResponse repeats a call until it succeeds with exactly these nodes missing.
func awaitResponse[Q, A any](m *member, token string, call *operation.Call[Q, A], q *Q, missing ...string) (a *A) {
	m.t.Helper()
	c := m.connect(token)
	defer c.Close()

	wait.NoError(m.t, call.Name, func() (err error) {
		if a, err = client.Call(m.t.Context(), c, call, q); err != nil {
			return err
		}
		if field := reflect.ValueOf(a).Elem().FieldByName("MissingNodes"); field.IsValid() && !reflect.DeepEqual(missing, field.Interface()) {
			return fmt.Errorf("the missing nodes are %v, want %v", field, missing)
		}
		return nil
	})
	return a
}

var orderTrace = pcommon.TraceID{0xab, 1}

// export sends a server span of orderTrace, whose parent is the span before it, and a log record.
func (m *member) export(service string, number byte, body string) {
	time.Sleep(time.Millisecond) // records are ordered by time
	now, spans, logs := time.Now(), ptrace.NewTraces(), plog.NewLogs()
	span := spans.ResourceSpans().AppendEmpty().ScopeSpans().AppendEmpty().Spans().AppendEmpty()
	span.SetTraceID(orderTrace)
	span.SetSpanID(pcommon.SpanID{number})
	span.SetParentSpanID(pcommon.SpanID{number - 1})
	span.SetName("order")
	span.SetKind(ptrace.SpanKindServer)
	span.TraceState().FromRaw("ot=th:8")
	span.SetStartTimestamp(pcommon.NewTimestampFromTime(now.Add(-time.Second)))
	span.SetEndTimestamp(pcommon.NewTimestampFromTime(now))
	if service == "bank" {
		span.Status().SetCode(ptrace.StatusCodeError)
	}

	record := logs.ResourceLogs().AppendEmpty().ScopeLogs().AppendEmpty().LogRecords().AppendEmpty()
	record.SetTimestamp(pcommon.NewTimestampFromTime(now))
	record.SetTraceID(orderTrace)
	record.Body().SetStr(body)

	r := &api.ExportRequest{Service: service}
	r.Traces, _ = new(ptrace.ProtoMarshaler).MarshalTraces(spans)
	r.Logs, _ = new(plog.ProtoMarshaler).MarshalLogs(logs)
	exported, err := server.Find[*traces.Service](m.node.App).Export(replica.AsNode(m.t.Context(), "test"), r)
	require.NoError(m.t, err)
	require.Zero(m.t, exported.Rejected, exported.Reason)
}

func (m *member) get(token, path string) (int, string) {
	request, response := httptest.NewRequestWithContext(m.t.Context(), "GET", path, nil), httptest.NewRecorder()
	request.Header.Set("Authorization", "Bearer "+token)
	m.node.App.Handler().ServeHTTP(response, request)
	return response.Code, response.Body.String()
}

func joined[T any](items []T, text func(T) string) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, text(item))
	}
	return strings.Join(texts, " ")
}

func TestAnyNodeServesClusterWideTraceQueries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var members []*member
		for _, n := range nodes.NewCluster(t, nodes.Options{}).Nodes {
			members = append(members, &member{siteOf(t, n)})
		}
		call(members[0], &access.Enable, &access.EnableRequest{Password: "long secret"})
		root := awaitResponse(members[0], "", &access.LogIn, &access.LogInRequest{User: "root", Password: "long secret"}).Token
		awaitResponse(members[0], root, &access.SetRole, &access.SetRoleRequest{Role: "ann", Rules: []string{"allow read telemetry/web", "allow read telemetry/shop"}})
		awaitResponse(members[0], root, &access.SetUser, &access.SetUserRequest{User: "ann", Roles: &[]string{"ann"}})
		ann := awaitResponse(members[0], root, &access.CreateToken, &access.CreateTokenRequest{User: "ann"}).Text
		for _, n := range members {
			wait.For(t, "the node knows the token", func() bool { code, _ := n.get(ann, "/v1/traces/metrics?service=bank"); return code == 403 })
		}

		members[0].export("web", 1, "one")
		members[1].export("shop", 2, "two")
		members[2].export("shop", 2, "again")
		members[2].export("bank", 3, "secret")

		trace := &api.TraceRequest{TraceID: orderTrace.String()}
		spansOf := func(trace *api.Trace) string {
			return joined(trace.Spans, func(s api.Span) string { return s.Service })
		}
		bodiesOf := func(list *api.LogList) string {
			return joined(list.Records, func(r api.LogRecord) string { return r.Body })
		}
		view := func(n *member, token string) []string {
			return []string{
				spansOf(awaitResponse(n, token, &api.GetTrace, trace)),
				joined(awaitResponse(n, token, &api.ListServices, &api.ServicesRequest{}).Services, func(s api.NamedFigures) string { return fmt.Sprint(s.Name, s.Count, "/", s.Errors) }),
				joined(awaitResponse(n, token, &api.GetMap, &api.MapRequest{}).Calls, func(c api.Call) string { return fmt.Sprint(c.From, ">", c.To, c.Count, "/", c.Errors) }),
				bodiesOf(awaitResponse(n, token, &api.FindLogs, &api.LogsRequest{TraceID: trace.TraceID})),
			}
		}

		for _, n := range members {
			require.Equal(t, []string{"web shop bank", "bank2/2 shop4/0 web2/0", "shop>bank1/1 web>shop1/0", "one two again secret"}, view(n, root))
			require.Equal(t, []string{"web shop", "shop4/0 web2/0", "web>shop1/0", "one two again"}, view(n, ann))
			require.True(t, awaitResponse(n, ann, &api.GetTrace, trace).Filtered)
			require.Len(t, awaitResponse(n, ann, &api.FindTraces, &api.FindRequest{Service: "shop"}).Traces, 1)

			for token, want := range map[string]int{root: 1, ann: 0} {
				const filter = "service.name=bank"
				require.Len(t, awaitResponse(n, token, &api.FindTraces, &api.FindRequest{Attributes: filter}).Traces, want)
				require.Len(t, awaitResponse(n, token, &api.FindLogs, &api.LogsRequest{Attributes: filter}).Records, want)
			}
			found := awaitResponse(n, ann, &api.FindTraces, &api.FindRequest{Attributes: "service.name=web"})
			require.Equal(t, "web", joined(found.Traces, func(m api.TraceMatch) string { return m.Service }))
			require.True(t, found.Filtered)

			metrics := awaitResponse(n, ann, &api.GetMetrics, &api.MetricsRequest{Service: "shop"})
			require.Equal(t, []api.NamedFigures{{Name: "order", Figures: metrics.Total}}, metrics.Operations)
			require.EqualValues(t, 4, metrics.Total.Count)
			require.InEpsilon(t, int64(time.Second), int64(metrics.Total.P99), 0.02)

			for _, path := range []string{"/v1/traces?service=bank", "/v1/logs?service=bank", "/metrics"} {
				code, body := n.get(ann, path)
				require.Equal(t, 403, code, "%s: %s", path, body)
			}
		}
		_, scraped := members[2].get(root, "/metrics")
		require.Contains(t, scraped, `nekoq_traces_span_errors_total{operation="order",request="true",service="bank"} 2`)

		// Alerts are evaluated without a caller, and still see the other nodes.
		p99 := server.Find[*traces.Service](members[0].node.App).Conditions()[1]
		wait.For(t, "the condition holds", func() bool {
			reading, err := p99.Measure(t.Context(), &alerts.Rule{Target: "bank", Above: 0.5, Window: operation.Duration(time.Hour)})
			return err == nil && len(reading.Targets) == 1 && reading.Targets[0].Holds
		})

		// A stopped node is reported as missing. When it returns, a client that follows the logs gets the
		// node's records.
		follow := &api.LogsRequest{After: awaitResponse(members[0], ann, &api.FindLogs, &api.LogsRequest{}).Cursor}
		members[2].export("bank", 3, "secret")
		members[2].export("shop", 2, "delayed")
		members[2].node.Stop()
		members[1].export("shop", 2, "prompt")
		require.Equal(t, "web shop", spansOf(awaitResponse(members[0], root, &api.GetTrace, trace, "n3")))
		failWith(t, errs.NotFound, "n3", members[0].connect(root), &api.GetTrace, &api.TraceRequest{TraceID: strings.Repeat("1", 32)})

		list := awaitResponse(members[0], ann, &api.FindLogs, follow, "n3")
		require.Equal(t, "prompt", bodiesOf(list))
		members[2].node.Start()
		follow.After = list.Cursor
		require.Equal(t, "delayed", bodiesOf(awaitResponse(members[1], ann, &api.FindLogs, follow)))
		require.EqualValues(t, 4, awaitResponse(members[0], root, &api.GetMetrics, &api.MetricsRequest{Service: "bank"}).Total.Errors)
	})
}

func TestServicesBehindASampledOneAreCountedInFullOnAnyNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var members []*member
		for _, n := range nodes.NewCluster(t, nodes.Options{}).Nodes {
			members = append(members, &member{siteOf(t, n)})
		}
		call(members[0], &access.Enable, &access.EnableRequest{Password: "long secret"})
		root := awaitResponse(members[0], "", &access.LogIn, &access.LogInRequest{User: "root", Password: "long secret"}).Token

		send := func(to *member, service string, edit func(ptrace.Span)) {
			spans := spanOfEach(service)
			span := nthSpan(spans, 0)
			span.SetTraceID(orderTrace)
			span.SetKind(ptrace.SpanKindServer)
			edit(span)
			awaitResponse(to, root, &api.Export, &api.ExportRequest{Service: service, Traces: marshalSpans(t, spans)})
			time.Sleep(7 * time.Second)
		}
		child := func(span ptrace.Span) { span.SetParentSpanID(pcommon.SpanID{9}) }

		send(members[1], "bank", child)
		send(members[0], "web", func(span ptrace.Span) {
			span.Attributes().PutStr("jaeger.sampler.type", "probabilistic")
			span.Attributes().PutDouble("jaeger.sampler.param", 0.1)
		})
		send(members[2], "mail", child)

		services := awaitResponse(members[0], root, &api.ListServices, &api.ServicesRequest{}).Services
		require.Equal(t, "bank10 mail10 web10", joined(services, func(s api.NamedFigures) string { return fmt.Sprint(s.Name, s.Count) }))
	})
}
