package format

import (
	"bytes"
	"regexp"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/magiconair/properties"
)

// loadProperties parses a text as java.util.Properties does.
func loadProperties(b []byte, mem budget) (*properties.Properties, error) {
	if err := mem.Grow(measureProperties(b)); err != nil {
		return nil, err
	}

	l := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	// Convert CRLF, so that line continuations also work with Windows line ends.
	return l.LoadBytes(joinSurrogates(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))))
}

// escapes matches a surrogate pair or any other escape sequence. It matches the others so that the second
// backslash of \\ is not taken for the start of an escape.
var escapes = regexp.MustCompile(`(?s)\\(?:u([dD][89abAB][0-9a-fA-F]{2})\\u([dD][c-fC-F][0-9a-fA-F]{2})|.)`)

// joinSurrogates replaces each escaped UTF-16 surrogate pair, such as \ud83d\ude00, with its character in
// UTF-8. Java and Python tools write such pairs.
func joinSurrogates(b []byte) []byte {
	if !bytes.Contains(b, []byte(`\u`)) {
		return b
	}
	return escapes.ReplaceAllFunc(b, func(found []byte) []byte {
		const pair = len(`\ud83d\ude00`)
		if len(found) != pair {
			return found
		}
		high, _ := strconv.ParseUint(string(found[2:6]), 16, 16)
		low, _ := strconv.ParseUint(string(found[8:]), 16, 16)
		return utf8.AppendRune(nil, utf16.DecodeRune(rune(high), rune(low)))
	})
}
