package quoting

import (
	"bytes"
	"strings"
)

// yamlCursor splits YAML into tokens. A quote begins a string only at the start of a scalar, so it must know where
// plain scalars and block scalars end, which depends on the indentation.
type yamlCursor struct {
	cursor
	brackets []byte // the open [ and {

	lineStart  int // offset of the line that pos is in
	lineSeen   int // up to where lineStart is known
	nodeColumn int // of the first token after the start of the line or an indicator; -1 until there is one
	indent     int // of the key or dash that the next scalar belongs to; -1 at the top of a document
}

func newYAMLCursor(b []byte) *yamlCursor {
	return &yamlCursor{cursor: cursor{b: b}, nodeColumn: -1, indent: -1}
}

const (
	blanks         = " \t\r\n"
	flowIndicators = ",[]{}"
)

func isOneOf(c byte, set string) bool { return strings.IndexByte(set, c) >= 0 }

func (y *yamlCursor) inFlow() bool { return len(y.brackets) > 0 }

// isBlankAt is true at the end of the content too.
func (y *yamlCursor) isBlankAt(pos int) bool { return pos >= len(y.b) || isOneOf(y.b[pos], blanks) }

func (y *yamlCursor) column() int {
	if i := bytes.LastIndexByte(y.b[y.lineSeen:y.pos], '\n'); i >= 0 {
		y.lineStart = y.lineSeen + i + 1
	}
	y.lineSeen = y.pos
	return y.pos - y.lineStart
}

func (y *yamlCursor) next() (Scalar, bool) {
	for !y.isAtEnd() {
		if y.skipSpace() || y.skipIndicator() {
			continue
		}

		beginsNode := y.nodeColumn < 0
		if beginsNode {
			y.nodeColumn = y.column()
		}
		switch c := y.b[y.pos]; {
		case c == '"':
			return y.readQuoted(`"`), true
		case c == '\'':
			y.skipLiteral("'") // two quotes in a row read as two strings, which makes no difference here
		case isOneOf(c, "[{"):
			y.brackets = append(y.brackets, c)
			y.advance(1)
		case isOneOf(c, "&!*"):
			y.skipProperty()
		case isOneOf(c, "|>") && !y.inFlow():
			y.skipBlockScalar()
		default:
			return y.readPlain(), true
		}
	}
	return Scalar{}, false
}

// skipSpace moves past a blank or a comment, if there is one.
func (y *yamlCursor) skipSpace() bool {
	switch c := y.b[y.pos]; {
	case c == '#':
		y.skipTo("\n")
	case c == '\n':
		y.nodeColumn = -1
		y.advance(1)
	case isOneOf(c, blanks):
		y.advance(1)
	default:
		return false
	}
	return true
}

// skipIndicator moves past what separates nodes, if that is here.
func (y *yamlCursor) skipIndicator() bool {
	c, isAlone := y.b[y.pos], y.isBlankAt(y.pos+1)
	switch {
	case y.isAtDocumentStart(y.pos):
		y.brackets = nil
		y.indent = -1
		y.advance(len("--"))
	case y.inFlow() && isOneOf(c, "]}"):
		y.brackets = y.brackets[:len(y.brackets)-1]
	case y.inFlow() && isOneOf(c, ",:"):
	case c == ':' && isAlone && y.nodeColumn >= 0:
		y.indent = y.nodeColumn
	case isOneOf(c, "-?:") && isAlone:
		y.indent = y.column()
	default:
		return false
	}

	if !y.inFlow() {
		y.nodeColumn = -1
	}
	y.advance(1)
	return true
}

func (y *yamlCursor) isAtDocumentStart(pos int) bool {
	beginsLine := pos == 0 || y.b[pos-1] == '\n'
	return beginsLine && bytes.HasPrefix(y.b[pos:], []byte("---")) && y.isBlankAt(pos+len("---"))
}

// skipProperty moves past an anchor, a tag or an alias.
func (y *yamlCursor) skipProperty() {
	for !y.isBlankAt(y.pos) && !y.isAtFlowIndicator() {
		y.advance(1)
	}
}

func (y *yamlCursor) isAtFlowIndicator() bool {
	return y.inFlow() && isOneOf(y.b[y.pos], flowIndicators)
}

func (y *yamlCursor) skipBlockScalar() {
	y.skipTo("\n")
	for y.moveToContinuation() {
		y.skipTo("\n")
	}
}

// moveToContinuation moves from the end of a line to the next text, if that is indented enough to continue a scalar.
func (y *yamlCursor) moveToContinuation() bool {
	text := len(y.b) - len(bytes.TrimLeft(y.b[y.pos:], blanks))
	if text == len(y.b) || y.isAtDocumentStart(text) {
		return false
	}

	column := text - y.pos - bytes.LastIndexByte(y.b[y.pos:text], '\n') - 1
	if column <= y.indent && !y.inFlow() {
		return false
	}
	y.pos = text
	return true
}

func (y *yamlCursor) readPlain() Scalar {
	inMapping := y.inFlow() && y.brackets[len(y.brackets)-1] == '{'
	scalar := Scalar{Style: PlainYAML, Start: y.pos, InFlowMapping: inMapping}

	// A reference at the start of a line may stand for whole lines, so the next line does not continue it.
	isFragment := y.isAt("${") && beginsLine(y.b, y.pos)
	for {
		y.skipPlainLine()
		scalar.End = len(bytes.TrimRight(y.b[:y.pos], blanks))
		if isFragment || !y.isAt("\n") || !y.moveToContinuation() || y.isAt("#") {
			return scalar
		}
		y.nodeColumn = y.column()
	}
}

// skipPlainLine moves to where a plain scalar or its line ends.
func (y *yamlCursor) skipPlainLine() {
	inReference := false // whose braces are no flow indicators
	for ; !y.isAtEnd(); y.advance(1) {
		switch c := y.b[y.pos]; {
		case c == '\n', c == ':' && y.isBlankAt(y.pos+1), c == '#' && y.isBlankAt(y.pos-1):
			return
		case y.isAt("${"):
			inReference = true
		case inReference:
			inReference = c != '}'
		case y.isAtFlowIndicator():
			return
		}
	}
}

// beginsLine reports whether only indentation precedes an offset.
func beginsLine(b []byte, offset int) bool {
	before := bytes.TrimRight(b[:offset], " \t")
	return len(before) == 0 || before[len(before)-1] == '\n'
}

// Cuts reports whether a YAML parser would drop a part of value, if that replaced b[start:end] within the scalar.
//
// A value of several lines, or one with a key on a line of its own, is a fragment of YAML whose comments are meant.
// So is a value with its own quotes or brackets.
func (s Scalar) Cuts(b []byte, start, end int, value []byte) bool {
	value = bytes.TrimRight(value, "\r\n") // from echo or an editor
	if s.Style != PlainYAML || len(value) == 0 {
		return false
	}

	isFirst, isLast := start == s.Start, end == s.End
	isEntry := beginsLine(b, start) && bytes.Contains(value, []byte(": "))
	isDelimited := isFirst && isOneOf(value[0], `"'[{`)
	if isEntry || isDelimited || bytes.Contains(value, []byte("\n")) {
		return false
	}

	beginsWord := isFirst || isOneOf(b[start-1], blanks)
	switch {
	case bytes.Contains(value, []byte(" #")), bytes.Contains(value, []byte("\t#")), beginsWord && value[0] == '#':
		return true // a comment
	case isFirst && isOneOf(value[0], "&!"):
		return true // an anchor or a tag
	case isFirst && isOneOf(value[0], blanks), isLast && isOneOf(value[len(value)-1], blanks):
		return true
	}
	return s.InFlowMapping && bytes.Contains(value, []byte(","))
}
