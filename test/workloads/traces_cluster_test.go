package traces_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/client"
	"nekoq/configs"
	access "nekoq/services/access/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/app"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/ports"
	"nekoq/traces"
	"nekoq/traces/api"
)

// member is a node of a cluster in this process.
type member struct {
	t   *testing.T
	cfg configs.Config
	app *app.App
}

func startMembers(t *testing.T) (members []*member) {
	var peers []string
	addresses := []string{ports.Addr(t), ports.Addr(t), ports.Addr(t)}
	for i, address := range addresses {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, address))
	}
	for i, address := range addresses {
		cfg := configs.Default()
		cfg.Mode, cfg.Insecure, cfg.Node.ID, cfg.Node.DataDir = configs.ModeCluster, true, fmt.Sprintf("n%d", i), filepath.Join(t.TempDir(), "data")
		cfg.HTTP.Listen, cfg.Native.Listen, cfg.NATS.Listen, cfg.DNS.Listen, cfg.Etcd.Listen = "127.0.0.1:0", "127.0.0.1:0", "", "", ""
		cfg.Services.Naming, cfg.Cluster.Peer.Listen, cfg.Cluster.Peer.Peers = false, address, peers

		m := &member{t: t, cfg: cfg}
		m.start()
		t.Cleanup(m.stop)
		members = append(members, m)
	}
	return members
}

func (m *member) start() {
	a, err := app.New(m.cfg, app.Deps{Log: io.Discard})
	require.NoError(m.t, err)
	require.NoError(m.t, a.Start(m.t.Context()))
	m.app = a
}

func (m *member) stop() { require.NoError(m.t, m.app.Stop(context.Background())) }

func callMember[Q, A any](m *member, token string, call *operation.Call[Q, A], q *Q) (*A, error) {
	c, err := client.New(client.Config{
		Endpoints: []string{"in-process"}, NoDiscovery: true, AnyNode: true, Token: token, Timeout: 20 * time.Second, DialTimeout: 20 * time.Second,
		OnPart: func(operation string) {},
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return m.app.Dial(ctx) },
	})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return client.Call(m.t.Context(), c, call, q)
}

// untilAnswered repeats a call until it succeeds with exactly these nodes missing.
func untilAnswered[Q, A any](m *member, token string, call *operation.Call[Q, A], q *Q, missing ...string) (a *A) {
	m.t.Helper()
	require.EventuallyWithT(m.t, func(t *assert.CollectT) {
		var err error
		a, err = callMember(m, token, call, q)
		require.NoError(t, err)
		if field := reflect.ValueOf(a).Elem().FieldByName("MissingNodes"); field.IsValid() {
			require.Equal(t, missing, field.Interface())
		}
	}, time.Minute, 20*time.Millisecond, call.Name)
	return a
}

var orderTrace = pcommon.TraceID{0xab, 1}

// export sends a server span of orderTrace, whose parent is the span before it, and a log record.
func (m *member) export(service string, number byte, body string) {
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
	exported, err := app.Find[*traces.Service](m.app).Export(replica.AsNode(m.t.Context(), "test"), r)
	require.NoError(m.t, err)
	require.Zero(m.t, exported.Rejected, exported.Reason)
}

func (m *member) get(token, path string) (int, string) {
	request, response := httptest.NewRequestWithContext(m.t.Context(), "GET", path, nil), httptest.NewRecorder()
	request.Header.Set("Authorization", "Bearer "+token)
	m.app.Handler().ServeHTTP(response, request)
	return response.Code, response.Body.String()
}

func joined[T any](items []T, text func(T) string) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, text(item))
	}
	return strings.Join(texts, " ")
}

// row: stardust 15
func TestAnyNodeAnswersForTheCluster(t *testing.T) {
	t.Parallel()
	nodes := startMembers(t)
	require.Eventually(t, func() bool {
		_, _ = callMember(nodes[0], "", &access.Enable, &access.EnableRequest{Password: "long secret"})
		_, err := callMember(nodes[0], "", &access.LogIn, &access.LogInRequest{User: "root", Password: "long secret"})
		return err == nil
	}, time.Minute, 20*time.Millisecond)
	root := untilAnswered(nodes[0], "", &access.LogIn, &access.LogInRequest{User: "root", Password: "long secret"}).Token
	untilAnswered(nodes[0], root, &access.SetRole, &access.SetRoleRequest{Role: "ann", Rules: []string{"allow read telemetry/web", "allow read telemetry/shop"}})
	untilAnswered(nodes[0], root, &access.SetUser, &access.SetUserRequest{User: "ann", Roles: &[]string{"ann"}})
	ann := untilAnswered(nodes[0], root, &access.CreateToken, &access.CreateTokenRequest{User: "ann"}).Text
	for _, n := range nodes {
		require.Eventually(t, func() bool { code, _ := n.get(ann, "/v1/traces/metrics?service=bank"); return code == 403 }, time.Minute, 20*time.Millisecond)
	}

	nodes[0].export("web", 1, "one")
	nodes[1].export("shop", 2, "two")
	nodes[2].export("shop", 2, "again")
	nodes[2].export("bank", 3, "secret")

	trace := &api.TraceRequest{TraceID: orderTrace.String()}
	spansOf := func(trace *api.Trace) string {
		return joined(trace.Spans, func(s api.Span) string { return s.Service })
	}
	bodiesOf := func(list *api.LogList) string {
		return joined(list.Records, func(r api.LogRecord) string { return r.Body })
	}
	view := func(n *member, token string) []string {
		return []string{
			spansOf(untilAnswered(n, token, &api.GetTrace, trace)),
			joined(untilAnswered(n, token, &api.ListServices, &api.ServicesRequest{}).Services, func(s api.NamedFigures) string { return fmt.Sprint(s.Name, s.Count, "/", s.Errors) }),
			joined(untilAnswered(n, token, &api.GetMap, &api.MapRequest{}).Calls, func(c api.Call) string { return fmt.Sprint(c.From, ">", c.To, c.Count, "/", c.Errors) }),
			bodiesOf(untilAnswered(n, token, &api.FindLogs, &api.LogsRequest{TraceID: trace.TraceID})),
		}
	}

	for _, n := range nodes {
		require.Equal(t, []string{"web shop bank", "bank2/2 shop4/0 web2/0", "shop>bank1/1 web>shop1/0", "one two again secret"}, view(n, root))
		require.Equal(t, []string{"web shop", "shop4/0 web2/0", "web>shop1/0", "one two again"}, view(n, ann))
		require.True(t, untilAnswered(n, ann, &api.GetTrace, trace).Filtered)
		require.Len(t, untilAnswered(n, ann, &api.FindTraces, &api.FindRequest{Service: "shop"}).Traces, 1)

		metrics := untilAnswered(n, ann, &api.GetMetrics, &api.MetricsRequest{Service: "shop"})
		require.Equal(t, []api.NamedFigures{{Name: "order", Figures: metrics.Total}}, metrics.Operations)
		require.EqualValues(t, 4, metrics.Total.Count)
		require.InEpsilon(t, int64(time.Second), int64(metrics.Total.P99), 0.02)

		for _, path := range []string{"/v1/traces?service=bank", "/v1/logs?service=bank", "/metrics"} {
			code, body := n.get(ann, path)
			require.Equal(t, 403, code, "%s: %s", path, body)
		}
	}
	_, scraped := nodes[2].get(root, "/metrics")
	require.Contains(t, scraped, `nekoq_traces_span_errors_total{operation="order",request="true",service="bank"} 2`)

	// Alerts are evaluated without a caller, and still see the other nodes.
	p99 := app.Find[*traces.Service](nodes[0].app).Conditions()[1]
	require.Eventually(t, func() bool {
		reading, err := p99.Measure(t.Context(), &alerts.Rule{Target: "bank", Above: 0.5, Window: operation.Duration(time.Hour)})
		return err == nil && len(reading.Targets) == 1 && reading.Targets[0].Holds
	}, time.Minute, 20*time.Millisecond)

	// A stopped node is named. What it had received reaches a follower when it is back.
	follow := &api.LogsRequest{After: untilAnswered(nodes[0], ann, &api.FindLogs, &api.LogsRequest{}).Cursor}
	nodes[2].export("bank", 3, "secret")
	nodes[2].export("shop", 2, "delayed")
	nodes[2].stop()
	nodes[1].export("shop", 2, "prompt")
	require.Equal(t, "web shop", spansOf(untilAnswered(nodes[0], root, &api.GetTrace, trace, "n2")))
	_, err := callMember(nodes[0], root, &api.GetTrace, &api.TraceRequest{TraceID: strings.Repeat("1", 32)})
	require.True(t, errs.Has(err, errs.NotFound), err)
	require.ErrorContains(t, err, "n2")

	list := untilAnswered(nodes[0], ann, &api.FindLogs, follow, "n2")
	require.Equal(t, "prompt", bodiesOf(list))
	nodes[2].start()
	follow.After = list.Cursor
	require.Equal(t, "delayed", bodiesOf(untilAnswered(nodes[1], ann, &api.FindLogs, follow)))
	require.EqualValues(t, 4, untilAnswered(nodes[0], root, &api.GetMetrics, &api.MetricsRequest{Service: "bank"}).Total.Errors)
}
