package shape

import (
	"bytes"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// lexer steps through JSON without allocating. It is exact for valid JSON. It does not detect invalid
// JSON, but finishes it in linear time.
type lexer struct {
	text []byte
	pos  int
}

// peek skips whitespace and returns the first byte of the next token, or 0 at the end.
func (l *lexer) peek() byte {
	for ; l.pos < len(l.text); l.pos++ {
		if c := l.text[l.pos]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// more reports whether the array or object has another item. It consumes the comma or the closing byte.
func (l *lexer) more(closing byte) bool {
	c := l.peek()
	if c == ',' {
		l.pos++
		c = l.peek()
	}
	if c == closing {
		l.pos++
		return false
	}
	return c != 0
}

// countRest counts the items from the next one to the end of the array or object.
func (l *lexer) countRest(closing byte) (count int) {
	for ok := true; ok; ok = l.more(closing) {
		if closing == '}' {
			l.readKey()
		}
		l.skip()
		count++
	}
	return count
}

// readKey reads the key of an object's next entry and the colon after it.
func (l *lexer) readKey() (text []byte, size int) {
	if l.peek() != '"' {
		l.pos = len(l.text)
		return nil, 0
	}
	text, size = l.readString()
	if l.peek() == ':' {
		l.pos++
	}
	return text, size
}

// readString consumes the string at the current position. It returns the raw bytes between the quotes,
// and the decoded size.
func (l *lexer) readString() (text []byte, size int) {
	rest := l.text[l.pos+1:]
	if end := bytes.IndexByte(rest, '"'); end >= 0 && bytes.IndexByte(rest[:end], '\\') < 0 {
		l.pos += end + 2
		return rest[:end], end
	}

	end := 0
	for end < len(rest) && rest[end] != '"' {
		encodedLen, decodedLen := 1, 1
		if rest[end] == '\\' {
			encodedLen, decodedLen = measureEscape(rest[end:])
		}
		end, size = end+encodedLen, size+decodedLen
	}
	l.pos = min(l.pos+end+2, len(l.text))
	return rest[:end], size
}

// measureEscape returns the encoded and decoded lengths of the escape sequence at the start of text.
func measureEscape(text []byte) (encodedLen, decodedLen int) {
	if len(text) < 6 || text[1] != 'u' {
		return min(2, len(text)), 1
	}
	code, err := strconv.ParseUint(string(text[2:6]), 16, 16)
	switch {
	case err != nil:
		return len(text), 0 // invalid JSON
	case utf16.IsSurrogate(rune(code)):
		return 6, 2 // a surrogate pair decodes to four bytes
	}
	return 6, utf8.RuneLen(rune(code))
}

// skip steps over the next value, however deep, and returns its size.
func (l *lexer) skip() int {
	l.peek()
	start := l.pos
	for depth := 0; l.pos < len(l.text); {
		switch l.text[l.pos] {
		case '"':
			l.readString()
		case '[', '{':
			l.pos++
			depth++
		case ']', '}':
			l.pos++
			depth--
		default:
			for l.pos++; l.pos < len(l.text) && !endsLiteral(l.text[l.pos]); {
				l.pos++
			}
		}
		if depth <= 0 {
			break
		}
	}
	return l.pos - start
}

func endsLiteral(c byte) bool {
	return c <= ' ' || c == ',' || c == '"' || c == '[' || c == ']' || c == '{' || c == '}'
}
