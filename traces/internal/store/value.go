package store

import (
	"encoding/json"
	"math"
	"strings"

	"go.opentelemetry.io/collector/pdata/pcommon"
)

// valueText returns a value as api.Attribute describes it. AsString alone returns nothing for an array or a map
// that contains NaN or an infinity.
func valueText(v pcommon.Value) string {
	if t := v.Type(); t != pcommon.ValueTypeMap && t != pcommon.ValueTypeSlice {
		return v.AsString()
	}

	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(jsonValue(v)) // it has only what JSON can express
	return strings.TrimSuffix(text.String(), "\n")
}

// jsonValue converts a value for encoding/json. Bytes and non-finite numbers become strings, as in protobuf's JSON mapping.
func jsonValue(v pcommon.Value) any {
	switch v.Type() {
	case pcommon.ValueTypeMap:
		members := make(map[string]any, v.Map().Len())
		for key, member := range v.Map().All() {
			members[key] = jsonValue(member)
		}
		return members
	case pcommon.ValueTypeSlice:
		elements := make([]any, v.Slice().Len())
		for i, element := range v.Slice().All() {
			elements[i] = jsonValue(element)
		}
		return elements
	case pcommon.ValueTypeBytes:
		return v.AsString()
	case pcommon.ValueTypeDouble:
		if math.IsNaN(v.Double()) || math.IsInf(v.Double(), 0) {
			return v.AsString()
		}
	}
	return v.AsRaw()
}
