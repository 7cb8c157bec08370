// Package shapes re-exports the internal package that describes the declared limits of requests, for
// tests outside services/. Test code only.
package shapes

import "nekoq/services/internal/shape"

// These types describe the fields of a request and their limits.
type (
	Shape = shape.Shape
	Field = shape.Field
	Kind  = shape.Kind
)

// The kinds of values.
const (
	Scalar = shape.Scalar
	Text   = shape.Text
	Word   = shape.Word
	Raw    = shape.Raw
	Base64 = shape.Base64
	List   = shape.List
	Map    = shape.Map
	Pairs  = shape.Pairs
	Struct = shape.Struct
)

// Of returns the shape of a request type.
var Of = shape.Of
