package otlp

import "google.golang.org/protobuf/encoding/protowire"

// maxValueDepth limits the nested messages of a value, so that they stay within the 100 that the decoder
// allows. It is enough for 32 levels of maps, or 48 of arrays.
const maxValueDepth = 96

// position is a place in a request.
type position struct {
	message message
	depth   int // of the messages from the outermost value on; 0 outside of values
}

// field returns the position of a field's content.
func (p position) field(number protowire.Number) (inner position) {
	if number == deprecatedScopes && (p.message == resourceSpans || p.message == resourceLogs) {
		number = 2
	}
	if fields := &schema[p.message].fields; int(number) < len(fields) {
		inner.message = fields[number]
	}
	if p.depth > 0 || inner.message == anyValue {
		inner.depth = p.depth + 1
	}
	return inner
}

func (p position) tooDeep() bool {
	return p.depth > maxValueDepth+1 && (p.message == arrayValue || p.message == keyValueList)
}

func (p position) invalidID(content []byte) bool {
	n := len(content)
	switch p.message {
	case traceID:
		return n > 0 && n != 16
	case spanID:
		return n > 0 && n != 8
	}
	return false
}

// repair appends a measured message to out, without the parts for which the decoder would reject the whole request.
// An ID of the wrong length counts as missing, as OTLP specifies, and an array or map that is too deep becomes an ellipsis.
func repair(out []byte, p position, b []byte) []byte {
	for len(b) > 0 {
		number, content, size, _ := nextField(b)
		switch inner := p.field(number); {
		case inner.invalidID(content):
		case inner.tooDeep():
			out = appendStringValue(out, "…")
		case len(content) == 0 || schema[inner.message].opaque:
			out = append(out, b[:size]...)
		default:
			out = beginMessage(out, number)
			start := len(out)
			out = repair(out, inner, content)
			endMessage(out, start)
		}
		b = b[size:]
	}
	return out
}
