// Package bind decodes a parsed file into a struct by its json tags. It rejects unknown fields, and
// its errors name the file, the line and the field. The type of a field decides what the text of a
// scalar means, so a string keeps 1.10 or "no" as written.
//
// The package holds no state. The readers of job, app and pipeline files import it.
package bind

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/warehouse/config/format"
)

// ScalarFunc decodes the field at path if it is not a string, int or bool. It sets the value that
// to points at, or returns what the text should have been.
type ScalarFunc func(to any, text, path string) (want string)

// Decode fills in the struct that to points at, and returns the lines of its fields.
func Decode(file string, n *format.Node, to any, other ScalarFunc) (Lines, error) {
	return Options{Scalar: other}.Decode(file, n, to)
}

// Options adapt decoding to one kind of file.
type Options struct {
	Scalar ScalarFunc
	// Expand, if set, returns the full form of a shorthand for a value of type t, or else n.
	Expand func(t reflect.Type, n *format.Node) *format.Node
}

// Decode is the function Decode with these options.
func (o Options) Decode(file string, n *format.Node, to any) (Lines, error) {
	d := decoder{Options: o, file: file, lines: Lines{first: n.Line}}
	err := d.value(reflect.ValueOf(to).Elem(), n, place{line: n.Line})
	return d.lines, err
}

// Lines holds the lines of decoded fields.
type Lines struct {
	first  int
	fields []fieldLine
}

type fieldLine struct {
	path string
	line int
}

// Of returns the line of a field, which errors name by its path, such as schedule.cron, or by the
// end of it. The default is the first line of the struct.
func (l Lines) Of(field string) int {
	line := l.first
	for _, f := range slices.Backward(l.fields) {
		if f.path == field {
			return f.line
		}
		if strings.HasSuffix(f.path, "."+field) {
			line = f.line
		}
	}
	return line
}

// Within returns the line of the field with exactly this path, or of the innermost one around it.
func (l Lines) Within(path string) int {
	line, longest := l.first, 0
	for _, f := range l.fields {
		rest, ok := strings.CutPrefix(path, f.path)
		if ok && len(f.path) > longest && (rest == "" || rest[0] == '.' || rest[0] == '[') {
			line, longest = f.line, len(f.path)
		}
	}
	return line
}

// Lookup returns a field of n in any letter case, or nil. n may be nil.
func Lookup(n *format.Node, name string) *format.Node {
	if n == nil {
		return nil
	}
	for _, f := range n.Fields {
		if strings.EqualFold(f.Name, name) {
			return f.Value
		}
	}
	return nil
}

// ErrorAt returns the error for a problem with a field.
func ErrorAt(file string, line int, field, problem string) error {
	return errs.New(errs.InvalidArgument, "%s: line %d: %s: %s", file, line, field, problem).
		With(errs.Detail{Field: field, Help: fmt.Sprintf("see %s, line %d", file, line)})
}

type decoder struct {
	Options
	file  string
	lines Lines
}

// place is the field that is being decoded.
type place struct {
	path string
	line int
	tag  reflect.StructTag
}

func (p place) child(name string, line int) place { return p.below("."+name, line) }

// below extends the path. It cuts a long one, since every value below it has a copy.
func (p place) below(step string, line int) place {
	const maxPathBytes = 512
	if len(p.path) >= maxPathBytes {
		return place{path: p.path, line: line}
	}
	if len(step) > maxPathBytes {
		step = strings.ToValidUTF8(step[:maxPathBytes], "") + "..."
	}
	return place{path: strings.TrimPrefix(p.path+step, "."), line: line}
}

func (d *decoder) fail(at place, problem string, args ...any) error {
	return ErrorAt(d.file, at.line, at.path, fmt.Sprintf(problem, args...))
}

// Describe names a node in an error.
func Describe(n *format.Node) string {
	const maxShown = 60
	switch n.Kind {
	case format.Map:
		return "a map"
	case format.List:
		return "a list"
	}
	return fmt.Sprintf("%.*q", maxShown, n.Text)
}

func (d *decoder) value(to reflect.Value, n *format.Node, at place) error {
	if raw, ok := to.Addr().Interface().(*json.RawMessage); ok {
		return d.rawJSON(raw, n, at)
	}
	if n.Kind == format.Null {
		return nil
	}
	if to.Kind() == reflect.Pointer {
		to.Set(reflect.New(to.Type().Elem()))
		to = to.Elem()
	}
	if d.Expand != nil {
		n = d.Expand(to.Type(), n)
	}

	isStruct := to.Kind() == reflect.Struct && to.Type() != reflect.TypeFor[time.Time]()
	switch {
	case isStruct && n.Kind == format.Map:
		return d.fields(to, n, at)
	case to.Kind() == reflect.Map && n.Kind == format.Map:
		return d.entries(to, n, at)
	case isStruct || to.Kind() == reflect.Map:
		return d.fail(at, "want a map, not %s", Describe(n))
	case to.Kind() == reflect.Slice && n.Kind == format.List:
		return d.items(to, n, at)
	case to.Kind() == reflect.Slice:
		return d.fail(at, "want a list, not %s", Describe(n))
	case n.Kind != format.Scalar:
		return d.fail(at, "want a single value, not %s; quote strings that begin with { or [", Describe(n))
	}

	if want := d.scalar(to, n.Text, at); want != "" {
		return d.fail(at, "%s is not valid: want %s", Describe(n), want)
	}
	return nil
}

func (d *decoder) fields(to reflect.Value, n *format.Node, at place) error {
	lines := map[string]int{}
	for _, f := range n.Fields {
		field, known := findField(to.Type(), f.Name)
		if !known {
			return d.unknownField(at.child(f.Name, f.Line), f.Name, fieldNames(to.Type()))
		}
		child := at.child(jsonName(field), f.Line)
		if first, twice := lines[field.Name]; twice {
			return d.fail(child, "already set in line %d", first)
		}
		lines[field.Name], child.tag = f.Line, field.Tag

		d.lines.fields = append(d.lines.fields, fieldLine{child.path, f.Line})
		if err := d.value(to.FieldByIndex(field.Index), f.Value, child); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) unknownField(at place, name string, known []string) error {
	hint := ""
	if near := errs.Nearest(strings.ToLower(name), known); near != "" {
		hint = fmt.Sprintf("; did you mean %q?", near)
	}
	return d.fail(at, "unknown field %q; want one of %s%s", name, strings.Join(known, ", "), hint)
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// findField ignores letter case, as encoding/json does.
func findField(t reflect.Type, name string) (reflect.StructField, bool) {
	for _, f := range reflect.VisibleFields(t) {
		if !f.Anonymous && strings.EqualFold(jsonName(f), name) {
			return f, true
		}
	}
	return reflect.StructField{}, false
}

// HasField reports whether Decode accepts a field of this name in a T.
func HasField[T any](name string) bool {
	_, ok := findField(reflect.TypeFor[T](), name)
	return ok
}

func fieldNames(t reflect.Type) (names []string) {
	for _, f := range reflect.VisibleFields(t) {
		if !f.Anonymous {
			names = append(names, jsonName(f))
		}
	}
	return names
}

func (d *decoder) entries(to reflect.Value, n *format.Node, at place) error {
	to.Set(reflect.MakeMap(to.Type()))
	for _, f := range n.Fields {
		value := reflect.New(to.Type().Elem()).Elem()
		if err := d.element(value, f.Value, at.child(f.Name, f.Line)); err != nil {
			return err
		}
		to.SetMapIndex(reflect.ValueOf(f.Name), value)
	}
	return nil
}

func (d *decoder) items(to reflect.Value, n *format.Node, at place) error {
	to.Set(reflect.MakeSlice(to.Type(), len(n.Items), len(n.Items)))
	for i, item := range n.Items {
		if err := d.element(to.Index(i), item, place{path: fmt.Sprintf("%s[%d]", at.path, i), line: item.Line}); err != nil {
			return err
		}
	}
	return nil
}

// element decodes a value of a map or list, where null cannot mean that it is absent.
func (d *decoder) element(to reflect.Value, n *format.Node, at place) error {
	if n.Kind == format.Null && n.Text != "" {
		return d.fail(at, `%s means no value; write "" for an empty string, or %[1]q for the literal text`, n.Text)
	}
	d.lines.fields = append(d.lines.fields, fieldLine{at.path, at.line})
	return d.value(to, n, at)
}

// scalar sets to, or returns what the text should have been.
func (d *decoder) scalar(to reflect.Value, text string, at place) (want string) {
	switch p := to.Addr().Interface().(type) {
	case *string:
		*p = text
	case *int:
		*p, want = parseInt(text, at.tag)
	case *bool:
		if *p = strings.EqualFold(text, "true"); !*p && !strings.EqualFold(text, "false") {
			want = "true or false"
		}
	default:
		want = d.Scalar(p, text, at.path)
	}
	return want
}

// parseInt reads 010 as ten, as YAML 1.2 does. It checks the minimum, since a request would take 0 for the default.
func parseInt(text string, tag reflect.StructTag) (n int, want string) {
	f, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
	if err != nil {
		var prefixed int64 // such as 0x10
		prefixed, err = strconv.ParseInt(text, 0, 32)
		f = float64(prefixed)
	}

	minimum, _ := strconv.Atoi(tag.Get("minimum"))
	if err != nil || f != math.Trunc(f) || f < float64(minimum) || f > math.MaxInt32 {
		return 0, strings.TrimSuffix(fmt.Sprintf("a whole number from %d to %s", minimum, tag.Get("maximum")), " to ")
	}
	return int(f), ""
}
