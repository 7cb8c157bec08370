// Package bytesize writes sizes for people to read, and shortens text to a size.
package bytesize

import (
	"fmt"
	"unicode/utf8"
)

// Format formats a number of bytes in binary units, such as "1.5 MiB".
func Format(bytes int64) string {
	size := float64(bytes)
	unit := 0
	for size >= 1024 && unit < 4 {
		size /= 1024
		unit++
	}
	digits := 3
	if size >= 999.5 { // three digits would give 1e+03
		digits = 4
	}
	return fmt.Sprintf("%.*g %s", digits, size, [...]string{"bytes", "KiB", "MiB", "GiB", "TiB"}[unit])
}

// Truncate shortens text to at most n bytes without splitting a rune. Appliers store its result.
func Truncate[T string | []byte](text T, n int) T {
	if len(text) <= n {
		return text
	}
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}
