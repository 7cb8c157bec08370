package change

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"

	"nekoq/pipelines/internal/rawjson"
)

var errEscape = errors.New("a string has an escape sequence that is not a Unicode character")

// special marks the bytes that a JSON string must escape.
var special = func() (table [256]bool) {
	for c := range 0x20 {
		table[c] = true
	}
	table['"'], table['\\'] = true, true
	return table
}()

// SkipPlain returns the index of the first control character, quote or backslash from i on, or else the text's length.
func SkipPlain(text []byte, i int) int {
	const ones, signs = 0x0101010101010101, 0x8080808080808080
	for ; i+8 <= len(text); i += 8 {
		// Each subtraction sets the sign of the bytes that it looks for. Its borrows only reach later bytes.
		w := binary.LittleEndian.Uint64(text[i:])
		if found := ((w - ones*' ') | ((w ^ ones*'"') - ones) | ((w ^ ones*'\\') - ones)) &^ w & signs; found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(text) && !special[text[i]] {
		i++
	}
	return i
}

// AppendString appends text as a JSON string. If the text is not valid UTF-8, it appends nothing
// and returns false.
func AppendString(b, text []byte) (_ []byte, ok bool) {
	if !utf8.Valid(text) {
		return b, false
	}
	return AppendValidString(b, text), true
}

// AppendValidString is AppendString for text that is known to be UTF-8.
func AppendValidString(b, text []byte) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	start := 0
	for i := SkipPlain(text, 0); i < len(text); i = SkipPlain(text, i+1) {
		b, start = append(b, text[start:i]...), i+1
		switch c := text[i]; c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, '\\', 'n')
		case '\r':
			b = append(b, '\\', 'r')
		case '\t':
			b = append(b, '\\', 't')
		default:
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	return append(append(b, text[start:]...), '"')
}

// AppendBytes appends bytes as a JSON string in base64.
func AppendBytes(b, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(b, '"'), data), '"')
}

// Text returns the content of a JSON string, and any other JSON value as it is. The result may share
// memory with the value. Unlike encoding/json, it rejects half a surrogate pair.
func Text(value []byte) ([]byte, error) {
	if len(value) < 2 || value[0] != '"' {
		return value, nil
	}
	rest := value[1 : len(value)-1]
	if bytes.IndexByte(rest, '\\') < 0 {
		return rest, nil
	}

	text := make([]byte, 0, len(rest))
	for {
		i := bytes.IndexByte(rest, '\\')
		if i < 0 {
			return append(text, rest...), nil
		}
		text, rest = append(text, rest[:i]...), rest[i:]

		r, size := rawjson.Unescape(rest)
		if utf16.IsSurrogate(r) {
			low, more := rawjson.Unescape(rest[size:])
			r, size = utf16.DecodeRune(r, low), size+more
			if r == utf8.RuneError {
				return nil, errEscape
			}
		}
		if size == 0 {
			return nil, errEscape
		}
		text, rest = utf8.AppendRune(text, r), rest[size:]
	}
}
