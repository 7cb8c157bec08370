package configs

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"nekoq/services/operation"
)

// field describes one key: its location in Config and its documentation.
type field struct {
	key      string // such as "http.listen"
	doc      string
	secret   bool
	nonEmpty bool  // a secret that must not be empty once it is set
	live     bool  // can change without a restart
	index    []int // for reflect.Value.FieldByIndex
	typ      reflect.Type
}

// section is one TOML table. The name is empty for the top-level keys.
type section struct {
	name, doc string
	fields    []field
}

var (
	schema                 = buildSchema()
	allFields, fieldsByKey = indexFields(schema)
	durationType           = reflect.TypeFor[time.Duration]()
	textType               = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// buildSchema derives the sections and keys from the struct tags of Config. A nested struct becomes a
// section unless it is an encoding.TextUnmarshaler. The option ",squash" puts a struct's fields into the
// enclosing section.
func buildSchema() []section {
	sections := []section{{}}

	var walk func(sectionIndex int, t reflect.Type, prefix string, index []int)
	walk = func(sectionIndex int, t reflect.Type, prefix string, index []int) {
		for i := range t.NumField() {
			f := t.Field(i)
			name, opts, _ := strings.Cut(f.Tag.Get("koanf"), ",")
			if !f.IsExported() || name == "-" || (name == "" && opts != "squash") {
				continue
			}

			path := append(append([]int{}, index...), i)
			key := prefix + name
			switch {
			case opts == "squash":
				walk(sectionIndex, f.Type, prefix, path)
			case f.Type.Kind() == reflect.Struct && !reflect.PointerTo(f.Type).Implements(textType):
				sections = append(sections, section{name: key, doc: f.Tag.Get("doc")})
				walk(len(sections)-1, f.Type, key+".", path)
			default:
				sections[sectionIndex].fields = append(sections[sectionIndex].fields, field{
					key: key, doc: asSentence(f.Tag.Get("doc")), secret: f.Tag.Get("secret") != "",
					nonEmpty: f.Tag.Get("secret") == "needed", live: f.Tag.Get("live") == "true", index: path, typ: f.Type,
				})
			}
		}
	}

	walk(0, reflect.TypeFor[Config](), "", nil)
	return sections
}

// indexFields returns the fields of all sections, in order and by key.
func indexFields(sections []section) (all []*field, byKey map[string]*field) {
	byKey = make(map[string]*field)
	for _, s := range sections {
		for i := range s.fields {
			f := &s.fields[i]
			if byKey[f.key] != nil {
				panic("configs: two fields have the key " + f.key)
			}
			all, byKey[f.key] = append(all, f), f
		}
	}
	return all, byKey
}

// asSentence capitalizes a doc tag and ends it with a period.
func asSentence(doc string) string {
	doc = strings.TrimSpace(doc)
	if doc == "" {
		return doc
	}
	if !strings.HasSuffix(doc, ".") {
		doc += "."
	}
	return strings.ToUpper(doc[:1]) + doc[1:]
}

func isSection(key string) bool {
	return key != "" && slices.ContainsFunc(schema, func(s section) bool { return s.name == key })
}

// Keys returns all keys, in the order in which [Loaded.Print] writes them.
func Keys() []string {
	var out []string
	for _, f := range allFields {
		out = append(out, f.key)
	}
	return out
}

// envName returns the environment variable that sets the key.
func (f *field) envName() string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(f.key, ".", "__"))
}

// describeType describes the valid values of a field for an error message.
func describeType(t reflect.Type) string {
	switch {
	case t == durationType:
		return "a duration such as 30s, 1m30s or 7d"
	case reflect.PointerTo(t).Implements(textType):
		return "a string"
	}

	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return "a whole number"
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "a whole number, 0 or more"
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice:
		return "a list of " + strings.TrimPrefix(describeType(t.Elem()), "a ") + `s, such as ["x", "y"]`
	}
	panic("configs: no value of type " + t.String() + " can be set")
}

// parse converts the text of an environment variable or of --set to the type that the TOML parser would
// return. Text that does not parse is returned unchanged, for assign to reject.
func (f *field) parse(text string) any {
	switch {
	case f.typ == durationType, f.typ.Kind() == reflect.String, reflect.PointerTo(f.typ).Implements(textType):
		if strings.HasPrefix(text, `"`) {
			if v, ok := parseTOML(text).(string); ok {
				return v
			}
		}
		return text
	case f.typ.Kind() == reflect.Slice:
		if strings.HasPrefix(strings.TrimSpace(text), "[") {
			if v, ok := parseTOML(text).([]any); ok {
				return v
			}
			return text
		}
		out := []any{}
		elem := field{typ: f.typ.Elem()}
		for part := range strings.SplitSeq(text, ",") {
			if part = strings.TrimSpace(part); part != "" {
				out = append(out, elem.parse(part))
			}
		}
		return out
	}

	switch f.typ.Kind() {
	case reflect.Bool:
		if v, err := strconv.ParseBool(text); err == nil {
			return v
		}
	case reflect.Float32, reflect.Float64:
		if v, err := strconv.ParseFloat(text, 64); err == nil {
			return v
		}
	default:
		if v, err := strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, 64); err == nil {
			return v
		}
	}
	return text
}

func parseTOML(value string) any {
	var doc map[string]any
	if toml.Unmarshal([]byte("v = "+value), &doc) != nil {
		return nil
	}
	return doc["v"]
}

// assign stores a parsed value in dst, and reports whether it is valid for dst's type.
func assign(dst reflect.Value, raw any) bool {
	t := dst.Type()
	if reflect.PointerTo(t).Implements(textType) {
		text, ok := raw.(string)
		return ok && dst.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text)) == nil
	}

	if t == durationType {
		text, ok := raw.(string)
		d, err := operation.ParseDuration(text)
		dst.SetInt(int64(d))
		hasUnit := strings.TrimRight(text, "0123456789.") == text // 500 could be meant as milliseconds
		return ok && err == nil && (hasUnit || d == 0)
	}

	switch v := raw.(type) {
	case string:
		if t.Kind() == reflect.String {
			dst.SetString(v)
			return true
		}
	case bool:
		if t.Kind() == reflect.Bool {
			dst.SetBool(v)
			return true
		}
	case int64:
		return assignInt(dst, v)
	case float64:
		if dst.CanFloat() {
			dst.SetFloat(v)
			return true
		}
	case []any:
		if t.Kind() != reflect.Slice {
			return false
		}
		out := reflect.MakeSlice(t, len(v), len(v))
		for i, e := range v {
			if !assign(out.Index(i), e) {
				return false
			}
		}
		dst.Set(out)
		return true
	}
	return false
}

func assignInt(dst reflect.Value, v int64) bool {
	switch {
	case dst.CanInt() && !dst.OverflowInt(v):
		dst.SetInt(v)
	case dst.CanUint() && v >= 0 && !dst.OverflowUint(uint64(v)):
		dst.SetUint(uint64(v))
	case dst.CanFloat():
		dst.SetFloat(float64(v))
	default:
		return false
	}
	return true
}

// tomlLiteral formats v as a TOML value.
func tomlLiteral(v reflect.Value) string {
	if m, ok := v.Interface().(encoding.TextMarshaler); ok {
		if text, err := m.MarshalText(); err == nil {
			return quote(string(text))
		}
	}

	switch {
	case v.Type() == durationType:
		return quote(Duration(time.Duration(v.Int())))
	case v.Kind() == reflect.String:
		return quote(v.String())
	case v.Kind() == reflect.Slice:
		parts := make([]string, v.Len())
		for i := range parts {
			parts[i] = tomlLiteral(v.Index(i))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case v.CanFloat():
		s := strconv.FormatFloat(v.Float(), 'g', -1, 64)
		if !strings.ContainsAny(s, ".eIN") {
			s += ".0"
		}
		return s
	}
	return fmt.Sprint(v.Interface())
}

// Duration formats d without trailing zero units: 10m instead of 10m0s.
func Duration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// quote formats s as a TOML basic string.
func quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		case r < 0x20 || r == 0x7f:
			fmt.Fprintf(&b, `\u%04X`, r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}
