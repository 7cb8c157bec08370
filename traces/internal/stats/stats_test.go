package stats

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
	"nekoq/traces/api"
)

const day = 24 * time.Hour

var noon = time.Date(2030, 5, 6, 12, 0, 30, 0, time.UTC)

type fixture struct {
	*Stats
	t     testing.TB
	clock *fakeclock.Clock
}

func open(t testing.TB, dir string, maxBytes int64) *fixture {
	clock := fakeclock.New(noon)
	s, err := Open(dir, Config{MaxBytes: maxBytes, Clock: clock})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return &fixture{s, t, clock}
}

// batch returns n root spans named "get" that took 10 ms and have just ended, after edit has changed each.
func (f *fixture) batch(service string, n int, edit func(int, ptrace.Span)) ptrace.Traces {
	traces := ptrace.NewTraces()
	resource := traces.ResourceSpans().AppendEmpty()
	resource.Resource().Attributes().PutStr("service.name", service)
	spans := resource.ScopeSpans().AppendEmpty().Spans()
	for i := range n {
		span := spans.AppendEmpty()
		span.SetName("get")
		setTimes(span, f.clock.Now(), 10*time.Millisecond)
		if edit != nil {
			edit(i, span)
		}
	}
	return traces
}

func (f *fixture) add(service string, n int, edit func(int, ptrace.Span)) {
	f.Add("ann", f.batch(service, n, edit))
}

func setTimes(span ptrace.Span, end time.Time, duration time.Duration) {
	span.SetStartTimestamp(pcommon.NewTimestampFromTime(end.Add(-duration)))
	span.SetEndTimestamp(pcommon.NewTimestampFromTime(end))
}

func (f *fixture) history(service string, step Step) (Summaries[int64], Summaries[string]) {
	points, operations, err := f.History(f.t.Context(), Query{From: noon.Add(-2 * day), To: f.clock.Now(), Step: step}, service)
	require.NoError(f.t, err)
	return points.Requests, operations
}

func (f *fixture) count(service string, step Step) float64 {
	points, _ := f.history(service, step)
	return sum(points)
}

func (f *fixture) totals(q Query) Summaries[string] {
	totals, err := f.Totals(f.t.Context(), q, func(string) bool { return true })
	require.NoError(f.t, err)
	return totals.Requests
}

func sum[K comparable](summaries Summaries[K]) (count float64) {
	for _, s := range summaries {
		count += s.Count
	}
	return count
}

func TestPercentilesOfFewSpansUseTheNearestRank(t *testing.T) {
	var s Summary
	s.add(300e6, 1, false)
	require.InEpsilon(t, 300e6, int64(s.Figures().P50), 0.02)

	for range 20 {
		s.add(38e6, 1, false)
	}
	require.InEpsilon(t, 38e6, int64(s.Figures().P95), 0.02)
	require.InEpsilon(t, 300e6, int64(s.Figures().P99), 0.02)
}

func TestPercentilesAreWithinTwoPercent(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, draw := range map[string]func() float64{
		"log-normal": func() float64 { return 2e7 * math.Exp(2*random.NormFloat64()) },
		"uniform":    func() float64 { return 1e3 + 1e9*random.Float64() },
		"two modes":  func() float64 { return (1 + random.Float64()) * []float64{1e5, 1e5, 1e5, 3e9}[random.IntN(4)] },
	} {
		f := open(t, t.TempDir(), 0)
		var exact []time.Duration
		for range 20 {
			f.clock.Step(7 * time.Minute)
			f.add("shop", 1000, func(_ int, span ptrace.Span) {
				exact = append(exact, time.Duration(draw()))
				setTimes(span, f.clock.Now(), exact[len(exact)-1])
			})
			f.flush()
		}
		slices.Sort(exact)

		for _, step := range Steps {
			got := f.totals(Query{From: noon, To: f.clock.Now(), Step: step})["shop"].Figures()
			require.EqualValues(t, len(exact), got.Count)
			require.InEpsilon(t, int64(exact[len(exact)*50/100-1]), int64(got.P50), 0.02, name)
			require.InEpsilon(t, int64(exact[len(exact)*95/100-1]), int64(got.P95), 0.02, name)
			require.InEpsilon(t, int64(exact[len(exact)*99/100-1]), int64(got.P99), 0.02, name)
		}
	}
}

func TestWeight(t *testing.T) {
	weightOf := func(span ptrace.Span) float64 {
		weight, _ := declaredWeight(span)
		return weight
	}

	for state, want := range map[string]float64{
		"": 1, "ot=th:0": 1, "ot=th:8": 2, "ot=th:c": 4, "ot=th:fd70a3d70a3d71": 100, "ot=th:ffffffffffffff": 100_000,
		"ot=p:3;r:5": 8, "ot=r:5;p:0": 1, "ot=p:63;r:2": 1, "ot=p:-1": 1,
		"a=b, ot=rv:0123456789abcd;th:e ,c=d": 8,
		"ot=th:":                              1, "ot=th:x": 1, "ot=th:-8": 1, "ot=th:800000000000000": 1, "not=th:8": 1, "ot=oth:8": 1,
	} {
		span := ptrace.NewSpan()
		span.TraceState().FromRaw(state)
		require.InEpsilon(t, want, weightOf(span), 1e-9, state)
	}

	for _, c := range []struct {
		kind  string
		param any
		want  float64
	}{{"probabilistic", 0.25, 4}, {"probabilistic", "0.5", 2}, {"probabilistic", 1e-9, 100_000}, {"probabilistic", 0.0, 1}, {"probabilistic", 7.0, 1}, {"probabilistic", "NaN", 1}, {"ratelimiting", 0.5, 1}} {
		for _, prefix := range []string{"", "jaeger."} {
			span := ptrace.NewSpan()
			require.NoError(t, span.Attributes().FromRaw(map[string]any{prefix + "sampler.type": c.kind, prefix + "sampler.param": c.param}))
			require.Equal(t, c.want, weightOf(span), c)
		}
	}
}

func TestRequestsAreServerConsumerAndRootSpans(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	f.add("shop", 1, nil)
	f.add("shop", 6, func(kind int, span ptrace.Span) {
		span.SetKind(ptrace.SpanKind(kind))
		span.SetParentSpanID(pcommon.SpanID{1})
		span.Status().SetCode(ptrace.StatusCodeError)
		span.TraceState().FromRaw("ot=th:c")
	})

	points, operations := f.history("shop", Minute)
	requests := points[noon.Truncate(time.Minute).Unix()]
	require.Equal(t, []float64{3, 9, 8}, []float64{float64(requests.Spans), requests.Count, requests.Errors})
	require.EqualValues(t, 25, operations["get"].Count)
}

func TestLateSpansAndWrongClocks(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	late := noon.Add(-90 * time.Minute)
	f.add("shop", 1, func(_ int, span ptrace.Span) { setTimes(span, late, time.Second) })
	f.flush()
	ends := []time.Time{late, noon.Add(time.Hour), time.Unix(5, 0), noon.AddDate(100, 0, 0)}
	f.add("shop", len(ends), func(i int, span ptrace.Span) { setTimes(span, ends[i], time.Second) })
	f.add("shop", 1, func(_ int, span ptrace.Span) { setTimes(span, noon, -time.Second) })

	points, _ := f.history("shop", Minute)
	require.EqualValues(t, 2, points[Minute.floor(late.Unix())].Count)
	require.EqualValues(t, 4, points[Minute.floor(noon.Unix())].Count)
	require.EqualValues(t, 6, f.count("shop", Day))
	require.EqualValues(t, 4, f.totals(Query{From: late.Add(time.Minute), To: noon, Step: Minute})["shop"].Count)
}

func TestIDsInNamesAreBounded(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	for round := range 12 {
		f.clock.Step(idleTime + time.Minute)
		f.flush()
		f.add("shop", 5, nil)
		f.add("shop", 700, func(i int, span ptrace.Span) { span.SetName(fmt.Sprint("GET /orders/", round, "/", i)) })
		require.Equal(t, api.MaxOperations, int(f.names.operationsByUser.Used()))
	}

	for _, step := range Steps {
		points, operations := f.history("shop", step)
		require.Len(t, operations, api.MaxOperations+1)
		require.EqualValues(t, 60, operations["get"].Count)
		require.EqualValues(t, 12*705, sum(operations))
		require.EqualValues(t, 12*705, sum(points))
	}

	f.clock.Step(idleTime + time.Minute)
	f.flush()
	require.Empty(t, f.names.byService)
	f.add("shop", 9, func(_ int, span ptrace.Span) { span.SetName("new") })
	_, operations := f.history("shop", Day)
	require.EqualValues(t, 9, operations["new"].Count)
}

func TestServicesAndAllSeriesAreBounded(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	const services, each = api.MaxServices + 50, 12
	for i := range services {
		f.add(fmt.Sprint("s", i), each, func(i int, span ptrace.Span) { span.SetName(fmt.Sprint(i, strings.Repeat("é", 300))) })
	}
	require.Equal(t, admittedLimits.operations, int(f.names.operationsByUser.Used()))

	totals := f.totals(Query{From: noon, To: noon, Step: Minute})
	require.Len(t, totals, api.MaxServices+1)
	require.EqualValues(t, 50*each, totals[api.Other].Count)
	require.EqualValues(t, services*each, sum(totals))
	require.Empty(t, f.pending)

	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(f.Collector())
	families, err := registry.Gather()
	require.NoError(t, err)
	require.LessOrEqual(t, len(families[0].Metric), exportedLimits.operations+exportedLimits.services+1)
	var count, fast uint64
	for _, m := range families[0].Metric {
		count += m.Histogram.GetSampleCount()
		fast += m.Histogram.Bucket[0].GetCumulativeCount()
	}
	require.EqualValues(t, services*each, count)
	require.Zero(t, fast)
}

func TestRetention(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "stats")
	f := open(t, dir, 0)
	require.Zero(t, f.count("shop", Day))
	require.NoDirExists(t, dir)

	f.add("shop", 1, nil)
	for _, step := range Steps {
		require.EqualValues(t, 1, f.count("shop", step))
		f.clock.Step(noon.Add(step.Retention()).Sub(f.clock.Now()))
		require.EqualValues(t, 1, f.count("shop", step))
		f.clock.Step(step.Length())
		require.Zero(t, f.count("shop", step))
	}
	require.Zero(t, f.Bytes())
}

func TestBudgetDropsOldMinutesBeforeDays(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 1000)
	for range 100 {
		f.clock.Step(time.Minute)
		f.add("shop", 1, nil)
		f.flush()
		if f.Bytes() > 1000 {
			t.Fatal("over the budget:", f.Bytes())
		}
	}

	points, _ := f.history("shop", Minute)
	require.Contains(t, points, Minute.floor(f.clock.Now().Unix()))
	require.NotContains(t, points, Minute.floor(noon.Unix()+60))
	require.EqualValues(t, 100, f.count("shop", Day))
	require.Equal(t, f.Bytes(), open(t, dir, 0).Bytes())
}

func TestSpansReachTheDiskWithoutClose(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	f.add("shop", 3, nil)
	require.NoError(t, f.clock.BlockUntil(t.Context(), 1))
	f.clock.Advance(flushInterval)
	wait.For(t, "the spans are flushed", func() bool { return f.Bytes() > 0 })
	f.flushMu.Lock()
	defer f.flushMu.Unlock()
	require.EqualValues(t, 3, open(t, dir, 0).count("shop", Hour))
}

func TestDamageCostsOnlyItsFile(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	f.add("shop", 1, func(_ int, span ptrace.Span) { setTimes(span, noon.Add(-time.Minute), time.Second) })
	f.add("shop", 2, nil)
	f.flush()
	f.add("shop", 4, nil)
	require.NoError(t, f.Close())

	path := f.files.path(bucket{Minute, Minute.floor(noon.Unix())})
	intact, err := os.ReadFile(path)
	require.NoError(t, err)
	check := func(data []byte, want float64) {
		require.NoError(t, os.WriteFile(path, data, 0o600))
		f := open(t, dir, 0)
		require.Equal(t, want, f.count("shop", Minute))
		f.add("shop", 8, nil)
		require.Equal(t, want+8, f.count("shop", Minute))
	}
	check(intact[:len(intact)-3], 3)
	check(append(slices.Clone(intact), make([]byte, 64)...), 7)
	at := len(f.journal.marker()) + 20
	check(slices.Concat(intact[:at], []byte{^intact[at]}, intact[at+1:]), 1)
	check([]byte("not span metrics"), 1)
	check(nil, 1)
}

func TestStoredFormatStaysReadable(t *testing.T) {
	const stored = "B\x00\x00\x00K\xf4\xc2t\x04shop\x03get\x017\x01\x00\x00\x00\x00\x00\x00\x10@\x00\x00\x00\x00\x00\x00\x10@\r \xc0\f\x02\x00\x00\x00\x00\x00\x84@\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "day-1904256000.v1"), []byte(stored), 0o600))

	_, operations := open(t, dir, 0).history("shop", Day)
	got := operations["get"].Figures()
	require.Equal(t, []float64{4, 4}, []float64{got.Count, got.Errors})
	require.InEpsilon(t, int64(10*time.Millisecond), int64(got.P50), 0.01)
}

func BenchmarkAdd(b *testing.B) {
	f := open(b, b.TempDir(), 0)
	batch := f.batch("shop", 512, func(i int, span ptrace.Span) {
		span.SetName(fmt.Sprint("GET /orders/", i%20))
		setTimes(span, noon, time.Duration(rand.ExpFloat64()*1e7))
		for i := range 8 {
			span.Attributes().PutStr(fmt.Sprint("http.key", i), "value")
		}
	})
	for b.Loop() {
		f.Add("ann", batch)
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*512), "ns/span")
}

func TestNamesAreSharedByUser(t *testing.T) {
	n := newNames(limits{services: 16, operationsPerService: 5, operations: 32})
	for i := range 100 {
		n.admitFor("shop", series{service: strconv.Itoa(i / 5), operation: strconv.Itoa(i)}, noon)
	}
	require.Equal(t, api.Other, n.admitFor("shop", series{service: "more"}, noon).service)
	require.Equal(t, api.Other, n.admitFor("shop", series{service: "15", operation: "more"}, noon).operation)

	pay := series{service: "pay", operation: "charge"}
	require.Equal(t, pay, n.admitFor("pay", pay, noon))

	n.expire(noon.Add(2 * idleTime))
	require.Zero(t, n.servicesByUser.Used())
	require.Zero(t, n.operationsByUser.Used())
}
