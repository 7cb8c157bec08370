package escape

import (
	"encoding/json"
	"strings"

	"nekoq/internal/lazyregexp"
)

var (
	objectStart = lazyregexp.New(`^[\s\[]*\{\s*(?:"|1\s*:)`) // IsJSON replaces inserted values with 1
	jsonStart   = lazyregexp.New(`^\s*[\[{"]`)
)

// jsonWriter builds a JSON text and tracks whether it is inside a string.
type jsonWriter struct {
	out                      strings.Builder
	inString, afterBackslash bool
}

func (w *jsonWriter) write(s string) {
	for i := range len(s) {
		switch {
		case w.afterBackslash:
			w.afterBackslash = false
		case s[i] == '\\':
			w.afterBackslash = w.inString
		case s[i] == '"':
			w.inString = !w.inString
		}
	}
	w.out.WriteString(s)
}

// IsJSON reports whether the template's literal text has the structure of JSON, regardless of the
// inserted values. declared means that the content type is JSON; a template that consists of a single
// value counts as JSON only then.
func (t *Text) IsJSON(declared bool) bool {
	var w jsonWriter
	t.walk(w.write, func(string, Value) {
		if !w.inString {
			w.write("1")
		}
	})

	outline := w.out.String()
	return objectStart().MatchString(outline) || ((declared || jsonStart().MatchString(outline)) && json.Valid([]byte(outline)))
}

// JSON returns the text with the values inside strings escaped. Outside strings, a value that is valid
// JSON is kept, and any other is quoted.
func (t *Text) JSON() string {
	if t.Legacy {
		if text := t.escapeJSON(true); json.Valid([]byte(text)) {
			return text
		}
	}
	return t.escapeJSON(false)
}

// escapeJSON implements JSON. keepFragments is for legacy templates, which were saved by a release that
// did not escape values. It keeps all values outside strings, and stored values inside strings if they are
// already validly escaped.
func (t *Text) escapeJSON(keepFragments bool) string {
	var w jsonWriter
	t.walk(w.write, func(s string, v Value) {
		encoded := v.Kind == JSONEncoded
		switch {
		case !w.inString && (encoded || keepFragments || json.Valid([]byte(s))):
		case !w.inString:
			s = quote(s)
		case (encoded || (keepFragments && v.FromDefinition)) && json.Valid([]byte(`"`+s+`"`)):
		default:
			s = quote(s)
			s = s[1 : len(s)-1]
		}
		w.write(s)
	})
	return w.out.String()
}

func quote(s string) string {
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s) // every string can be encoded
	return strings.TrimSuffix(out.String(), "\n")
}
