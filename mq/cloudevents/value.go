package cloudevents

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// encodeValue returns an attribute as the value of an HTTP or NATS header.
func encodeValue(value string) string {
	return percentEncode(value, func(c byte) bool { return c <= ' ' || c >= 0x7f || c == '"' || c == '%' })
}

// decodeValue returns the attribute that a header carries: unquoted, then percent-decoded. If that
// is not UTF-8, it returns the header's value and false.
func decodeValue(value string) (decoded string, ok bool) {
	decoded = percentDecode(unquote(value))
	if !utf8.ValidString(decoded) {
		return value, false
	}
	return decoded, true
}

// relayValue returns an attribute's header value for the next receiver. Printable ASCII passes unchanged,
// because several SDKs neither encode nor decode it.
func relayValue(value string) string {
	isPlain := !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r >= 0x7f })
	decoded, ok := decodeValue(value)
	if isPlain && ok && value == unquote(value) && value == strings.TrimSpace(value) {
		return value
	}
	return encodeValue(decoded)
}

// unquote reads a quoted string of RFC 9110. It returns any other value unchanged.
func unquote(value string) string {
	if len(value) < 2 || value[0] != '"' {
		return value
	}

	var b strings.Builder
	for i := 1; i < len(value); i++ {
		switch {
		case value[i] == '"' && i == len(value)-1:
			return b.String()
		case value[i] == '"':
			return value
		case value[i] == '\\' && i < len(value)-1:
			i++
		}
		b.WriteByte(value[i])
	}
	return value
}

func percentEncode(text string, needsEncoding func(byte) bool) string {
	const digits = "0123456789ABCDEF"

	plain := 0
	for plain < len(text) && !needsEncoding(text[plain]) {
		plain++
	}
	if plain == len(text) {
		return text
	}

	var b strings.Builder
	for _, c := range []byte(text) {
		if needsEncoding(c) {
			b.Write([]byte{'%', digits[c>>4], digits[c&15]})
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// percentDecode decodes %XX escapes, and leaves any other percent sign unchanged.
func percentDecode(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}

	var b strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] == '%' && i+2 < len(text) {
			if n, err := strconv.ParseUint(text[i+1:i+3], 16, 8); err == nil {
				b.WriteByte(byte(n))
				i += 2
				continue
			}
		}
		b.WriteByte(text[i])
	}
	return b.String()
}
