package operation

import (
	"reflect"

	"nekoq/services/internal/shape"
	"nekoq/services/record"
)

// The gate checks every request against the limits in its struct tags (see DESIGN.md). The functions here
// are for hand-written decoders, which must check a count before they allocate.

// ListLimit returns the tag maxCount of a list or map in T, for record.Reader.Within.
func ListLimit[T any](field string) record.ListLimit {
	f := shape.OfField(reflect.TypeFor[T](), field)
	return f.CheckCount
}

// DepthLimit returns a function that rejects a depth beyond the tag maxDepth of a field of T.
func DepthLimit[T any](field string) func(depth int) error {
	f := shape.OfField(reflect.TypeFor[T](), field)
	return f.CheckDepth
}

// JSONLimit returns a function that measures the JSON of a field of T without decoding it.
func JSONLimit[T any](field string) func(text []byte) error {
	f := shape.OfField(reflect.TypeFor[T](), field)
	return f.Scan
}
