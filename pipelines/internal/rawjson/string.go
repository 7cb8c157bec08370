package rawjson

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Unescape reads the escape sequence at the start of text. Its length is 0 if it is invalid.
func Unescape(text []byte) (r rune, length int) {
	if at(text, 0) != '\\' {
		return 0, 0
	}
	if i := strings.IndexByte(`"\/bfnrt`, at(text, 1)); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 2
	}

	var code [2]byte
	if len(text) < 6 || text[1] != 'u' {
		return 0, 0
	}
	if _, err := hex.Decode(code[:], text[2:6]); err != nil {
		return 0, 0
	}
	return rune(code[0])<<8 | rune(code[1]), 6
}

// Unquote decodes the contents of a string, and reports whether each escape sequence is a Unicode character.
// An unpaired surrogate becomes invalid UTF-8 (as in WTF-8) and not U+FFFD, so that it equals no other
// text and cannot be written out unnoticed.
func Unquote(text []byte) ([]byte, bool) {
	out := make([]byte, 0, len(text))
	ok := true
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 {
			return append(out, text...), ok
		}
		r, n := Unescape(text[i:])
		if n == 0 {
			return nil, false
		}
		out = append(out, text[:i]...)
		text = text[i+n:]
		if !utf16.IsSurrogate(r) {
			out = utf8.AppendRune(out, r)
			continue
		}

		low, n := Unescape(text)
		if pair := utf16.DecodeRune(r, low); pair != utf8.RuneError {
			out = utf8.AppendRune(out, pair)
			text = text[n:]
		} else {
			out = append(out, 0xed, 0x80|byte(r>>6)&0x3f, 0x80|byte(r)&0x3f)
			ok = false
		}
	}
}

// AppendString appends text as a JSON string.
func AppendString[T string | []byte](out []byte, text T) []byte {
	return append(AppendEscaped(append(out, '"'), text), '"')
}

// AppendEscaped appends text as a part of a JSON string.
func AppendEscaped[T string | []byte](out []byte, text T) []byte {
	const digits = "0123456789abcdef"

	raw := []byte(text) // only read, so a string is not copied
	start := 0
	for i := IndexSpecial(raw, 0); i < len(raw); i = IndexSpecial(raw, i+1) {
		out = append(out, raw[start:i]...)
		start = i + 1
		switch c := raw[i]; c {
		case '"', '\\':
			out = append(out, '\\', c)
		case '\n':
			out = append(out, '\\', 'n')
		case '\r':
			out = append(out, '\\', 'r')
		case '\t':
			out = append(out, '\\', 't')
		default:
			out = append(out, '\\', 'u', '0', '0', digits[c>>4], digits[c&15])
		}
	}
	return append(out, raw[start:]...)
}

// IndexSpecial returns the index of the first control character, quote or backslash from i on, or else the text's length.
func IndexSpecial(text []byte, i int) int {
	const ones, signs = 0x0101010101010101, 0x8080808080808080
	for ; i+8 <= len(text); i += 8 {
		// Each subtraction sets the sign of the bytes that it looks for. Its borrows only reach later bytes.
		w := binary.LittleEndian.Uint64(text[i:])
		if found := ((w - ones*' ') | ((w ^ ones*'"') - ones) | ((w ^ ones*'\\') - ones)) &^ w & signs; found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(text) && (plain[text[i]] || text[i] >= utf8.RuneSelf) {
		i++
	}
	return i
}
