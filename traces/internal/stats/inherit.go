package stats

import (
	"time"
	"unique"

	"go.opentelemetry.io/collector/pdata/pcommon"
)

// Jaeger's samplers write their rate only into the span at which they decide. The services behind it follow the
// decision, and their spans say nothing of a rate. Counted once each, they would show a tenth of their requests
// behind a service that is sampled at 10 %.
//
// So a span without a rate inherits the weight of its trace's root. No other span sets it: a service that samples by
// itself would inflate the counts of its callers.
//
// The root usually arrives last, because a parent ends after its children, and often on another node. A span is
// therefore counted once at intake, and remembered. When the weight arrives, the difference is added to the minute
// in which the span was counted.

const (
	// Weights and spans are remembered in two generations. The older one is dropped when the newer one has this
	// age or this many entries.
	generationAge     = 5 * time.Minute
	generationEntries = 250_000
)

// TraceWeight says how many traces a sampled trace stands for.
type TraceWeight struct {
	Trace  pcommon.TraceID
	Weight float64
}

// unweightedSpan is what it takes to correct the counts of a span.
type unweightedSpan struct {
	trace       pcommon.TraceID
	series      unique.Handle[series]
	minute      int64
	nanoseconds float32
	failed      bool
}

// inheritance matches the spans that declare no weight with the weights of their traces.
type inheritance struct {
	weights, olderWeights map[pcommon.TraceID]float64
	weightsSince          time.Time
	hasNewWeights         bool // since the last call of correct

	spans, olderSpans []unweightedSpan
	spansSince        time.Time
}

// weightOf returns the weight of a trace, if it is known.
func (h *inheritance) weightOf(trace pcommon.TraceID) (float64, bool) {
	if weight, ok := h.weights[trace]; ok {
		return weight, true
	}
	weight, ok := h.olderWeights[trace]
	return weight, ok
}

// addWeight remembers the weight of a trace, and reports whether that is news. The first weight stays.
func (h *inheritance) addWeight(w TraceWeight, now time.Time) bool {
	if _, isKnown := h.weightOf(w.Trace); isKnown {
		return false
	}

	if len(h.weights) >= generationEntries {
		h.weights, h.olderWeights = nil, h.weights
	}
	if h.weights == nil {
		h.weights, h.weightsSince = map[pcommon.TraceID]float64{}, now
	}
	h.weights[w.Trace] = w.Weight
	h.hasNewWeights = true
	return true
}

// addSpan remembers a span that has been counted once.
func (h *inheritance) addSpan(span unweightedSpan, now time.Time) {
	if len(h.spans) >= generationEntries {
		h.spans, h.olderSpans = nil, h.spans
	}
	if h.spans == nil {
		h.spansSince = now
	}
	h.spans = append(h.spans, span)
}

// correct adds to summaries what is missing from the counts of the spans whose weights have arrived, and forgets
// those spans.
func (h *inheritance) correct(summaries Summaries[cell]) {
	if !h.hasNewWeights {
		return
	}
	h.hasNewWeights = false

	for _, generation := range []*[]unweightedSpan{&h.olderSpans, &h.spans} {
		waiting := (*generation)[:0]
		for _, span := range *generation {
			if weight, ok := h.weightOf(span.trace); ok {
				summaries.At(cell{span.series.Value(), span.minute}).addWeight(float64(span.nanoseconds), weight-1, span.failed)
			} else {
				waiting = append(waiting, span)
			}
		}
		*generation = waiting
	}
}

// expire begins new generations if the current ones are old, so that an idle node keeps nothing.
func (h *inheritance) expire(now time.Time) {
	if now.Sub(h.weightsSince).Abs() >= generationAge {
		h.weights, h.olderWeights, h.weightsSince = nil, h.weights, now
	}
	if now.Sub(h.spansSince).Abs() >= generationAge {
		h.spans, h.olderSpans, h.spansSince = nil, h.spans, now
	}
}
