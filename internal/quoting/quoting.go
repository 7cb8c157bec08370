// Package quoting finds out how the text at an offset of a JSON, YAML or TOML content is quoted.
//
// It cannot use the parsers, because a content with references need not be valid until they are resolved. Stored
// releases are scanned on every read, so a change of what counts as a double-quoted string changes what clients get.
package quoting

import (
	"bytes"
	"encoding/json"
	"math"
)

// The formats in which quotes have a meaning. They are also content types of configuration items.
const (
	JSON = "json"
	TOML = "toml"
	YAML = "yaml"
)

// Escape returns text as it is written between the quotes of a JSON string. YAML and TOML read the same
// escapes between double quotes.
func Escape(text []byte) []byte {
	var quoted bytes.Buffer
	encoder := json.NewEncoder(&quoted)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(string(text)) // a string can always be encoded
	return quoted.Bytes()[len(`"`) : quoted.Len()-len("\"\n")]
}

// Style is how a scalar is written.
type Style int

// The styles.
const (
	Other        Style = iota // a comment, a string without escapes, or no string
	DoubleQuoted              // it reads the escapes of JSON
	PlainYAML                 // a YAML scalar without quotes
)

// Scalar is a string or another simple value.
type Scalar struct {
	Style         Style
	Start, End    int  // its range in the content, with any quotes
	InFlowMapping bool // a comma ends it, as in {a: 1, b: 2}
}

// Scanner reads a content once, from its start.
type Scanner struct {
	next    func() (Scalar, bool) // skips the scalars of the style Other
	current Scalar
}

// NewScanner returns the scanner of a content. In any other format, quotes have no meaning.
func NewScanner(format string, b []byte) *Scanner {
	switch format {
	case JSON:
		return &Scanner{next: (&cursor{b: b}).nextInJSON}
	case TOML:
		return &Scanner{next: (&cursor{b: b}).nextInTOML}
	case YAML:
		return &Scanner{next: newYAMLCursor(b).next}
	}
	return &Scanner{current: afterLast}
}

var afterLast = Scalar{Start: math.MaxInt, End: math.MaxInt}

// At returns the scalar around an offset, which must not be below that of an earlier call.
func (s *Scanner) At(offset int) Scalar {
	for s.current.End <= offset {
		scalar, found := s.next()
		if !found {
			scalar = afterLast
		}
		s.current = scalar
	}

	if offset < s.current.Start {
		return Scalar{}
	}
	return s.current
}

// cursor is a position in a content.
type cursor struct {
	b   []byte
	pos int
}

func (c *cursor) isAtEnd() bool { return c.pos >= len(c.b) }

func (c *cursor) isAt(text string) bool { return bytes.HasPrefix(c.b[c.pos:], []byte(text)) }

// skipTo moves to the next occurrence of text, or to the end.
func (c *cursor) skipTo(text string) {
	offset := bytes.Index(c.b[c.pos:], []byte(text))
	if offset < 0 {
		offset = len(c.b) - c.pos
	}
	c.pos += offset
}

func (c *cursor) advance(n int) { c.pos = min(c.pos+n, len(c.b)) }

// skipLiteral moves past the string without escapes that begins here with quote.
func (c *cursor) skipLiteral(quote string) {
	c.advance(len(quote))
	c.skipTo(quote)
	c.advance(len(quote))
}

// readQuoted moves past the string with escapes that begins here with quote.
func (c *cursor) readQuoted(quote string) Scalar {
	start := c.pos
	c.advance(len(quote))
	for !c.isAtEnd() && !c.isAt(quote) {
		if c.b[c.pos] == '\\' {
			c.advance(1)
		}
		c.advance(1)
	}
	c.advance(len(quote))
	return Scalar{Style: DoubleQuoted, Start: start, End: c.pos}
}

func (c *cursor) nextInJSON() (Scalar, bool) {
	c.skipTo(`"`)
	if c.isAtEnd() {
		return Scalar{}, false
	}
	return c.readQuoted(`"`), true
}

func (c *cursor) nextInTOML() (Scalar, bool) {
	for !c.isAtEnd() {
		switch {
		case c.isAt("#"):
			c.skipTo("\n")
		case c.isAt("'''"):
			c.skipLiteral("'''")
			c.skipAll("'")
		case c.isAt("'"):
			c.skipLiteral("'")
		case c.isAt(`"""`):
			scalar := c.readQuoted(`"""`)
			c.skipAll(`"`)
			return scalar, true
		case c.isAt(`"`):
			return c.readQuoted(`"`), true
		default:
			c.advance(1)
		}
	}
	return Scalar{}, false
}

// skipAll moves past the rest of a closing quote. A multi-line string of TOML may end in quotes of its own.
func (c *cursor) skipAll(quote string) {
	for c.isAt(quote) {
		c.advance(len(quote))
	}
}
