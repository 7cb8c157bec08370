package stats

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
)

func traceNumber(n int) (id pcommon.TraceID) {
	binary.BigEndian.PutUint64(id[:], uint64(n))
	return id
}

// sampledRoot makes a span the root of a trace that Go's Jaeger sampler has chosen at 10 %.
func sampledRoot(n int, span ptrace.Span) {
	span.SetTraceID(traceNumber(n))
	span.Attributes().PutStr("jaeger.sampler.type", "probabilistic")
	span.Attributes().PutDouble("jaeger.sampler.param", 0.1)
}

// downstreamRequest makes a span a request that has followed its parent's decision. Those of odd traces fail.
func downstreamRequest(n int, span ptrace.Span) {
	span.SetTraceID(traceNumber(n))
	span.SetParentSpanID(pcommon.SpanID{1})
	span.SetKind(ptrace.SpanKindServer)
	if n%2 == 1 {
		span.Status().SetCode(ptrace.StatusCodeError)
	}
}

func TestSpansInheritTheWeightOfTheirTrace(t *testing.T) {
	// Four of the six traces are sampled.
	roots := func(f *fixture) { f.add("shop", 4, sampledRoot) }
	children := func(f *fixture) { f.add("bank", 6, downstreamRequest) }
	flush := func(f *fixture) { f.flush() }
	pause := func(f *fixture) { f.clock.Advance(4 * time.Minute) }
	rootsElsewhere := func(f *fixture) {
		f.AddWeights(open(f.t, f.t.TempDir(), 0).Add("ann", f.batch("shop", 4, sampledRoot)))
	}

	for name, steps := range map[string][]func(*fixture){
		"roots first":           {roots, children},
		"roots last":            {children, roots},
		"roots much earlier":    {roots, flush, pause, flush, pause, flush, children},
		"roots much later":      {children, flush, pause, flush, pause, flush, roots},
		"roots on another node": {children, flush, rootsElsewhere},
		"roots twice":           {children, roots, flush, roots, rootsElsewhere},
	} {
		t.Run(name, func(t *testing.T) {
			f := open(t, t.TempDir(), 0)
			for _, step := range steps {
				step(f)
			}

			points, _ := f.history("bank", Minute)
			require.Len(t, points, 1, "a correction belongs to the minute of its span")
			for _, got := range points {
				require.Equal(t, []float64{6, 42, 21}, []float64{float64(got.Spans), got.Count, got.Errors})
				require.InEpsilon(t, 42, got.durations().GetCount(), 1e-9)
				require.InEpsilon(t, int64(10*time.Millisecond), int64(got.Figures().P50), 0.02)
			}
		})
	}
}

func TestSpanThatDeclaresItsWeightInheritsNone(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	f.add("shop", 1, sampledRoot)
	f.add("bank", 1, func(n int, span ptrace.Span) {
		downstreamRequest(n, span)
		span.TraceState().FromRaw("ot=th:0")
	})
	require.EqualValues(t, 1, f.count("bank", Minute))
}

func TestServiceThatSamplesByItselfDoesNotInflateItsCallers(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	f.add("shop", 10, downstreamRequest)
	f.add("bank", 1, func(n int, span ptrace.Span) {
		downstreamRequest(n, span)
		sampledRoot(n, span)
	})
	require.EqualValues(t, 10, f.count("shop", Minute))
	require.EqualValues(t, 10, f.count("bank", Minute))
}

func TestInheritanceIsBounded(t *testing.T) {
	var h inheritance
	for n := range 2*generationEntries + 1 {
		h.addWeight(TraceWeight{traceNumber(n), 2}, noon)
		h.addSpan(unweightedSpan{}, noon)
	}
	require.Equal(t, generationEntries+1, len(h.weights)+len(h.olderWeights))
	require.Equal(t, generationEntries+1, len(h.spans)+len(h.olderSpans))

	h.expire(noon.Add(generationAge))
	h.expire(noon.Add(2 * generationAge))
	require.Zero(t, len(h.weights)+len(h.olderWeights)+cap(h.spans)+cap(h.olderSpans))
}
