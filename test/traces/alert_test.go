package traces_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	alerts "nekoq/services/alerts/api"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

// A team learns from an alert that a service fails, and follows it to the trace and the log of the cause.
func TestFromAlertToCause(t *testing.T) {
	c := startCluster(t, "alerts.interval=100ms")
	front := startGoService(t, c.sdkEnv("shop", c.Nodes[0].URL("")), false)
	back := startGoService(t, c.sdkEnv("shop-pay", c.Nodes[1].URL("")), false)

	var notified sync.Map // state → alerts.Alert
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var a alerts.Alert
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&a))
		notified.Store(a.State, a)
	}))
	defer webhook.Close()
	awaitAlert := func(state string) alerts.Alert {
		c.Eventually("the alert is "+state, func(context.Context) error {
			if _, ok := notified.Load(state); !ok {
				return errors.New("no notification")
			}
			return nil
		})
		a, _ := notified.Load(state)
		return a.(alerts.Alert)
	}
	rule := &alerts.Rule{Ref: alerts.Ref{Name: "errors"}, On: alerts.ErrorRate, Above: 0.2, Window: operation.Duration(time.Hour), URL: webhook.URL}
	await(c, &alerts.SetRule, rule, func(*alerts.Rule) bool { return true })

	checkout := func(requests int, fail bool) {
		server := trace.WithSpanKind(trace.SpanKindServer)
		for range requests {
			end := time.Now()
			lasting := trace.WithTimestamp(end.Add(-200 * time.Millisecond))
			ctx, root := front.traces.Tracer("test").Start(t.Context(), "POST /checkout", server, lasting)
			ctx, charge := back.traces.Tracer("test").Start(ctx, "charge", server, lasting)
			if fail {
				charge.SetStatus(codes.Error, "declined")
				back.warn(ctx, "the bank is unreachable")
			}
			charge.End(trace.WithTimestamp(end))
			root.End(trace.WithTimestamp(end))
		}
		front.flush()
		back.flush()
	}
	checkout(30, false)
	checkout(30, true)
	firing := awaitAlert(alerts.Firing)
	require.Equal(t, "shop-pay", firing.Target)

	metrics := await(c, &api.GetMetrics, &api.MetricsRequest{Service: firing.Target}, func(a *api.Metrics) bool { return a.Total.Count == 60 })
	assert.EqualValues(t, 30, metrics.Total.Errors)
	assert.InEpsilon(t, float64(200*time.Millisecond), float64(metrics.Total.P99), 0.02)
	calls := await(c, &api.GetMap, &api.MapRequest{}, func(a *api.Map) bool { return len(a.Calls) > 0 && a.Calls[0].Count >= 60 && len(a.MissingNodes) == 0 }).Calls
	assert.Equal(t, []api.Call{{From: "shop", To: "shop-pay", Count: 60, Errors: 30}}, calls)

	failed := await(c, &api.FindTraces, &api.FindRequest{Service: firing.Target, Failed: true}, func(a *api.TraceList) bool { return len(a.Traces) > 0 })
	id := failed.Traces[0].TraceID
	await(c, &api.GetTrace, &api.TraceRequest{TraceID: id}, func(a *api.Trace) bool { return len(a.Spans) == 2 })
	logs := await(c, &api.FindLogs, &api.LogsRequest{TraceID: id}, func(a *api.LogList) bool { return len(a.Records) == 1 })
	assert.Equal(t, "the bank is unreachable", logs.Records[0].Body)

	checkout(200, false)
	assert.Equal(t, firing.ID, awaitAlert(alerts.Resolved).ID)

	// The share of a killed node is named as missing, and returns with it.
	c.Nodes[1].Kill()
	partial := await(c, &api.GetTrace, &api.TraceRequest{TraceID: id}, func(a *api.Trace) bool { return len(a.Spans) == 1 && len(a.MissingNodes) == 1 })
	assert.Equal(t, []string{c.Nodes[1].ID}, partial.MissingNodes)
	c.Restart(c.Nodes[1])
	await(c, &api.GetTrace, &api.TraceRequest{TraceID: id}, func(a *api.Trace) bool { return len(a.Spans) == 2 })
}
