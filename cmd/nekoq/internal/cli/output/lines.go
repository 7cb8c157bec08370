package output

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Neutralize makes the output of another program safe for a terminal. It shows control characters
// other than line feeds and tabs, and bytes that are not UTF-8, as escapes such as \x1b.
func Neutralize(text string) string {
	var b strings.Builder
	for text = strings.ReplaceAll(text, "\r\n", "\n"); text != ""; {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control):
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		default:
			b.WriteRune(r)
		}
		text = text[size:]
	}
	return b.String()
}

// FromHost prefixes each line of text with the host's name, and adds a final newline if it is missing.
func FromHost(host, text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(host + " | " + strings.TrimSuffix(line, "\n") + "\n")
	}
	return b.String()
}
