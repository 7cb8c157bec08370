package rawjson

import (
	"encoding/json"
	"iter"
)

// Kind is the type of a value.
type Kind byte

// The kinds of values.
const (
	Missing Kind = iota
	Null
	Bool
	Number
	String
	Array
	Object
)

// Value is a part of a parsed text. The zero value is Missing.
type Value struct {
	text  []byte
	nodes []node
}

// Kind returns the type of the value.
func (v Value) Kind() Kind {
	if v.nodes == nil {
		return Missing
	}
	return v.nodes[0].kind
}

// Raw returns the value as it was written.
func (v Value) Raw() []byte {
	if v.nodes == nil {
		return nil
	}
	return v.text[v.nodes[0].start:v.nodes[0].end]
}

// Size counts the value and all the names and values in it. It bounds the cost of a lookup.
func (v Value) Size() int { return len(v.nodes) }

// Text returns the contents of a String, which the caller must not change.
func (v Value) Text() []byte {
	n := v.nodes[0]
	if n.escaped {
		text, _ := Unquote(v.text[n.start+1 : n.end-1])
		return text
	}
	return v.text[n.start+1 : n.end-1]
}

func (v Value) child(i int) Value { return Value{v.text, v.nodes[i : i+int(v.nodes[i].size)]} }

// Member returns a member of an Object, or else Missing. If a name repeats, the last one counts.
func (v Value) Member(name string) (member Value) {
	if v.Kind() != Object {
		return Value{}
	}
	for i := 1; i < len(v.nodes); i += 1 + int(v.nodes[i+1].size) {
		n := &v.nodes[i]
		if (n.escaped || int(n.end-n.start) == len(name)+2) && string(v.child(i).Text()) == name {
			member = v.child(i + 1)
		}
	}
	return member
}

// Members yields the names and values of an Object in order, and nothing for other kinds.
func (v Value) Members() iter.Seq2[Value, Value] {
	return func(yield func(name, member Value) bool) {
		if v.Kind() != Object {
			return
		}
		for i := 1; i < len(v.nodes) && yield(v.child(i), v.child(i+1)); i += 1 + int(v.nodes[i+1].size) {
		}
	}
}

// Elements yields the elements of an Array, and nothing for other kinds.
func (v Value) Elements() iter.Seq[Value] {
	if v.Kind() != Array {
		v = Value{}
	}
	return v.Children()
}

// Children yields the elements of an Array or the values of an Object.
func (v Value) Children() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		name := 0 // nodes before each child
		if v.Kind() == Object {
			name = 1
		}
		for i := 1 + name; i < len(v.nodes) && yield(v.child(i)); i += name + int(v.nodes[i].size) {
		}
	}
}

// Decode returns the value as package json does with UseNumber.
func (v Value) Decode() any {
	switch v.Kind() {
	case Bool:
		return v.Raw()[0] == 't'
	case Number:
		return json.Number(v.Raw())
	case String:
		return string(v.Text())
	case Array:
		array := []any{}
		for element := range v.Elements() {
			array = append(array, element.Decode())
		}
		return array
	case Object:
		object := map[string]any{}
		for name, member := range v.Members() {
			object[string(name.Text())] = member.Decode()
		}
		return object
	}
	return nil
}

// AppendCompact appends the value without white space between its tokens.
func (v Value) AppendCompact(out []byte) []byte {
	done := v.nodes[0].start
	punctuation := func(end int32) {
		for _, c := range v.text[done:end] {
			if c > ' ' {
				out = append(out, c)
			}
		}
	}

	for _, n := range v.nodes {
		if n.kind == String {
			punctuation(n.start)
			out, done = append(out, v.text[n.start:n.end]...), n.end
		}
	}
	punctuation(v.nodes[0].end)
	return out
}
