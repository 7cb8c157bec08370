package operation

import (
	"reflect"
	"sync"

	"nekoq/services/internal/shape"
	"nekoq/services/record"
)

// The gate checks every request against the limits in its struct tags (see DESIGN.md). The functions here
// are for hand-written decoders, which must check a count before they allocate.

// ListLimit returns the tag maxCount of a list or map in T, for record.Reader.Within.
func ListLimit[T any](field string) record.ListLimit {
	f := lazyField(reflect.TypeFor[T](), field)
	return func(count, total int) error { return f().CheckCount(count, total) }
}

// DepthLimit returns a function that rejects a depth beyond the tag maxDepth of a field of T.
func DepthLimit[T any](field string) func(depth int) error {
	f := lazyField(reflect.TypeFor[T](), field)
	return func(depth int) error { return f().CheckDepth(depth) }
}

// JSONLimit returns a function that measures the JSON of a field of T without decoding it.
func JSONLimit[T any](field string) func(text []byte) error {
	f := lazyField(reflect.TypeFor[T](), field)
	return func(text []byte) error { return f().Scan(text) }
}

// lazyField reads the tags of a field on first use. The limits are package variables, and would otherwise delay the
// start of every command.
func lazyField(t reflect.Type, name string) func() *shape.Field {
	return sync.OnceValue(func() *shape.Field { return new(shape.OfField(t, name)) })
}
