package content

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"strconv"
	"unicode/utf8"
)

// Type is the tag of a field value.
type Type byte

// The types of field values.
const (
	TypeBool      Type = 't'
	TypeInt8      Type = 'b'
	TypeUint8     Type = 'B'
	TypeInt16     Type = 's'
	TypeUint16    Type = 'u'
	TypeInt32     Type = 'I'
	TypeUint32    Type = 'i'
	TypeInt64     Type = 'l'
	TypeSpecInt64 Type = 'L' // the specification's tag, which py-amqp sends
	TypeFloat32   Type = 'f'
	TypeFloat64   Type = 'd'
	TypeDecimal   Type = 'D' // one byte of scale and a 32-bit integer
	TypeTimestamp Type = 'T' // Unix seconds
	TypeString    Type = 'S'
	TypeBytes     Type = 'x'
	TypeArray     Type = 'A'
	TypeTable     Type = 'F'
	TypeNull      Type = 'V'
)

// Results of Type.size that are not sizes.
const (
	variableSize = -1
	unknownType  = -2
)

func (t Type) size() int {
	switch t {
	case TypeNull:
		return 0
	case TypeBool, TypeInt8, TypeUint8:
		return 1
	case TypeInt16, TypeUint16:
		return 2
	case TypeInt32, TypeUint32, TypeFloat32:
		return 4
	case TypeDecimal:
		return 5
	case TypeInt64, TypeSpecInt64, TypeFloat64, TypeTimestamp:
		return 8
	case TypeString, TypeBytes, TypeArray, TypeTable:
		return variableSize
	}
	return unknownType
}

// Value is a value of a table or an array.
type Value struct {
	Type Type
	Data []byte // the encoding, without a length prefix
}

// String returns a long string.
func String(s string) Value { return Value{TypeString, []byte(s)} }

// Int returns a signed 64-bit integer.
func Int(n int64) Value { return Value{TypeInt64, binary.BigEndian.AppendUint64(nil, uint64(n))} }

// Timestamp returns a time, given in Unix seconds.
func Timestamp(seconds uint64) Value {
	return Value{TypeTimestamp, binary.BigEndian.AppendUint64(nil, seconds)}
}

// Bool returns a boolean.
func Bool(b bool) Value {
	if b {
		return Value{TypeBool, []byte{1}}
	}
	return Value{TypeBool, []byte{0}}
}

// Nested returns t as the value of another table or an array.
func Nested(t Table) Value { return Value{TypeTable, t} }

// Array returns an array of the items.
func Array(items ...Value) Value {
	array := Value{Type: TypeArray}
	for _, item := range items {
		array.Data = item.append(array.Data)
	}
	return array
}

// AsString returns the value if it is a long string.
func (v Value) AsString() (string, bool) {
	if v.Type != TypeString {
		return "", false
	}
	return string(v.Data), true
}

// AsBool returns the value if it is a boolean.
func (v Value) AsBool() (value, ok bool) {
	return v.Type == TypeBool && v.Data[0] != 0, v.Type == TypeBool
}

// AsTable returns the value if it is a table.
func (v Value) AsTable() (Table, bool) {
	if v.Type != TypeTable {
		return nil, false
	}
	return v.Data, true
}

// AsInt returns the value if it is an integer of any width.
func (v Value) AsInt() (int64, bool) {
	switch v.Type {
	case TypeInt8:
		return int64(int8(v.Data[0])), true
	case TypeUint8:
		return int64(v.Data[0]), true
	case TypeInt16:
		return int64(int16(binary.BigEndian.Uint16(v.Data))), true
	case TypeUint16:
		return int64(binary.BigEndian.Uint16(v.Data)), true
	case TypeInt32:
		return int64(int32(binary.BigEndian.Uint32(v.Data))), true
	case TypeUint32:
		return int64(binary.BigEndian.Uint32(v.Data)), true
	case TypeInt64, TypeSpecInt64:
		return int64(binary.BigEndian.Uint64(v.Data)), true
	}
	return 0, false
}

// AsFloat returns the value if it is a floating-point number.
func (v Value) AsFloat() (float64, bool) {
	switch v.Type {
	case TypeFloat32:
		return float64(math.Float32frombits(binary.BigEndian.Uint32(v.Data))), true
	case TypeFloat64:
		return math.Float64frombits(binary.BigEndian.Uint64(v.Data)), true
	}
	return 0, false
}

// Items returns the items of an array, and nothing for any other value.
func (v Value) Items() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		for data := v.Data; v.Type == TypeArray && len(data) > 0; {
			item, rest, err := cutValue(data)
			if err != nil || !yield(item) {
				return
			}
			data = rest
		}
	}
}

func (v Value) append(b []byte) []byte {
	b = append(b, byte(v.Type))
	if v.Type.size() == variableSize {
		return appendLongString(b, v.Data)
	}
	return append(b, v.Data...)
}

func (v Value) validate(depth int) (err error) {
	if v.Type != TypeTable && v.Type != TypeArray {
		return nil
	}
	if depth > MaxDepth {
		return fmt.Errorf("tables and arrays are nested more than %d deep", MaxDepth)
	}

	for rest := v.Data; len(rest) > 0 && err == nil; {
		var item Value
		if v.Type == TypeTable {
			_, item, rest, err = cutField(rest)
		} else {
			item, rest, err = cutValue(rest)
		}
		if err == nil {
			err = item.validate(depth + 1)
		}
	}
	return err
}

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
