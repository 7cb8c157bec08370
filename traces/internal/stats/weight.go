package stats

import (
	"math"
	"strconv"
	"strings"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
)

// maxWeight limits how far one span can distort the counts. Rates below 1/maxWeight are undercounted.
const maxWeight = 1e5

// declaredWeight returns how many spans a sampled span says that it stands for: its adjusted count.
// If it does not say, the weight is 1.
func declaredWeight(span ptrace.Span) (float64, bool) {
	probability, ok := traceStateProbability(span.TraceState().AsRaw())
	if !ok {
		probability, ok = jaegerProbability(span.Attributes())
	}
	if !ok {
		return 1, false
	}
	return min(1/probability, maxWeight), true
}

// traceStateProbability reads ot=th:HEX, the leading 1 to 14 digits of a 56-bit rejection threshold, or ot=p:N, a
// probability of 2^-N, which Go's consistent sampler writes.
// See https://opentelemetry.io/docs/specs/otel/trace/tracestate-probability-sampling/.
func traceStateProbability(traceState string) (float64, bool) {
	for member := range strings.SplitSeq(traceState, ",") {
		fields, ok := strings.CutPrefix(strings.Trim(member, " \t"), "ot=")
		if !ok {
			continue
		}

		for field := range strings.SplitSeq(fields, ";") {
			if digits, ok := strings.CutPrefix(field, "th:"); ok && len(digits) <= 14 {
				threshold, err := strconv.ParseUint(digits, 16, 64)
				return float64(1<<56-threshold<<(56-4*len(digits))) / (1 << 56), err == nil
			}
			if digits, ok := strings.CutPrefix(field, "p:"); ok {
				exponent, err := strconv.ParseUint(digits, 10, 8)
				return math.Ldexp(1, -int(exponent)), err == nil && exponent < 63 // 63 is for other kinds of sampler
			}
		}
	}
	return 0, false
}

// jaegerProbability reads the attributes of Jaeger's probabilistic sampler. OpenTelemetry's port
// of it for Go gives them a prefix.
func jaegerProbability(attributes pcommon.Map) (float64, bool) {
	kind, ok := attributes.Get("sampler.type")
	paramKey := "sampler.param"
	if !ok {
		kind, ok = attributes.Get("jaeger.sampler.type")
		paramKey = "jaeger.sampler.param"
	}
	if !ok || kind.Str() != "probabilistic" {
		return 0, false
	}
	param, ok := attributes.Get(paramKey)
	if !ok {
		return 0, false
	}

	probability := param.Double()
	if param.Type() == pcommon.ValueTypeStr {
		probability, _ = strconv.ParseFloat(param.Str(), 64)
	}
	return probability, probability > 0 && probability <= 1
}
