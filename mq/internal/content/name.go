package content

import (
	"fmt"
	"strings"
)

// EscapeHeaderName percent-encodes the bytes that HTTP does not allow in a header name.
func EscapeHeaderName(name []byte) string {
	escaped := make([]byte, 0, len(name))
	for _, c := range name {
		if c > ' ' && c < 0x7f && strings.IndexByte(`"(),/:;<=>?@[\]{}`, c) < 0 {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, "%%%02X", c)
		}
	}
	return string(escaped)
}
