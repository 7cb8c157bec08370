package bind

import (
	"reflect"

	"nekoq/warehouse/config/format"
)

// Filter sees each single value and each field of raw JSON before it is decoded, and returns the node to decode in
// its place. It must not change a node, because YAML aliases share them.
type Filter func(Value) (*format.Node, error)

// Value is a value of a file that is about to be decoded.
type Value struct {
	Node *format.Node
	Type reflect.Type // of its destination, without a pointer

	File string
	Line int
	Path string // such as target.http.headers.Authorization

	Holder
}

// Holder is the field of a struct that holds a value, either directly or in a map or a list.
type Holder struct {
	Tag    reflect.StructTag
	Struct *format.Node // the map with this field and its siblings
	Key    string       // of the value, if the field is a map
}

// Error returns the error for a problem with the value.
func (v Value) Error(problem string) error { return ErrorAt(v.File, v.Line, v.Path, problem) }

// IsReference reports whether n is written as a reference to a secret: {env: NAME} or {file: PATH}.
// Only a Filter can resolve one.
func IsReference(n *format.Node) bool { return Lookup(n, "env") != nil || Lookup(n, "file") != nil }

func (d *decoder) filter(t reflect.Type, n *format.Node, loc location) (*format.Node, error) {
	if d.Filter == nil {
		return n, nil
	}
	return d.Filter(Value{Node: n, Type: t, File: d.file, Line: loc.line, Path: loc.path, Holder: loc.holder})
}
