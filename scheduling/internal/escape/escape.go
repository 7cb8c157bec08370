// Package escape escapes the values that a template inserted into a URL, a form or a JSON text, so that a
// value cannot change the surrounding structure.
//
// It works on the rendered text, so the context of each value is known regardless of the template's
// branches and loops. Only package scheduling imports it.
package escape

// Kind describes how a value has already been formatted or encoded.
type Kind uint8

// The kinds of values.
const (
	Plain       Kind = iota
	Time             // a formatted time, whose slashes are kept as path separators
	URLEncoded       // a result of urlquery
	JSONEncoded      // a result of json or js
)

// Value is a part of a text that a template action inserted.
type Value struct {
	From, To       int // byte offsets
	Kind           Kind
	FromDefinition bool // comes from the job's definition, not from a run's parameters
}

// Text is a rendered template whose values are not escaped yet.
type Text struct {
	Rendered string
	Values   []Value // in order

	// Legacy marks a template saved by a release that did not escape values. Its values stay unescaped
	// where the author may have relied on that.
	Legacy bool
}

// walk calls literal for each piece of the template's literal text and value for each inserted value, in order.
func (t *Text) walk(literal func(string), value func(string, Value)) {
	at := 0
	for _, v := range t.Values {
		literal(t.Rendered[at:v.From])
		value(t.Rendered[v.From:v.To], v)
		at = v.To
	}
	literal(t.Rendered[at:])
}
