package sqlvalue

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"strings"

	"nekoq/pipelines/internal/change"
)

const (
	// maxDimensions is PostgreSQL's limit for arrays.
	maxDimensions = 6
	// whiteSpace is what PostgreSQL skips around an element.
	whiteSpace = " \t\n\r\v\f"
)

var punctuationOf = [...]string{Array: "{},", Range: "{}[](),", Composite: "(),"}

// split yields the pieces of PostgreSQL's text of an array, a range or a composite value: each element,
// without its quoting, with its type, and bounds, punctuation and NULL with none.
func (t *Type) split(text []byte) iter.Seq2[*Type, []byte] {
	return func(yield func(*Type, []byte) bool) {
		punctuation := punctuationOf[t.Class]
		start := bytes.IndexAny(text, punctuation)
		if start < 0 {
			start = len(text)
		}

		field := 0
		more := yield(nil, text[:start])
		for rest := text[start:]; more && len(rest) > 0; {
			n := elementLength(rest, punctuation)
			piece := rest[:max(n, 1)]
			rest = rest[len(piece):]
			if t.Class != Composite {
				piece = bytes.Trim(piece, whiteSpace)
			} else if piece[0] == ',' {
				field++
			}

			switch {
			case n == 0, len(piece) == 0, field >= len(t.Parts):
				more = yield(nil, piece)
			case t.Class == Array && len(piece) == len("NULL") && strings.EqualFold(string(piece), "NULL"):
				more = yield(nil, []byte("NULL"))
			default:
				more = yield(t.Parts[field], unquote(piece))
			}
		}
	}
}

// elementLength returns the index of the first punctuation that is neither quoted nor escaped.
func elementLength(text []byte, punctuation string) int {
	quoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && strings.IndexByte(punctuation, c) >= 0:
			return i
		}
	}
	return len(text)
}

func unquote(element []byte) []byte {
	if bytes.IndexByte(element, '"') < 0 && bytes.IndexByte(element, '\\') < 0 {
		return element
	}

	text := make([]byte, 0, len(element))
	quoted := false
	for i := 0; i < len(element); i++ {
		c := element[i]
		hasNext := i+1 < len(element)
		isEscape := hasNext && c == '\\'
		isDoubledQuote := hasNext && quoted && c == '"' && element[i+1] == '"'

		switch {
		case isEscape, isDoubledQuote:
			i++
			text = append(text, element[i])
		case c == '"':
			quoted = !quoted
		default:
			text = append(text, c)
		}
	}
	return text
}

var escapeElement = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func appendElement(b, text []byte) []byte {
	return append(b, `"`+escapeElement.Replace(string(text))+`"`...)
}

func hexLiteral(data []byte) []byte { return hex.AppendEncode([]byte(`\x`), data) }

func (v value) isJSONArray() bool { return !v.quoted && v.text[0] == '[' }

// appendArray appends a JSON array in PostgreSQL's text, with the text that format gives each element.
func (t *Type) appendArray(b, array []byte, dimension int, format func(change.Field) ([]byte, error)) ([]byte, error) {
	if dimension > maxDimensions {
		return nil, fmt.Errorf("an array has at most %d dimensions", maxDimensions)
	}
	var elements []json.RawMessage
	err := json.Unmarshal(array, &elements)

	b = append(b, '{')
	for i := 0; i < len(elements) && err == nil; i++ {
		if i > 0 {
			b = append(b, ',')
		}
		switch element, part := elements[i], t.Parts[0]; {
		case element[0] == 'n':
			b = append(b, "NULL"...)
		case element[0] == '[' && !part.IsJSON() && part.Class != Array:
			b, err = t.appendArray(b, element, dimension+1, format)
		default:
			element, err = format(change.Field{Value: element})
			b = appendElement(b, element)
		}
	}
	return append(b, '}'), err
}
