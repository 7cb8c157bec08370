package content

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"
)

// Text returns a validated value as UTF-8 without control characters. A string of that kind is returned
// as it is, a byte array in base64, and anything else as JSON.
func (v Value) Text() string {
	switch {
	case v.Type == TypeString && utf8.Valid(v.Data) && !bytes.ContainsFunc(v.Data, isControl):
		return string(v.Data)
	case v.Type == TypeBytes:
		return base64.StdEncoding.EncodeToString(v.Data)
	}
	return string(v.appendJSON(nil))
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// appendJSON does not use encoding/json, whose output has changed between versions of Go.
func (v Value) appendJSON(b []byte) []byte {
	if n, ok := v.AsInt(); ok {
		return strconv.AppendInt(b, n, 10)
	}
	if f, ok := v.AsFloat(); ok && !math.IsNaN(f) && !math.IsInf(f, 0) {
		return strconv.AppendFloat(b, f, 'g', -1, 8*len(v.Data))
	}

	switch v.Type {
	case TypeBool:
		return strconv.AppendBool(b, v.Data[0] != 0)
	case TypeDecimal:
		return fmt.Appendf(b, "%de-%d", int32(binary.BigEndian.Uint32(v.Data[1:])), v.Data[0])
	case TypeTimestamp:
		return strconv.AppendUint(b, binary.BigEndian.Uint64(v.Data), 10)
	case TypeString:
		return appendQuoted(b, string(v.Data))
	case TypeBytes:
		return appendQuoted(b, v.Text())
	case TypeArray:
		b = append(b, '[')
		for item := range v.Items() {
			b = append(item.appendJSON(b), ',')
		}
		return append(bytes.TrimSuffix(b, []byte(",")), ']')
	case TypeTable:
		b = append(b, '{')
		for name, item := range Table(v.Data).All() {
			b = append(appendQuoted(b, string(name)), ':')
			b = append(item.appendJSON(b), ',')
		}
		return append(bytes.TrimSuffix(b, []byte(",")), '}')
	}
	return append(b, "null"...)
}

// appendQuoted appends a JSON string. Invalid UTF-8 becomes U+FFFD.
func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case isControl(r):
			b = fmt.Appendf(b, `\u%04x`, r)
		default:
			b = utf8.AppendRune(b, r)
		}
	}
	return append(b, '"')
}
