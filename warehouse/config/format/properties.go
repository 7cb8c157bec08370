package format

import (
	"bytes"
	"regexp"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/magiconair/properties"
)

// loadProperties reads them as java.util.Properties does.
func loadProperties(b []byte, mem budget) (*properties.Properties, error) {
	if err := mem.Grow(measureProperties(b)); err != nil {
		return nil, err
	}

	l := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	// A line that goes on in the next one may end as those of Windows do.
	return l.LoadBytes(joinSurrogates(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))))
}

// escapes finds each backslash with what belongs to it, so that the second one of \\
// begins nothing.
var escapes = regexp.MustCompile(`(?s)\\(?:u([dD][89abAB][0-9a-fA-F]{2})\\u([dD][c-fC-F][0-9a-fA-F]{2})|.)`)

// joinSurrogates writes a character that stands there as two escapes, as \ud83d\ude00
// does in what tools of Java and Python write, as the one that it is.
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
