package otlp

import (
	"bytes"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"go.opentelemetry.io/collector/pdata/pcommon"
)

// ValueText returns a value as api.Attribute describes it. If the result is longer than limit, only that many
// bytes of it are valid, and the caller must cut it.
//
// AsString alone returns nothing for an array or a map that contains NaN or an infinity. It also encodes all of
// a large one, whose JSON can take six times the bytes of its strings.
func ValueText(v pcommon.Value, limit int) string {
	if t := v.Type(); t != pcommon.ValueTypeMap && t != pcommon.ValueTypeSlice {
		return v.AsString()
	}

	w := valueWriter{limit: limit}
	w.encoder = json.NewEncoder(&w.buf)
	w.encoder.SetEscapeHTML(false)
	w.value(v)
	return w.buf.String()
}

// valueWriter writes a value as JSON, and stops soon after its limit.
type valueWriter struct {
	buf     bytes.Buffer
	encoder *json.Encoder
	limit   int
}

// value writes bytes and non-finite numbers as strings, as protobuf's JSON mapping does.
func (w *valueWriter) value(v pcommon.Value) {
	switch t := v.Type(); {
	case t == pcommon.ValueTypeMap:
		members := maps.Collect(v.Map().All())
		keys := slices.Sorted(maps.Keys(members))
		w.list('{', '}', len(keys), func(i int) {
			w.text(keys[i])
			w.buf.WriteByte(':')
			w.value(members[keys[i]])
		})
	case t == pcommon.ValueTypeSlice:
		w.list('[', ']', v.Slice().Len(), func(i int) { w.value(v.Slice().At(i)) })
	case t == pcommon.ValueTypeStr, t == pcommon.ValueTypeBytes, math.IsNaN(v.Double()), math.IsInf(v.Double(), 0):
		w.text(v.AsString())
	default:
		w.scalar(v.AsRaw())
	}
}

func (w *valueWriter) list(begin, end byte, length int, item func(int)) {
	w.buf.WriteByte(begin)
	for i := 0; i < length && w.buf.Len() <= w.limit; i++ {
		if i > 0 {
			w.buf.WriteByte(',')
		}
		item(i)
	}
	w.buf.WriteByte(end)
}

// text splits a character only beyond the limit.
func (w *valueWriter) text(s string) { w.scalar(s[:min(len(s), w.limit+utf8.UTFMax)]) }

func (w *valueWriter) scalar(v any) {
	_ = w.encoder.Encode(v)         // it gets only what JSON can express
	w.buf.Truncate(w.buf.Len() - 1) // the encoder's line end
}
