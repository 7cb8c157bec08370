// Package shape compiles the limits that a request type declares in its struct tags, and checks requests
// against them: [Shape.Scan] checks JSON before it is decoded, and [Shape.Check] checks a decoded value.
// The tags are:
//
//	maxBytes       bytes of a string, or of each string in a list or map
//	maxCount       items of a list or map, and of each list or map nested in it
//	maxKeyBytes    bytes of each key of a map
//	maxTotalBytes  bytes of all strings in a list or map together
//	maxDepth       nesting depth of a recursive field
//	setting        the setting that may impose a lower limit; errors name it
//	stored         on a struct that identifies stored data: raises its limits to at least this
//	               number, so that data accepted by an earlier release can still be addressed
//
// Enums, durations, times and numbers in strings need no tag. A Shape is immutable. The shape of a
// response type serves to replace its null lists ([Shape.FillLists]).
package shape

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const (
	// MaxItems is the limit on the items of all lists and maps of one request together. Without it
	// the limits of nested lists would multiply.
	MaxItems = 400_000
	// maxWordBytes is the limit of a value with a syntax of its own, such as an enum or a duration.
	maxWordBytes = 64
)

// Kind says how a value is measured.
type Kind byte

const (
	Scalar Kind = iota // a number or a boolean
	Word               // a JSON string that decodes to another Go type, such as a duration
	Text               // a string
	Base64             // bytes, which are base64 in JSON
	Raw                // any JSON, kept as bytes for a later decoder
	List
	Pairs // a list of names with values, which is an object in JSON
	Map
	Struct
)

// Shape is a type with its limits.
type Shape struct {
	Kind     Kind
	Max      int // bytes or items; 0 if none is declared
	MaxTotal int
	Setting  string
	Numeric  bool // a Word that also accepts a JSON number, such as a duration

	Key    *Shape  // set for Map and Pairs
	Elem   *Shape  // set for List, Map and Pairs
	Fields []Field // set for Struct

	isFree        bool     // a Text or Base64 for which the schema has no rule
	checkedFields []Field  // the Fields that Check must visit
	missingLimits []string // see Unlimited
}

// Field is a struct field, possibly promoted from an embedded struct.
type Field struct {
	*Shape
	Name     string // in JSON and in errors
	Index    []int
	MaxDepth int

	nilIsAbsent bool // a pointer, or omitzero: absent differs from empty
}

// Field returns the field with the given JSON name, or nil.
func (s *Shape) Field(name string) *Field {
	for i := range s.Fields {
		if s.Fields[i].Name == name {
			return &s.Fields[i]
		}
	}
	return nil
}

// Unlimited describes the limit tags that the type lacks. It is valid only for a shape returned by Of.
func (s *Shape) Unlimited() []string { return s.missingLimits }

var compiled sync.Map // reflect.Type → *Shape

// Of returns the shape of a type. The result is cached.
func Of(t reflect.Type) *Shape {
	if s, ok := compiled.Load(t); ok {
		return s.(*Shape)
	}

	c := compiler{enclosing: map[reflect.Type]enclosingStruct{}}
	s := c.compile(t, fieldTags{location: t.String()})
	s.missingLimits = c.missingLimits
	compiled.Store(t, s)
	return s
}

// OfField returns the field of the struct t with the given Go name. It panics if there is none.
func OfField(t reflect.Type, name string) Field {
	f, ok := t.FieldByName(name)
	if !ok {
		panic("shape: " + t.String() + " has no field " + name)
	}
	c := compiler{enclosing: map[reflect.Type]enclosingStruct{}}
	return c.compileField(t, f, 0)
}

type compiler struct {
	enclosing     map[reflect.Type]enclosingStruct // structs being compiled, to detect recursion
	depthLimits   int                              // number of enclosing fields with maxDepth
	missingLimits []string
}

// enclosingStruct is a struct that is being compiled. If it recurs at the same depthLimits, no field of
// the cycle has maxDepth.
type enclosingStruct struct {
	shape       *Shape
	depthLimits int
}

// fieldTags holds the struct tags of one field. minLimit comes from an enclosing "stored" tag.
type fieldTags struct {
	reflect.StructTag
	location string // Type.Field, for diagnostics
	minLimit int
}

func (t fieldTags) limit(name string) int {
	text, ok := t.Lookup(name)
	if !ok {
		return 0
	}
	n, err := strconv.Atoi(text)
	if err != nil || n <= 0 {
		panic(fmt.Sprintf("shape: %s: the tag %s is %q, not a positive number", t.location, name, text))
	}
	return max(n, t.minLimit)
}

// textRules are the tags from which huma derives a rule for the content of a string.
var textRules = []string{"enum", "encoding", "format", "minLength", "maxLength", "pattern", "uniqueItems"}

func (t fieldTags) hasTextRule() bool {
	return slices.ContainsFunc(textRules, func(name string) bool { return t.Get(name) != "" })
}

// requiredLimit returns the value of a limit tag, and records the tag as missing if the field lacks it.
func (c *compiler) requiredLimit(t fieldTags, name string) int {
	n := t.limit(name)
	if n == 0 {
		c.missingLimits = append(c.missingLimits, t.location+" has no tag "+name)
	}
	return n
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func (c *compiler) compile(t reflect.Type, tag fieldTags) *Shape {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	kind, setting := t.Kind(), tag.Get("setting")
	isBytes := kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8
	sized := func(k Kind) *Shape {
		return &Shape{Kind: k, Max: c.requiredLimit(tag, "maxBytes"), Setting: setting, isFree: !tag.hasTextRule()}
	}
	counted := func(k Kind, key, elem *Shape) *Shape {
		return &Shape{
			Kind:     k,
			Max:      c.requiredLimit(tag, "maxCount"),
			MaxTotal: tag.limit("maxTotalBytes"),
			Setting:  setting,
			Key:      key,
			Elem:     elem,
		}
	}

	switch {
	case kind == reflect.String && tag.Get("enum") != "":
		return &Shape{Kind: Text, Max: maxWordBytes}
	case kind == reflect.String, isBytes && implements[encoding.TextUnmarshaler](t):
		return sized(Text)
	case implements[encoding.TextUnmarshaler](t), strings.Contains(tag.Get("json"), ",string"):
		return &Shape{Kind: Word, Max: maxWordBytes, Numeric: kind == reflect.Int64 && implements[json.Unmarshaler](t)}
	case implements[interface{ ValuesByName() }](t):
		pair := c.compile(t.Elem(), tag)
		return counted(Pairs, pair.Fields[0].Shape, pair.Fields[1].Shape)
	case kind == reflect.Slice && !isBytes && tag.Get("maxCount") != "": // a list, even if it decodes itself
		return counted(List, nil, c.compile(t.Elem(), tag))
	case kind == reflect.Interface, implements[json.Unmarshaler](t):
		return sized(Raw)
	case isBytes:
		return sized(Base64)
	case kind == reflect.Slice, kind == reflect.Array:
		return counted(List, nil, c.compile(t.Elem(), tag))
	case kind == reflect.Map:
		return counted(Map, &Shape{Kind: Text, Max: c.requiredLimit(tag, "maxKeyBytes"), Setting: setting}, c.compile(t.Elem(), tag))
	case kind == reflect.Struct:
		return c.compileStruct(t, tag)
	}
	return &Shape{Kind: Scalar}
}

func (c *compiler) compileStruct(t reflect.Type, tag fieldTags) *Shape {
	if outer, recursive := c.enclosing[t]; recursive {
		if outer.depthLimits == c.depthLimits {
			c.missingLimits = append(c.missingLimits, tag.location+" has no tag maxDepth")
		}
		return outer.shape
	}
	s := &Shape{Kind: Struct}
	c.enclosing[t] = enclosingStruct{s, c.depthLimits}
	defer delete(c.enclosing, t)

	for _, f := range reflect.VisibleFields(t) {
		name := f.Tag.Get("json")
		if !f.IsExported() || name == "-" || (f.Anonymous && name == "") {
			continue
		}

		outermost := fieldTags{StructTag: t.Field(f.Index[0]).Tag, location: t.String(), minLimit: tag.minLimit}
		field := c.compileField(t, f, max(tag.minLimit, outermost.limit("stored")))
		s.Fields = append(s.Fields, field)
		if field.Kind != Scalar && field.Kind != Word {
			s.checkedFields = append(s.checkedFields, field)
		}
	}
	return s
}

func (c *compiler) compileField(t reflect.Type, f reflect.StructField, minLimit int) Field {
	tag := fieldTags{StructTag: f.Tag, location: t.String() + "." + f.Name, minLimit: minLimit}
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	field := Field{Name: cmp.Or(name, strings.ToLower(f.Name)), Index: f.Index, MaxDepth: tag.limit("maxDepth")}

	field.nilIsAbsent = f.Type.Kind() == reflect.Pointer || strings.Contains(f.Tag.Get("json"), ",omitzero")

	if field.MaxDepth > 0 {
		c.depthLimits++
		defer func() { c.depthLimits-- }()
	}
	field.Shape = c.compile(f.Type, tag)
	return field
}
