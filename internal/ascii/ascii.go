// Package ascii checks the characters of names.
package ascii

import "strings"

// IsAlnumOr reports whether text has only ASCII letters, digits and the bytes of others. It is true for "".
func IsAlnumOr(text, others string) bool {
	for _, c := range []byte(text) {
		isAlnum := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
		if !isAlnum && strings.IndexByte(others, c) < 0 {
			return false
		}
	}
	return true
}
