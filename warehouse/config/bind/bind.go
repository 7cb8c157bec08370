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
	"nekoq/services/operation"
	"nekoq/warehouse/config/format"
)

// ScalarFunc decodes text into the pointer dst, for a field that is not a string, int or bool. It returns
// "" on success, and otherwise a description of the valid values.
type ScalarFunc func(dst any, text, path string) (want string)

// PositiveDuration is the ScalarFunc for an operation.Duration. It rejects 0, which a request would take for the default.
func PositiveDuration(dst any, text, _ string) (want string) {
	d := dst.(*operation.Duration)
	if d.UnmarshalText([]byte(text)) != nil || *d <= 0 {
		return "a duration above 0, such as 500ms, 10s or 5m"
	}
	return ""
}

// Options adapt decoding to one kind of file.
type Options struct {
	Scalar ScalarFunc
	// Expand, if set, returns the full form of a shorthand for a value of type t, or else n.
	Expand func(t reflect.Type, n *format.Node) *format.Node
	// Filter may be nil.
	Filter Filter
}

// Decode decodes n into the struct that dst points to, and returns the line numbers of its fields. file
// is the name used in errors.
func (o Options) Decode(file string, n *format.Node, dst any) (Lines, error) {
	d := decoder{Options: o, file: file, lines: Lines{first: n.Line}}
	err := d.decodeValue(reflect.ValueOf(dst).Elem(), n, location{line: n.Line})
	return d.lines, err
}

// Lines holds the line numbers of decoded fields, for errors that are found later.
type Lines struct {
	first  int
	fields []fieldLine
}

type fieldLine struct {
	path string
	line int
}

// Of returns the line of a field, given its path, such as schedule.cron, or a suffix of the path. For an
// unknown field it returns the first line of the struct.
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
	line := l.first
	longest := 0
	for _, f := range l.fields {
		rest, ok := strings.CutPrefix(path, f.path)
		encloses := ok && (rest == "" || rest[0] == '.' || rest[0] == '[')
		if encloses && len(f.path) > longest {
			line = f.line
			longest = len(f.path)
		}
	}
	return line
}

// Lookup returns the named field of n, ignoring case, or nil. n may be nil.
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

// location identifies the field that is being decoded.
type location struct {
	path string
	line int
	tag  reflect.StructTag

	holder Holder
}

func (l location) child(name string, line int) location { return l.extend("."+name, line) }

// extend appends step to the path. It truncates long paths, because every nested value holds a copy.
func (l location) extend(step string, line int) location {
	const maxPathBytes = 512
	if len(l.path) >= maxPathBytes {
		return location{path: l.path, line: line}
	}
	if len(step) > maxPathBytes {
		step = strings.ToValidUTF8(step[:maxPathBytes], "") + "..."
	}
	return location{path: strings.TrimPrefix(l.path+step, "."), line: line}
}

func (d *decoder) fail(loc location, problem string, args ...any) error {
	return ErrorAt(d.file, loc.line, loc.path, fmt.Sprintf(problem, args...))
}

// Describe returns a short description of a node for error messages.
func Describe(n *format.Node) string {
	const maxRunes = 60
	switch n.Kind {
	case format.Map:
		return "a map"
	case format.List:
		return "a list"
	}
	return fmt.Sprintf("%.*q", maxRunes, n.Text)
}

func (d *decoder) decodeValue(dst reflect.Value, n *format.Node, loc location) error {
	if raw, ok := dst.Addr().Interface().(*json.RawMessage); ok {
		filtered, err := d.filter(dst.Type(), n, loc)
		if err != nil {
			return err
		}
		return d.decodeRawJSON(raw, filtered, loc)
	}
	if n.Kind == format.Null {
		return nil
	}
	if dst.Kind() == reflect.Pointer {
		dst.Set(reflect.New(dst.Type().Elem()))
		dst = dst.Elem()
	}
	if d.Expand != nil {
		n = d.Expand(dst.Type(), n)
	}

	isStruct := dst.Kind() == reflect.Struct && dst.Type() != reflect.TypeFor[time.Time]()
	switch {
	case isStruct && n.Kind == format.Map:
		return d.decodeStruct(dst, n, loc)
	case dst.Kind() == reflect.Map && n.Kind == format.Map:
		return d.decodeMap(dst, n, loc)
	case isStruct || dst.Kind() == reflect.Map:
		return d.fail(loc, "want a map, not %s", Describe(n))
	case dst.Kind() == reflect.Slice && n.Kind == format.List:
		return d.decodeList(dst, n, loc)
	case dst.Kind() == reflect.Slice:
		return d.fail(loc, "want a list, not %s", Describe(n))
	}
	return d.decodeSingle(dst, n, loc)
}

// decodeSingle decodes a value that is neither a struct, a map nor a list.
func (d *decoder) decodeSingle(dst reflect.Value, n *format.Node, loc location) error {
	n, err := d.filter(dst.Type(), n, loc)
	if err != nil {
		return err
	}

	isSecret := loc.holder.Tag.Get("secret") != ""
	switch {
	case isSecret && IsReference(n):
		return d.fail(loc, "{env: NAME} and {file: PATH} work only in a file that an apply command reads; write the value")
	case isSecret && n.Kind != format.Scalar:
		return d.fail(loc, "want a single value, {env: NAME} or {file: PATH}, not %s; quote strings that begin with { or [", Describe(n))
	case n.Kind != format.Scalar:
		return d.fail(loc, "want a single value, not %s; quote strings that begin with { or [", Describe(n))
	}

	if want := d.decodeScalar(dst, n.Text, loc); want != "" {
		return d.fail(loc, "%s is not valid: want %s", Describe(n), want)
	}
	return nil
}

func (d *decoder) decodeStruct(dst reflect.Value, n *format.Node, loc location) error {
	lines := map[string]int{}
	for _, f := range n.Fields {
		field, known := findField(dst.Type(), f.Name)
		if !known {
			return d.unknownField(loc.child(f.Name, f.Line), f.Name, fieldNames(dst.Type()))
		}
		child := loc.child(jsonName(field), f.Line)
		if first, duplicate := lines[field.Name]; duplicate {
			return d.fail(child, "already set in line %d", first)
		}
		lines[field.Name] = f.Line
		child.tag = field.Tag
		child.holder = Holder{Tag: field.Tag, Struct: n}

		d.lines.fields = append(d.lines.fields, fieldLine{child.path, f.Line})
		if err := d.decodeValue(dst.FieldByIndex(field.Index), f.Value, child); err != nil {
			return err
		}
	}

	declareReferences(dst, n)
	return nil
}

func (d *decoder) unknownField(loc location, name string, known []string) error {
	hint := ""
	if near := errs.Nearest(strings.ToLower(name), known); near != "" {
		hint = fmt.Sprintf("; did you mean %q?", near)
	}
	return d.fail(loc, "unknown field %.200q; want one of %s%s", name, strings.Join(known, ", "), hint)
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// findField returns the field with this JSON name. It ignores case, as encoding/json does.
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

func (d *decoder) decodeMap(dst reflect.Value, n *format.Node, loc location) error {
	dst.Set(reflect.MakeMap(dst.Type()))
	for _, f := range n.Fields {
		child := loc.child(f.Name, f.Line)
		child.holder = loc.holder
		child.holder.Key = f.Name

		value := reflect.New(dst.Type().Elem()).Elem()
		if err := d.decodeElement(value, f.Value, child); err != nil {
			return err
		}
		dst.SetMapIndex(reflect.ValueOf(f.Name), value)
	}
	return nil
}

func (d *decoder) decodeList(dst reflect.Value, n *format.Node, loc location) error {
	dst.Set(reflect.MakeSlice(dst.Type(), len(n.Items), len(n.Items)))
	for i, item := range n.Items {
		child := location{path: fmt.Sprintf("%s[%d]", loc.path, i), line: item.Line, holder: loc.holder}
		if err := d.decodeElement(dst.Index(i), item, child); err != nil {
			return err
		}
	}
	return nil
}

// decodeElement decodes a value of a map or list. It rejects an explicit null, which cannot mean "absent" there.
func (d *decoder) decodeElement(dst reflect.Value, n *format.Node, loc location) error {
	if n.Kind == format.Null && n.Text != "" {
		return d.fail(loc, `%s means no value; write "" for an empty string, or %[1]q for the literal text`, n.Text)
	}
	d.lines.fields = append(d.lines.fields, fieldLine{loc.path, loc.line})
	return d.decodeValue(dst, n, loc)
}

// decodeScalar decodes text into dst. On failure it returns a description of the valid values.
func (d *decoder) decodeScalar(dst reflect.Value, text string, loc location) (want string) {
	switch p := dst.Addr().Interface().(type) {
	case *string:
		*p = text
	case *int:
		*p, want = parseInt(text, loc.tag)
	case *bool:
		if *p = strings.EqualFold(text, "true"); !*p && !strings.EqualFold(text, "false") {
			want = "true or false"
		}
	default:
		want = d.Scalar(p, text, loc.path)
	}
	return want
}

// parseInt parses an integer, reading 010 as ten as YAML 1.2 does. It checks the tag's minimum here,
// because in a request 0 would select the default.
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
