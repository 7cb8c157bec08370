package format

import (
	"bytes"
	"fmt"
)

const (
	// maxTOMLDepth limits the nesting of tables and arrays. The library recurses without a limit, and its
	// time grows with the depth of each key.
	maxTOMLDepth = 32

	tomlKeyBytes  = 320 // memory per key, without its path
	tomlItemBytes = 64  // memory per array item
	stringBytes   = 16  // size of a string header
)

// admitTOML reserves the memory for parsing a text. It rejects a text that is nested too deeply or too
// malformed to measure.
func admitTOML(b []byte, mem budget) error {
	m := measureTOML(b)
	if m.path.depth > maxTOMLDepth {
		return m.errorAt(fmt.Sprintf("tables and arrays are nested more than %d levels deep; flatten them", maxTOMLDepth))
	}
	if err := mem.Grow(m.bytes); err != nil || !m.malformed {
		return err
	}

	// Prefer the library's more precise error, but pass it only the part that was measured.
	if err := unmarshalTOML(b[:m.pos], new(map[string]any)); err != nil {
		return err
	}
	return m.errorAt("unexpected character")
}

// tomlMeter scans the keys and brackets of a text, in constant memory and without recursion.
type tomlMeter struct {
	text []byte
	pos  int // offset of the next byte

	inValue     bool // false in a key or a table header
	table, path tomlPath
	open        []tomlBracket

	bytes     int // estimated memory for parsing text[:pos]
	malformed bool
}

// tomlPath is the size of a key with the tables that lead to it.
type tomlPath struct{ depth, bytes int }

// tomlBracket is an open array or inline table.
type tomlBracket struct {
	isArray bool
	path    tomlPath
}

// measureTOML scans a text. It stops early where the text is malformed or nested too deeply.
func measureTOML(b []byte) *tomlMeter {
	m := &tomlMeter{text: b, bytes: textCopies*len(b) + countLines(b)*stringBytes}
	for m.pos < len(b) && !m.malformed && m.path.depth <= maxTOMLDepth {
		start, c := m.pos, b[m.pos]
		m.pos++

		switch {
		case c == '#':
			comment, _, _ := bytes.Cut(b[m.pos:], []byte("\n"))
			m.pos += len(comment)
		case c == '\n' && len(m.open) == 0:
			m.inValue, m.path = false, m.table
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
		case c == '"' || c == '\'':
			m.skipString(c)
			if !m.inValue {
				m.path.bytes += m.pos - start
			}
		case m.inValue || c == '}':
			m.valueByte(c)
		default:
			m.keyByte(c)
		}
	}
	return m
}

func (m *tomlMeter) keyByte(c byte) {
	switch c {
	case '.':
		m.endPart(mapBytes)
	case '=':
		m.endPart(0)
		m.inValue = true
	case '[':
		m.path, m.malformed = tomlPath{}, len(m.open) > 0
	case ']':
		m.endPart(mapBytes)
		m.table, m.inValue, m.malformed = m.path, true, len(m.open) > 0
		if bytes.HasPrefix(m.text[m.pos:], []byte("]")) {
			m.pos++
		}
	case '{', ',':
		m.malformed = true
	default:
		m.path.bytes++
	}
}

// endPart counts one part of a dotted key, and the table that it creates.
func (m *tomlMeter) endPart(tableBytes int) {
	m.path.depth++
	m.path.bytes += stringBytes
	m.bytes += tomlKeyBytes + 2*m.path.bytes + tableBytes
}

func (m *tomlMeter) valueByte(c byte) {
	switch c {
	case '[':
		m.path.depth++
		m.bytes += tomlItemBytes + m.path.bytes
		m.open = append(m.open, tomlBracket{true, m.path})
	case '{':
		m.inValue = false
		m.bytes += mapBytes + 2*m.path.bytes
		m.open = append(m.open, tomlBracket{false, m.path})
	case '=':
		m.malformed = true
	case ',', ']', '}':
		if m.malformed = len(m.open) == 0; m.malformed {
			return
		}

		last := m.open[len(m.open)-1]
		if c == ',' {
			m.path, m.inValue = last.path, last.isArray
			m.bytes += tomlItemBytes
			return
		}
		m.open, m.inValue, m.malformed = m.open[:len(m.open)-1], true, last.isArray != (c == ']')
	}
}

// skipString advances past a string whose first quote has just been read.
func (m *tomlMeter) skipString(quote byte) {
	multiline := bytes.HasPrefix(m.text[m.pos:], []byte{quote, quote})
	if multiline {
		m.pos += 2
	}

	for m.pos < len(m.text) {
		c := m.text[m.pos]
		m.pos++

		switch {
		case c == '\\' && quote == '"':
			m.pos = min(m.pos+1, len(m.text))
		case !multiline && (c == quote || c == '\n'):
			m.malformed = c != quote
			return
		case c == quote && bytes.HasPrefix(m.text[m.pos:], []byte{quote, quote}):
			for m.pos < len(m.text) && m.text[m.pos] == quote { // the string itself may end with quotes
				m.pos++
			}
			return
		}
	}
	m.malformed = true
}

// errorAt returns an error at the last byte that was read.
func (m *tomlMeter) errorAt(message string) error {
	before := m.text[:m.pos-1]
	return &TOMLError{count(before, "\n") + 1, len(before) - bytes.LastIndexByte(before, '\n'), message}
}
