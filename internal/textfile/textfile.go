// Package textfile reads text as editors save it.
package textfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// wideEncodings are recognised by their byte order marks. UTF-32 comes first, because its little-endian
// mark begins with that of UTF-16.
var wideEncodings = []struct {
	name, bom string
	encoding.Encoding
}{
	{"UTF-32", "\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"UTF-32", "\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"UTF-16", "\xff\xfe", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
	{"UTF-16", "\xfe\xff", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
}

// ToUTF8 converts text to UTF-8 without a byte order mark. Windows editors add
// that mark, and some save UTF-16. UTF-16 and UTF-32 are accepted only with a byte order mark.
func ToUTF8(b []byte) ([]byte, error) {
	b = bytes.TrimPrefix(b, []byte("\ufeff"))
	for _, wide := range wideEncodings {
		if !bytes.HasPrefix(b, []byte(wide.bom)) {
			continue
		}

		// The decoder silently replaces invalid input, so detect corruption by encoding the result again.
		text, _ := wide.NewDecoder().Bytes(b[len(wide.bom):])
		if reencoded, _ := wide.NewEncoder().Bytes(text); !bytes.Equal(reencoded, b[len(wide.bom):]) {
			return nil, fmt.Errorf("starts as %s but is corrupt or truncated; save it as UTF-8", wide.name)
		}
		return text, nil
	}
	if utf8.Valid(b) {
		return b, nil
	}

	validLen := 0
	for {
		r, n := utf8.DecodeRune(b[validLen:])
		if r == utf8.RuneError && n == 1 {
			break
		}
		validLen += n
	}
	return nil, fmt.Errorf("invalid UTF-8 at %s (byte 0x%02x); save it as UTF-8", PlaceOf(b, validLen), b[validLen])
}

// PlaceOf formats a byte offset in b as "line L, column C". Both start at 1, and columns count bytes.
func PlaceOf(b []byte, offset int) string {
	before := b[:offset]
	return fmt.Sprintf("line %d, column %d", 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n'))
}
