// Package rawjson reads JSON without decoding it. One pass validates a text and notes where its values
// are, so numbers keep their digits, objects keep their order, and a lookup allocates nothing.
package rawjson

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"unicode/utf8"
)

// MaxDepth limits nesting, at the same depth as package json.
const MaxDepth = 10000

// node locates a value or a member's name. The contents of an array or object follow its node.
type node struct {
	start, end int32
	size       int32 // nodes of the value, including this one
	kind       Kind
	escaped    bool // a string that contains a backslash
}

// Parser reuses its memory from one Reset to the next. The zero value is ready.
type Parser struct {
	nodes []node
	text  []byte
}

// Parse validates a text of less than 2 GiB. The value refers to it.
func Parse(text []byte) (Value, error) { return new(Parser).Parse(text) }

// Reset invalidates the values that the parser has returned.
func (p *Parser) Reset() {
	const maxKept = 1 << 16
	p.nodes, p.text = p.nodes[:0], nil
	if cap(p.nodes) > maxKept {
		p.nodes = nil
	}
}

// Parse is like the function Parse. The value is valid until Reset.
func (p *Parser) Parse(text []byte) (Value, error) {
	// An index that grows in steps takes more than twice its size meanwhile. Earlier values keep the old one.
	const largeBytes = 1 << 20
	if len(text) > largeBytes {
		p.nodes = make([]node, 0, estimateNodes(text))
	}

	first := len(p.nodes)
	p.text = text

	i, ok := p.value(skipSpace(text, 0), 0)
	if ok {
		if i = skipSpace(text, i); i == len(text) {
			return Value{text, p.nodes[first:]}, nil
		}
	}

	p.nodes = p.nodes[:first]
	switch {
	case i == tooDeep:
		return Value{}, fmt.Errorf("it is nested more than %d levels deep", MaxDepth)
	case i >= len(text):
		return Value{}, fmt.Errorf("it ends unexpectedly after %d bytes", len(text))
	}
	return Value{}, fmt.Errorf("unexpected %q at byte %d", text[i:i+1], i+1)
}

// estimateNodes counts the punctuation that precedes values and names, and adds room for a few small texts.
func estimateNodes(text []byte) int {
	n := 0
	inString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString: // its punctuation does not count
		case c == ',', c == ':', c == '[', c == '{':
			n++
		}
	}
	return min(n, len(text)/2) + 1024
}

// tooDeep takes the place of an error's offset.
const tooDeep = -1

// value returns the offset after the value that starts at i, or that of an error.
func (p *Parser) value(i, depth int) (end int, ok bool) {
	kind := Bool
	switch at(p.text, i) {
	case '"':
		return p.string(i)
	case '{':
		return p.container(i, depth, Object, '}')
	case '[':
		return p.container(i, depth, Array, ']')
	case 't':
		end, ok = ScanWord(p.text, i, "true")
	case 'f':
		end, ok = ScanWord(p.text, i, "false")
	case 'n':
		kind = Null
		end, ok = ScanWord(p.text, i, "null")
	default:
		kind = Number
		end, ok = ScanNumber(p.text, i)
	}
	p.nodes = append(p.nodes, node{start: int32(i), end: int32(end), size: 1, kind: kind})
	return end, ok
}

func (p *Parser) container(i, depth int, kind Kind, closer byte) (end int, ok bool) {
	if depth == MaxDepth {
		return tooDeep, false
	}
	text, self := p.text, len(p.nodes)
	p.nodes = append(p.nodes, node{start: int32(i), kind: kind})

	i = skipSpace(text, i+1)
	for more := at(text, i) != closer; more; {
		if kind == Object {
			if at(text, i) != '"' {
				return i, false
			}
			if i, ok = p.string(i); !ok {
				return i, false
			}
			if i = skipSpace(text, i); at(text, i) != ':' {
				return i, false
			}
			i = skipSpace(text, i+1)
		}
		if i, ok = p.value(i, depth+1); !ok {
			return i, false
		}

		i = skipSpace(text, i)
		if more = at(text, i) == ','; more {
			i = skipSpace(text, i+1)
		}
	}
	if at(text, i) != closer {
		return i, false
	}

	p.nodes[self].end, p.nodes[self].size = int32(i+1), int32(len(p.nodes)-self)
	return i + 1, true
}

// plain marks the ASCII characters that stand for themselves in a string.
var plain = func() (table [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		table[c] = c != '"' && c != '\\'
	}
	return table
}()

func (p *Parser) string(start int) (end int, ok bool) {
	text, escaped := p.text, false
	for i := start + 1; ; {
		i = skipPlain(text, i)
		switch c := at(text, i); {
		case c == '"':
			p.nodes = append(p.nodes, node{start: int32(start), end: int32(i + 1), size: 1, kind: String, escaped: escaped})
			return i + 1, true
		case c == '\\':
			_, n := Unescape(text[i:])
			if n == 0 {
				return i, false
			}
			i, escaped = i+n, true
		case c < ' ':
			return i, false
		default:
			_, n := utf8.DecodeRune(text[i:])
			if n == 1 {
				return i, false
			}
			i += n
		}
	}
}

// skipPlain examines eight bytes at a time. Subtracting n from a byte sets its high bit if it was less
// than n. The borrow can also mark later bytes, but never earlier ones.
func skipPlain(text []byte, i int) int {
	const each = 0x0101010101010101
	for ; i+8 <= len(text); i += 8 {
		w := binary.LittleEndian.Uint64(text[i:])
		quotes, backslashes := w^(each*'"'), w^(each*'\\')
		if marks := (w | (w - each*' ') | (quotes - each) | (backslashes - each)) & (each * 0x80); marks != 0 {
			return i + bits.TrailingZeros64(marks)/8
		}
	}
	for i < len(text) && plain[text[i]] {
		i++
	}
	return i
}

// ScanWord returns the end of word if it is at i, and otherwise i and false.
func ScanWord(text []byte, i int, word string) (end int, ok bool) {
	if end = i + len(word); end > len(text) || string(text[i:end]) != word {
		return i, false
	}
	return end, true
}

// ScanNumber returns the end of the number at i, or the position of its syntax error and false.
func ScanNumber(text []byte, i int) (end int, ok bool) {
	if at(text, i) == '-' {
		i++
	}
	if at(text, i) == '0' {
		i++
	} else if i, ok = scanDigits(text, i); !ok {
		return i, false
	}

	if at(text, i) == '.' {
		if i, ok = scanDigits(text, i+1); !ok {
			return i, false
		}
	}

	if c := at(text, i); c != 'e' && c != 'E' {
		return i, true
	}
	if c := at(text, i+1); c == '+' || c == '-' {
		i++
	}
	return scanDigits(text, i+1)
}

func scanDigits(text []byte, start int) (end int, ok bool) {
	for end = start; at(text, end)-'0' <= 9; end++ {
	}
	return end, end > start
}

func skipSpace(text []byte, i int) int {
	for i < len(text) && text[i] <= ' ' && isSpace(text[i]) {
		i++
	}
	return i
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

// at returns 0, which is valid nowhere in JSON, beyond the end of the text.
func at(text []byte, i int) byte {
	if i < len(text) {
		return text[i]
	}
	return 0
}
