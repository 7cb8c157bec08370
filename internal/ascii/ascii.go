// Package ascii checks the characters of names.
package ascii

import "strings"

// IsAlnumOr reports whether text has only ASCII letters, digits and the bytes of others. It is true for "".
func IsAlnumOr(text, others string) bool {
	for _, c := range []byte(text) {
		if !IsAlnum(c) && strings.IndexByte(others, c) < 0 {
			return false
		}
	}
	return true
}

// IsAlnum reports whether c is an ASCII letter or digit.
func IsAlnum(c byte) bool {
	isLower := 'a' <= c && c <= 'z'
	isUpper := 'A' <= c && c <= 'Z'
	isDigit := '0' <= c && c <= '9'
	return isLower || isUpper || isDigit
}
