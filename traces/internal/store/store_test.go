package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/shoptraces"
	"nekoq/services/testkit/slow"
	"nekoq/traces/api"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func open(t testing.TB, dir string, cfg Config) *Store {
	t.Helper()
	s, err := Open(dir, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close()) })
	return s
}

func traceID(n int) (id [16]byte) {
	binary.BigEndian.PutUint64(id[8:], uint64(n)+1)
	return id
}

type testSpan struct {
	trace, id     int
	service, name string
	start         time.Time
	duration      time.Duration
	failed        bool
	note          string
}

func batch(spans ...testSpan) ptrace.Traces {
	td := ptrace.NewTraces()
	for _, s := range spans {
		rs := td.ResourceSpans().AppendEmpty()
		rs.Resource().Attributes().PutStr("service.name", cmp.Or(s.service, "shop"))
		span := rs.ScopeSpans().AppendEmpty().Spans().AppendEmpty()
		id, start := traceID(s.id), cmp.Or(s.start, epoch)
		span.SetTraceID(traceID(s.trace))
		span.SetSpanID([8]byte(id[8:]))
		span.SetName(s.name)
		span.SetStartTimestamp(pcommon.NewTimestampFromTime(start))
		span.SetEndTimestamp(pcommon.NewTimestampFromTime(start.Add(s.duration)))
		span.Attributes().PutStr("note", s.note)
		if s.failed {
			span.Status().SetCode(ptrace.StatusCodeError)
		}
	}
	return td
}

// noise returns text that hardly compresses.
func noise(seed, length int) string {
	random, b := rand.New(rand.NewPCG(uint64(seed), 0)), make([]byte, length)
	for i := range b {
		b[i] = byte('0' + random.IntN(75))
	}
	return string(b)
}

// addTraces adds traces of one span of 4 KiB each, one at a time.
func addTraces(t *testing.T, s *Store, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		require.NoError(t, s.AddSpans(batch(testSpan{trace: n, note: noise(n, 4<<10)})))
	}
}

// present returns which of the first traces the store has.
func present(t *testing.T, s *Store, count int) (found []int) {
	t.Helper()
	for n := range count {
		spans, _, err := s.Trace(t.Context(), traceID(n), nil)
		require.NoError(t, err)
		if len(spans) > 0 {
			require.Equal(t, noise(n, 4<<10), spans[0].Attributes[0].Value)
			found = append(found, n)
		}
	}
	return found
}

func numbers(from, to int) (list []int) {
	for n := from; n < to; n++ {
		list = append(list, n)
	}
	return list
}

func files(t testing.TB, dir, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	return paths
}

func diskBytes(t testing.TB, dir string) (sum int64) {
	for _, path := range files(t, dir, "*.*") {
		sum += fileSize(path)
	}
	return sum
}

func richSpan() (ptrace.Traces, api.Span) {
	td := batch(testSpan{trace: 1000, id: 1, name: "GET /é", duration: time.Second, failed: true, note: "a\xffb"})
	scope := td.ResourceSpans().At(0).ScopeSpans().At(0)
	scope.Scope().SetName("http")
	span := scope.Spans().At(0)
	span.SetParentSpanID([8]byte{7})
	span.SetKind(ptrace.SpanKindConsumer)
	span.Status().SetMessage("no stock")
	a := span.Attributes()
	a.PutInt("int", math.MinInt64)
	a.PutDouble("double", 1.5)
	a.PutBool("bool", true)
	a.PutEmptyBytes("bytes").Append(1, 2)
	a.PutEmptyMap("map").PutEmptySlice("list").AppendEmpty().SetStr("x")
	event := span.Events().AppendEmpty()
	event.SetName("exception")
	event.SetTimestamp(pcommon.NewTimestampFromTime(epoch.Add(-time.Second)))
	event.Attributes().PutStr("type", "EOF")
	link := span.Links().AppendEmpty()
	link.SetTraceID(traceID(8))
	link.SetSpanID([8]byte{9})

	return td, api.Span{
		SpanID: "0000000000000002", ParentID: "0700000000000000", Service: "shop", Name: "GET /é", Kind: "consumer",
		Start: epoch, Duration: operation.Duration(time.Second), Error: true, Message: "no stock", Scope: "http",
		Attributes: []api.Attribute{
			{Key: "note", Value: "a\uFFFDb"},
			{Key: "int", Value: "-9223372036854775808"},
			{Key: "double", Value: "1.5"},
			{Key: "bool", Value: "true"},
			{Key: "bytes", Value: "AQI="},
			{Key: "map", Value: `{"list":["x"]}`},
		},
		Resource: []api.Attribute{{Key: "service.name", Value: "shop"}},
		Events:   []api.SpanEvent{{Time: epoch.Add(-time.Second), Name: "exception", Attributes: []api.Attribute{{Key: "type", Value: "EOF"}}}},
		Links:    []api.SpanLink{{TraceID: "00000000000000000000000000000009", SpanID: "0900000000000000"}},
	}
}

func TestTraceJoinsSegmentsAndHead(t *testing.T) {
	s := open(t, t.TempDir(), Config{MaxBytes: 2 << 20})
	td, want := richSpan()
	require.NoError(t, s.AddSpans(td))
	addTraces(t, s, 0, 100)
	require.NoError(t, s.AddSpans(td))
	require.NoError(t, s.AddSpans(batch(testSpan{trace: 1000, id: 2, service: "bank", start: epoch.Add(-time.Minute)})))

	spans, truncated, err := s.Trace(t.Context(), traceID(1000), nil)
	require.NoError(t, err)
	require.False(t, truncated)
	require.Len(t, spans, 2, "a span that was sent twice appears once")
	assert.Equal(t, "bank", spans[0].Service)
	assert.Equal(t, want, spans[1])

	spans, _, err = s.Trace(t.Context(), traceID(1000), func(service string) bool { return service == "shop" })
	require.NoError(t, err)
	assert.Equal(t, []api.Span{want}, spans)
}

func TestTraceIsBounded(t *testing.T) {
	s := open(t, t.TempDir(), Config{})
	var spans []testSpan
	for id := range api.MaxTraceSpans + 1 {
		spans = append(spans, testSpan{trace: 1, id: id})
	}
	for id := range 200 {
		spans = append(spans, testSpan{trace: 2, id: id, note: strings.Repeat("€", 30_000)})
	}
	td := batch(append(spans, testSpan{trace: 3})...)
	events := td.ResourceSpans().At(len(spans)).ScopeSpans().At(0).Spans().At(0).Events()
	for range 20_000 {
		events.AppendEmpty()
	}
	require.NoError(t, s.AddSpans(td))

	got, truncated, _ := s.Trace(t.Context(), traceID(1), nil)
	assert.True(t, truncated)
	assert.Equal(t, api.MaxTraceSpans, len(got))

	got, truncated, _ = s.Trace(t.Context(), traceID(2), nil)
	assert.True(t, truncated)
	assert.InDelta(t, maxTraceBytes/maxValueBytes, len(got), 2)
	assert.True(t, got[0].Attributes[0].Value == strings.Repeat("€", maxValueBytes/3)+"…")

	got, _, _ = s.Trace(t.Context(), traceID(3), nil)
	assert.InDelta(t, maxDetailBytes/itemCost, len(got[0].Events), 5)
	assert.EqualValues(t, 20_000-len(got[0].Events), got[0].DroppedEvents)
}

func TestFindAgreesWithAFullScan(t *testing.T) {
	s, random := open(t, t.TempDir(), Config{MaxBytes: 2 << 20}), rand.New(rand.NewPCG(1, 2))
	var all []testSpan
	for len(all) < 6000 {
		from := len(all)
		for range 1 + random.IntN(200) {
			n := len(all)
			all = append(all, testSpan{
				trace: n / 3, id: n, service: fmt.Sprint("s", random.IntN(3)), name: fmt.Sprint("op", random.IntN(3)), note: noise(n, 100),
				start: epoch.Add(time.Duration(n)*time.Second + time.Duration(random.Int64N(1e12))), duration: time.Duration(random.Int64N(1e12)), failed: random.IntN(50) == 0,
			})
		}
		require.NoError(t, s.AddSpans(batch(all[from:]...)))
	}

	for range 100 {
		r := &api.FindRequest{
			Service: "s1", Operation: []string{"", "op2"}[random.IntN(2)], Failed: random.IntN(3) == 0, Limit: 1 + random.IntN(40),
			MinDuration: operation.Duration(random.IntN(2) * 9e11), Order: []string{api.Newest, api.Slowest}[random.IntN(2)],
		}
		r.MaxDuration, r.Succeeded = operation.Duration(random.IntN(2)*95e10), !r.Failed && random.IntN(2) == 0
		r.From = epoch.Add(time.Duration(random.IntN(5000)) * time.Second)
		r.To = r.From.Add(time.Duration(random.IntN(5000)) * time.Second)

		slices.SortFunc(all, func(a, b testSpan) int {
			if r.Order == api.Slowest {
				return cmp.Compare(b.duration, a.duration)
			}
			return b.start.Compare(a.start)
		})
		want, longest := []api.TraceMatch{}, map[string]api.TraceMatch{}
		for _, x := range all {
			if x.service != r.Service || cmp.Or(r.Operation, x.name) != x.name || (r.Failed && !x.failed) || (r.Succeeded && x.failed) ||
				x.duration < time.Duration(r.MinDuration) || x.duration > cmp.Or(time.Duration(r.MaxDuration), x.duration) ||
				x.start.Before(r.From) || x.start.After(r.To) {
				continue
			}

			m := api.TraceMatch{TraceID: fmt.Sprintf("%x", traceID(x.trace)), Operation: x.name, Start: x.start, Duration: operation.Duration(x.duration), Error: x.failed}
			other, seen := longest[m.TraceID]
			if !seen && len(want) < r.Limit {
				want = append(want, m)
			}
			if m.Duration > other.Duration {
				longest[m.TraceID] = m
			}
		}

		got, incomplete, err := s.Find(t.Context(), r, nil)
		require.NoError(t, err)
		require.False(t, incomplete)
		require.Equal(t, want, got, "%+v", r)

		require.NoError(t, s.ReplaceWithLongest(t.Context(), r, nil, got))
		for i, m := range want {
			require.Equal(t, longest[m.TraceID], got[i], "%+v", r)
		}
	}
}

func TestFindSkipsBlocksDespiteWrongClocks(t *testing.T) {
	s := open(t, t.TempDir(), Config{MaxBytes: 1 << 20})
	for n := range 100 {
		x := testSpan{trace: n, name: "get", start: epoch.Add(time.Duration(n) * time.Second), duration: time.Millisecond, failed: n == 10, note: strings.Repeat("x", blockBytes)}
		switch n {
		case 20:
			x.duration = time.Second
		case 30:
			x.service = "bank"
		case 40:
			x.name = "put"
		}
		past, future := testSpan{trace: 1000 + n, start: time.Unix(0, 1), duration: time.Hour}, testSpan{trace: 2000 + n, start: epoch.AddDate(200, 0, 0), failed: true}
		require.NoError(t, s.AddSpans(batch(past, future, x)))
	}
	s.work = 6 * blockBytes

	for want, r := range map[int]api.FindRequest{10: {Failed: true}, 20: {Order: api.Slowest}, 30: {Service: "bank"}, 40: {Operation: "put"}, 99: {}} {
		r.Service, r.Limit, r.From, r.To = cmp.Or(r.Service, "shop"), 1, epoch, epoch.Add(time.Hour)
		got, incomplete, err := s.Find(t.Context(), &r, nil)
		require.NoError(t, err)
		require.False(t, incomplete, want)
		require.Equal(t, fmt.Sprintf("%x", traceID(want)), got[0].TraceID)
	}

	got, incomplete, err := s.Find(t.Context(), &api.FindRequest{Service: "shop", Limit: 50, Period: api.Period{From: epoch, To: epoch.Add(time.Hour)}}, nil)
	require.NoError(t, err)
	assert.True(t, incomplete)
	assert.Less(t, len(got), 7)
}

func TestNodesSampleTheSameLinks(t *testing.T) {
	var sampled [2][]Link
	for node := range sampled {
		s := open(t, t.TempDir(), Config{MaxBytes: 2 << 20})
		for _, n := range rand.Perm(300) {
			require.NoError(t, s.AddSpans(batch(testSpan{trace: n, id: node, failed: true, note: noise(n, 2000)}, testSpan{trace: 1000 + n, start: epoch.Add(time.Hour)})))
		}
		var err error
		sampled[node], err = s.Links(t.Context(), epoch, epoch.Add(time.Minute), 20)
		require.NoError(t, err)
		require.Len(t, sampled[node], 20)
	}

	for i, link := range sampled[0] {
		assert.Equal(t, Link{TraceID: link.TraceID, SpanID: [8]byte{7: 2}, Service: "shop", Error: true}, sampled[1][i])
	}
}

func TestBudgetDropsTheOldestFirst(t *testing.T) {
	const budget = 1 << 20
	dir, clock, reserved := t.TempDir(), fakeclock.New(epoch), int64(0)
	s := open(t, dir, Config{MaxBytes: budget, Clock: clock, Reserved: func() int64 { return reserved }})
	addLogs(t, s, 0, 40)
	require.NotEmpty(t, files(t, dir, "logs-*"))

	for n := range 400 {
		clock.Advance(time.Millisecond)
		addTraces(t, s, n, n+1)
		require.LessOrEqual(t, diskBytes(t, dir), int64(budget))
	}
	assert.Equal(t, diskBytes(t, dir), s.Bytes())
	assert.Greater(t, s.Bytes(), int64(budget*3/4))
	assert.Empty(t, files(t, dir, "logs-*"), "the logs arrived first")
	kept := present(t, s, 400)
	assert.Equal(t, numbers(kept[0], 400), kept)

	reserved = budget / 2
	addTraces(t, s, 400, 401)
	assert.LessOrEqual(t, diskBytes(t, dir), int64(budget/2))

	require.NoError(t, s.Close())
	open(t, dir, Config{MaxBytes: budget / 4})
	assert.LessOrEqual(t, diskBytes(t, dir), int64(budget/4))
}

func TestRealisticSpansTakeAFifthOfTheirSize(t *testing.T) {
	dir, shop, size := t.TempDir(), shoptraces.New(1), 0
	s := open(t, dir, Config{})
	for range 20 {
		td := shop.Batch("shop", 128, epoch)
		size += new(ptrace.ProtoMarshaler).TracesSize(td)
		require.NoError(t, s.AddSpans(td))
	}
	require.NoError(t, s.Close())
	t.Log(size/20/512, "bytes a span in protobuf, on disk", diskBytes(t, dir)/20/512)
	assert.Less(t, float64(diskBytes(t, dir))/float64(size), 0.2)
}

func TestMemoryDoesNotGrowWithWhatIsStored(t *testing.T) {
	s, n := open(t, t.TempDir(), Config{}), 0
	heapAfterSeal := func(segments int) int64 {
		for len(s.spans.segments) <= segments {
			spans := make([]testSpan, api.MaxServices)
			for i := range spans {
				n++
				spans[i] = testSpan{trace: n, service: fmt.Sprint("service-", i), name: fmt.Sprint("GET /orders/", n), start: time.Unix(int64(n)*7200, 0)}
			}
			require.NoError(t, s.AddSpans(batch(spans...)))
			require.Less(t, n, 10*maxSummaries, "an index must be sealed when it is full")
		}
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heapAfterSeal(1)
	assert.Less(t, heapAfterSeal(4)-before, int64(512<<10))
}

func TestIdleStoreHasNoFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "traces")
	s := open(t, dir, Config{})
	require.NoError(t, s.AddSpans(ptrace.NewTraces()))
	assert.Empty(t, present(t, s, 1))
	assert.Zero(t, s.Bytes())
	require.NoError(t, s.Close())
	assert.NoDirExists(t, dir)
	assert.True(t, errs.Has(s.AddSpans(batch(testSpan{})), errs.Unavailable))
}

func TestStalledDiskRejectsBatches(t *testing.T) {
	s, td := open(t, t.TempDir(), Config{}), batch(slices.Repeat([]testSpan{{note: strings.Repeat("x", maxValueBytes)}}, 192)...) // 12 MiB
	results := make(chan error)

	s.writeMu.Lock()
	for range 4 {
		go func() { results <- s.AddSpans(td) }()
	}
	assert.True(t, errs.Has(<-results, errs.TooManyRequests))
	s.writeMu.Unlock()
	for range 3 {
		assert.NoError(t, <-results)
	}
}

func TestQueriesRunWhileSegmentsAreDropped(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	s := open(t, t.TempDir(), Config{MaxBytes: 512 << 10})
	var writers sync.WaitGroup
	for w := range 3 {
		writers.Go(func() {
			for n := w * 200; n < (w+1)*200; n++ {
				assert.NoError(t, s.AddSpans(batch(testSpan{trace: n, note: noise(n, 4<<10)})))
				_, truncated, err := s.Trace(t.Context(), traceID(n/2), nil)
				assert.NoError(t, err)
				_, incomplete, err := s.Find(t.Context(), &api.FindRequest{Service: "shop", Limit: 100}, nil)
				assert.NoError(t, err)
				assert.False(t, truncated || incomplete)
			}
		})
	}
	writers.Wait()
}

func FuzzEntries(f *testing.F) {
	td, _ := richSpan()
	e := new(encoder)
	e.spans(td)
	f.Add(e.buf)
	f.Fuzz(func(t *testing.T, data []byte) {
		for r := range (block{data: data}).all() {
			_, spanSize := r.span()
			_, logSize := r.log()
			require.LessOrEqual(t, max(spanSize, logSize), 200+(itemCost+1)*len(data))
		}
	})
}

func BenchmarkAddSpans(b *testing.B) {
	s, td := open(b, b.TempDir(), Config{MaxBytes: 512 << 20}), shoptraces.New(1).Batch("shop", 128, epoch)
	for b.Loop() {
		require.NoError(b, s.AddSpans(td))
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*td.SpanCount()), "ns/span")
}
