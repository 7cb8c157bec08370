package query

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
	"nekoq/traces/api"
	"nekoq/traces/internal/stats"
	"nekoq/traces/internal/store"
)

// node is a service with real stores, which calls the operations of the other nodes directly.
type node struct {
	*Service
	t            *testing.T
	id           string
	cluster      map[string]*node
	down, frozen atomic.Bool
}

func startCluster(t *testing.T) (a, b, c *node) {
	cluster := map[string]*node{}
	for _, id := range []string{"a", "b", "c"} {
		logger := slog.New(slog.DiscardHandler)
		spans, err := store.Open(t.TempDir(), store.Config{MaxBytes: 1 << 30, Reserved: func() int64 { return 0 }, Clock: clock.System(), Logger: logger})
		require.NoError(t, err)
		metrics, err := stats.Open(t.TempDir(), stats.Config{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, errors.Join(spans.Close(), metrics.Close())) })

		n := &node{t: t, id: id, cluster: cluster}
		n.Service = New(Deps{Store: spans, Stats: metrics, Nodes: n, Clock: clock.System(), Logger: logger, NodeTimeout: time.Minute})
		cluster[id] = n
	}
	return cluster["a"], cluster["b"], cluster["c"]
}

func (n *node) Self() string { return n.id }

func (n *node) Others() []string {
	return slices.DeleteFunc([]string{"a", "b", "c"}, func(id string) bool { return id == n.id })
}

func (n *node) Stream(context.Context, string, wire.Method, []byte) (*wire.Stream, error) {
	return nil, errors.ErrUnsupported
}

func (n *node) Call(ctx context.Context, id string, method wire.Method, request []byte) ([]byte, error) {
	other := n.cluster[id]
	if other.frozen.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if other.down.Load() {
		return nil, errors.New("connection refused")
	}

	operations := other.Operations()
	o := operations[slices.IndexFunc(operations, func(o *operation.Operation) bool { return o.Method == method })]
	q := o.NewRequest()
	if err := operation.Decode(request[bytes.IndexByte(request, '{'):], q); err != nil {
		return nil, err
	}
	response, err := operation.NewGate(nil, operation.Pages{}).Do(ctx, o, q)
	if err != nil {
		return nil, err
	}
	return operation.Encode(nil, response)
}

// spans adds count requests of the service shop, each a trace of its own with an ID from first on.
func (n *node) spans(first, count int, duration time.Duration, failed bool) {
	n.spansOfKind(ptrace.SpanKindUnspecified, first, count, duration, failed)
}

func (n *node) spansOfKind(kind ptrace.SpanKind, first, count int, duration time.Duration, failed bool) {
	traces := ptrace.NewTraces()
	resource := traces.ResourceSpans().AppendEmpty()
	resource.Resource().Attributes().PutStr("service.name", "shop")
	spans := resource.ScopeSpans().AppendEmpty().Spans()
	for i := range count {
		span, end := spans.AppendEmpty(), time.Now()
		span.SetName("get")
		span.SetKind(kind)
		span.SetTraceID(pcommon.TraceID{byte(first + i)})
		span.SetSpanID(pcommon.SpanID{1})
		span.SetStartTimestamp(pcommon.NewTimestampFromTime(end.Add(-duration)))
		span.SetEndTimestamp(pcommon.NewTimestampFromTime(end))
		if failed {
			span.Status().SetCode(ptrace.StatusCodeError)
		}
	}
	require.NoError(n.t, n.Store.AddSpans(traces))
	n.Stats.Add("ann", traces)
}

// log adds count records, and returns their bodies.
func (n *node) log(prefix string, count int) (bodies []string) {
	logs := plog.NewLogs()
	resource := logs.ResourceLogs().AppendEmpty()
	resource.Resource().Attributes().PutStr("service.name", "shop")
	records := resource.ScopeLogs().AppendEmpty().LogRecords()
	for i := range count {
		bodies = append(bodies, fmt.Sprint(prefix, n.id, i))
		record := records.AppendEmpty()
		record.SetTimestamp(pcommon.NewTimestampFromTime(time.Now()))
		record.Body().SetStr(bodies[i])
	}
	require.NoError(n.t, n.Store.AddLogs(logs))
	return bodies
}

func (n *node) logs(r api.LogsRequest) (bodies []string, list *api.LogList) {
	list, err := n.findLogs(n.t.Context(), &r)
	require.NoError(n.t, err)
	for _, record := range list.Records {
		bodies = append(bodies, record.Body)
	}
	return bodies, list
}

// drain follows until nothing more comes.
func (n *node) drain(cursor *string, limit int) (all []string) {
	for {
		bodies, list := n.logs(api.LogsRequest{After: *cursor, Limit: limit})
		require.LessOrEqual(n.t, len(bodies), limit)
		if list.Cursor == *cursor {
			return all
		}
		all, *cursor = append(all, bodies...), list.Cursor
	}
}

func TestFollowLosesAndRepeatsNothing(t *testing.T) {
	for _, limit := range []int{1, 7, 1000} {
		a, b, c := startCluster(t)
		a.log("old", 3)
		newest := b.log("old", 3)[1:]
		c.log("old", 450)

		// Node c is missing from the first response, and node b for a while later.
		c.down.Store(true)
		bodies, list := a.logs(api.LogsRequest{Limit: 2})
		require.Equal(t, newest, bodies)
		require.Equal(t, []string{"c"}, list.MissingNodes)
		cursor := list.Cursor

		fromC := c.log("new", 250)
		require.ElementsMatch(t, slices.Concat(a.log("new", 20), b.log("new", 20)), b.drain(&cursor, limit))

		b.down.Store(true)
		c.down.Store(false)
		fromB := b.log("away", 20)
		require.Equal(t, fromC, a.drain(&cursor, limit))

		b.down.Store(false)
		require.ElementsMatch(t, slices.Concat(fromB, c.log("last", 5)), c.drain(&cursor, limit))
	}
}

func TestFollowWaitsForAnyNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a, b, c := startCluster(t)
		c.down.Store(true)
		_, list := a.logs(api.LogsRequest{})
		bodies, list := a.logs(api.LogsRequest{After: list.Cursor, Wait: operation.Duration(time.Millisecond)})
		require.Empty(t, bodies)
		require.Equal(t, []string{"c"}, list.MissingNodes)

		done := make(chan *api.LogList, 1)
		go func() {
			list, _ := a.findLogs(t.Context(), &api.LogsRequest{After: list.Cursor, Query: "wanted", Wait: operation.Duration(time.Minute)})
			done <- list
		}()
		wait.For(t, "the follower waits", func() bool { return b.waiters.slots.Usage().Used > 0 })
		a.log("other", 3)
		want := b.log("wanted", 1)
		require.Equal(t, want[0], (<-done).Records[0].Body)
	})
}

func TestDrainEndsFollowers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a, _, _ := startCluster(t)
		_, list := a.logs(api.LogsRequest{})
		done := make(chan error, 1)
		go func() {
			_, err := a.findLogs(t.Context(), &api.LogsRequest{After: list.Cursor, Wait: operation.Duration(time.Minute)})
			done <- err
		}()
		wait.For(t, "the follower waits", func() bool { return a.waiters.slots.Usage().Used > 0 })

		a.Drain()
		require.Equal(t, errs.ShuttingDown, errs.CodeOf(<-done))
	})
}

func TestLogResponsesAreBoundedInBytes(t *testing.T) {
	a, b, c := startCluster(t)
	_, list := a.logs(api.LogsRequest{})
	for _, n := range []*node{a, b, c} {
		n.log(strings.Repeat("x", 16<<10), 200)
	}

	bodies, search := a.logs(api.LogsRequest{Limit: 1000})
	require.LessOrEqual(t, len(strings.Join(bodies, "")), maxResponseBytes)
	require.True(t, search.Incomplete)

	first, list := a.logs(api.LogsRequest{Limit: 1000, After: list.Cursor})
	require.LessOrEqual(t, len(strings.Join(first, "")), maxResponseBytes)
	require.Equal(t, 600, len(first)+len(a.drain(&list.Cursor, 1000)))
}

func TestMergedResponsesCountTheEncodedSize(t *testing.T) {
	a, b, c := startCluster(t)
	for _, n := range []*node{a, b, c} {
		n.log(strings.Repeat("\x01", 16<<10), 40)
	}

	_, list := a.logs(api.LogsRequest{Limit: 1000})
	encoded, err := operation.Encode(nil, list)
	require.NoError(t, err)
	require.InEpsilon(t, maxResponseBytes, len(encoded), 0.02)
	require.True(t, list.Incomplete)
}

func TestFrozenNodeIsNamed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a, b, c := startCluster(t)
		a.NodeTimeout = 10 * time.Millisecond
		a.spans(1, 2, time.Second, false)
		time.Sleep(time.Millisecond) // the range of a query ends before the present
		b.frozen.Store(true)
		c.frozen.Store(true)

		list, err := a.listServices(t.Context(), &api.ServicesRequest{})
		require.NoError(t, err)
		require.Equal(t, []string{"b", "c"}, list.MissingNodes)
		require.EqualValues(t, 2, list.Services[0].Count)

		_, err = a.getTrace(t.Context(), &api.TraceRequest{TraceID: strings.Repeat("AB", 16)})
		require.True(t, errs.Has(err, errs.NotFound), err)
		require.ErrorContains(t, err, "did not respond: b, c")
	})
}

func TestFindMergesInOrder(t *testing.T) {
	a, b, c := startCluster(t)
	a.spans(1, 1, time.Minute, false)
	b.spans(1, 1, 3*time.Minute, false)
	b.spans(2, 1, 2*time.Minute, false)
	c.spans(3, 1, 4*time.Minute, true)

	find := func(r api.FindRequest) (ids []string) {
		r.Service = "shop"
		list, err := a.findTraces(t.Context(), &r)
		require.NoError(t, err)
		for _, match := range list.Traces {
			ids = append(ids, match.TraceID[:2])
		}
		return ids
	}
	require.Equal(t, []string{"02", "01", "03"}, find(api.FindRequest{}), "by the start of the longest span")
	require.Equal(t, []string{"03", "01"}, find(api.FindRequest{Order: api.Slowest, Limit: 2}))
	require.Equal(t, []string{"03"}, find(api.FindRequest{Failed: true}))
}

func TestMissingDataNeverResolvesAnAlert(t *testing.T) {
	a, b, c := startCluster(t)
	state := func(condition int, rule alertsapi.Rule) string {
		rule.Window = operation.Duration(5 * time.Minute)
		reading, err := a.Conditions()[condition].Measure(t.Context(), &rule)
		require.NoError(t, err)
		require.False(t, reading.Complete)
		switch {
		case len(reading.Targets) == 0 || reading.Targets[0].Unknown:
			return "unknown"
		case reading.Targets[0].Holds:
			return reading.Targets[0].Text
		}
		return "fine"
	}
	const errorRate, p99 = 0, 1

	require.Equal(t, "unknown", state(p99, alertsapi.Rule{Above: 1}))
	b.spans(1, 19, 2*time.Second, true)
	require.Equal(t, "unknown", state(errorRate, alertsapi.Rule{Above: 0.5}))
	c.spans(1, 1, time.Millisecond, false)
	require.Equal(t, "Service shop has an error rate of 95% (threshold 50%) over the last 5m0s.", state(errorRate, alertsapi.Rule{Above: 0.5}))
	require.Contains(t, state(p99, alertsapi.Rule{Target: "shop", Operation: "get", Above: 1}), `Operation "get" of service shop has a p99 of`)
	require.Equal(t, "fine", state(p99, alertsapi.Rule{Above: 3}))
	require.Equal(t, "unknown", state(p99, alertsapi.Rule{Target: "bank", Above: 1}))
	require.Equal(t, "unknown", state(p99, alertsapi.Rule{Operation: "put", Above: 1}))

	a.spans(1, 80, time.Millisecond, false)
	require.Equal(t, "fine", state(errorRate, alertsapi.Rule{Above: 0.5}))
	c.down.Store(true)
	require.Equal(t, "unknown", state(errorRate, alertsapi.Rule{Above: 0.5}))
	require.Contains(t, state(errorRate, alertsapi.Rule{Above: 0.1}), "19.2%")
}

func TestBackgroundCallsCountOnlyWithoutRequestsOnAnyNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a, b, c := startCluster(t)
		time.Sleep(time.Second) // a period that ends on the minute leaves that minute out
		period := api.Period{Since: operation.Duration(5 * time.Minute)}
		count := func() float64 {
			list, err := a.listServices(t.Context(), &api.ServicesRequest{Period: period})
			require.NoError(t, err)
			metrics, err := a.getMetrics(t.Context(), &api.MetricsRequest{Service: "shop", Period: period})
			require.NoError(t, err)
			require.Equal(t, list.Services[0].Figures, metrics.Total)
			return metrics.Total.Count
		}
		measure := func() []alerts.Measurement {
			reading, err := a.Conditions()[0].Measure(t.Context(), &alertsapi.Rule{Above: 0.05, Window: period.Since})
			require.NoError(t, err)
			return reading.Targets
		}

		b.spansOfKind(ptrace.SpanKindClient, 1, 180, time.Millisecond, false)
		b.spansOfKind(ptrace.SpanKindClient, 1, 20, time.Millisecond, true)
		require.EqualValues(t, 200, count())
		ofCalls := measure()[0]
		require.InDelta(t, 0.1, ofCalls.Value, 1e-9)

		c.spansOfKind(ptrace.SpanKindServer, 1, 20, time.Millisecond, false)
		c.spansOfKind(ptrace.SpanKindServer, 1, 20, time.Millisecond, true)
		require.EqualValues(t, 40, count())
		ofRequests := measure()[0]
		require.InDelta(t, 0.5, ofRequests.Value, 1e-9)

		time.Sleep(10 * time.Minute)
		b.spansOfKind(ptrace.SpanKindClient, 1, 200, time.Millisecond, false)
		require.EqualValues(t, 200, count())
		require.True(t, measure()[0].CannotResolve(ofRequests.Text), "successful calls say nothing about the requests that have failed")
		require.False(t, measure()[0].CannotResolve(ofCalls.Text))

		c.spansOfKind(ptrace.SpanKindServer, 1, 20, time.Millisecond, false)
		require.False(t, measure()[0].Holds)
		require.Nil(t, measure()[0].CannotResolve)
	})
}

func TestDefaultStep(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		hours, endedHoursAgo time.Duration
		want                 string
	}{{0, 0, api.Minute}, {12, 0, api.Minute}, {24, 0, api.Hour}, {720, 0, api.Hour}, {721, 0, api.Day}, {1, 72, api.Hour}, {1, 720, api.Day}} {
		period := api.Period{Since: operation.Duration(c.hours * time.Hour), To: now.Add(-c.endedHoursAgo * time.Hour)}
		r, err := resolveMetrics(api.MetricsRequest{Period: period}, now, defaultPoints, maxPoints)
		require.NoError(t, err)
		require.Equal(t, c.want, r.Step, c)
	}
}

func TestInvalidRequests(t *testing.T) {
	a, _, _ := startCluster(t)
	for _, c := range []struct{ operation, request, field string }{
		{"traces.get", `{"trace_id":"12"}`, "trace_id"},
		{"traces.find", `{"attributes":"order"}`, "attributes"},
		{"traces.find", `{"service":"s","order":"best"}`, "order"},
		{"traces.find", `{"service":"s","limit":1001}`, "limit"},
		{"traces.find", `{"service":"s","min_duration":"-1s"}`, "min_duration"},
		{"traces.metrics", `{}`, "service"},
		{"traces.metrics", `{"service":"s","step":"week"}`, "step"},
		{"traces.metrics", `{"service":"s","step":"minute","since":"26h"}`, "step"},
		{"traces.services", `{"since":"-1h"}`, "since"},
		{"traces.services", `{"since":"1h","from":"2020-01-01T00:00:00Z"}`, "since"},
		{"traces.services", `{"from":"1999-01-01T00:00:00Z"}`, "from"},
		{"traces.map", `{"from":"2100-01-01T00:00:00Z"}`, "from"},
		{"traces.map", `{"to":"9999-01-01T00:00:00Z"}`, "to"},
		{"logs.find", `{"level":"loud"}`, "level"},
		{"logs.find", `{"limit":-1}`, "limit"},
		{"logs.find", `{"trace_id":"xyz"}`, "trace_id"},
		{"logs.find", `{"after":"AQEF"}`, "after"},
		{"logs.find", `{"after":"AQE","wait":"2m"}`, "wait"},
	} {
		operations := a.Operations()
		o := operations[slices.IndexFunc(operations, func(o *operation.Operation) bool { return o.Name == c.operation })]
		_, err := a.Call(t.Context(), "a", o.Method, []byte(c.request))
		require.True(t, errs.Has(err, errs.InvalidArgument), "%v: %v", c, err)
		require.ErrorContains(t, err, c.field, c)
	}
}

func TestConcurrentQueriesAreBounded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a, _, _ := startCluster(t)
		user := auth.FromContext(t.Context()).Name
		a.queries.queueTime = time.Millisecond
		_, list := a.logs(api.LogsRequest{})
		for range maxQueries {
			require.NoError(t, a.queries.acquire(t.Context(), user))
		}
		_, err := a.findLogs(t.Context(), &api.LogsRequest{})
		require.True(t, errs.Has(err, errs.TooManyRequests), err)
		require.ErrorContains(t, err, "has 16 of 16")
		require.NoError(t, a.queries.acquire(t.Context(), "other"))

		// Followers have a limit of their own.
		a.logs(api.LogsRequest{After: list.Cursor})
		for range maxFollowers {
			require.NoError(t, a.followers.acquire(t.Context(), user))
		}
		_, err = a.findLogs(t.Context(), &api.LogsRequest{After: list.Cursor})
		require.True(t, errs.Has(err, errs.TooManyRequests), err)
	})
}

func TestIdleServiceIsNoMissingTarget(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a, b, _ := startCluster(t)
		isMissing := func(service, operationName string) bool {
			rule := &alertsapi.Rule{Target: service, Operation: operationName, Window: operation.Duration(5 * time.Minute)}
			reading, err := a.Conditions()[0].Measure(t.Context(), rule)
			require.NoError(t, err)
			return reading.TargetMissing
		}

		b.spans(1, 1, time.Millisecond, false)
		for _, idle := range []time.Duration{0, 3 * 24 * time.Hour} {
			time.Sleep(idle)
			require.False(t, isMissing("shop", ""), idle)
			require.False(t, isMissing("shop", "get"), idle)
			require.True(t, isMissing("shop", "got"), idle)
			require.True(t, isMissing("shpo", ""), idle)
		}

		b.down.Store(true)
		require.False(t, isMissing("shop", ""), "the node that has its spans does not respond")
	})
}
