package format

import (
	"bytes"
	"cmp"
	"fmt"
)

const (
	// maxTOMLDepth limits tables and arrays within each other. The library recurses without a limit, and
	// its time grows with the depth of each key.
	maxTOMLDepth = 32

	tomlKeyBytes  = 320 // of the library's records of a key, apart from its path
	tomlItemBytes = 64  // of an item of an array
	stringBytes   = 16  // of a string's header
)

// admitTOML rejects a text that is nested too deeply or that cannot be measured, and reserves the memory
// for parsing any other.
func admitTOML(b []byte, mem budget) error {
	m := measureTOML(b)
	if m.path.depth > maxTOMLDepth {
		return m.errorAt(fmt.Sprintf("tables and arrays are nested more than %d levels deep; flatten them", maxTOMLDepth))
	}
	if err := mem.Grow(m.bytes); err != nil || !m.malformed {
		return err
	}

	// The library explains a mistake better, but it gets only the part that was measured.
	return cmp.Or(unmarshalTOML(b[:m.at], new(map[string]any)), m.errorAt("unexpected character"))
}

// TOMLKeyBytes estimates the memory that parsing a TOML content takes. The library keeps the full path
// of every key and table, which can be far more than the content has.
func TOMLKeyBytes(b []byte) int { return measureTOML(b).bytes }

// tomlMeter follows the keys and brackets of a text, in constant memory and without recursion.
type tomlMeter struct {
	text []byte
	at   int // the next byte

	inValue     bool // else in a key or a table header
	table, path tomlPath
	open        []tomlBracket

	bytes     int // of memory, for parsing text[:at]
	malformed bool
}

// tomlPath is the size of a key with the tables that lead to it.
type tomlPath struct{ depth, bytes int }

// tomlBracket is an open array or inline table.
type tomlBracket struct {
	isArray bool
	path    tomlPath
}

// measureTOML stops where the text is malformed or too deep.
func measureTOML(b []byte) *tomlMeter {
	m := &tomlMeter{text: b, bytes: textCopies*len(b) + countLines(b)*stringBytes}
	for m.at < len(b) && !m.malformed && m.path.depth <= maxTOMLDepth {
		start, c := m.at, b[m.at]
		m.at++

		switch {
		case c == '#':
			comment, _, _ := bytes.Cut(b[m.at:], []byte("\n"))
			m.at += len(comment)
		case c == '\n' && len(m.open) == 0:
			m.inValue, m.path = false, m.table
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
		case c == '"' || c == '\'':
			if m.skipString(c); !m.inValue {
				m.path.bytes += m.at - start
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
		if bytes.HasPrefix(m.text[m.at:], []byte("]")) {
			m.at++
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

// skipString moves from behind a string's first quote to behind its last.
func (m *tomlMeter) skipString(quote byte) {
	multiline := bytes.HasPrefix(m.text[m.at:], []byte{quote, quote})
	if multiline {
		m.at += 2
	}

	for m.at < len(m.text) {
		c := m.text[m.at]
		m.at++

		switch {
		case c == '\\' && quote == '"':
			m.at = min(m.at+1, len(m.text))
		case !multiline && (c == quote || c == '\n'):
			m.malformed = c != quote
			return
		case c == quote && bytes.HasPrefix(m.text[m.at:], []byte{quote, quote}):
			for m.at < len(m.text) && m.text[m.at] == quote { // the string itself may end with quotes
				m.at++
			}
			return
		}
	}
	m.malformed = true
}

// errorAt returns an error at the last byte that was read.
func (m *tomlMeter) errorAt(message string) error {
	before := m.text[:m.at-1]
	return &TOMLError{count(before, "\n") + 1, len(before) - bytes.LastIndexByte(before, '\n'), message}
}
