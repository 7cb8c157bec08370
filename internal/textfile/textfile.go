// Package textfile reads text as editors save it.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark, with which Windows editors begin a file.
const Mark = "\ufeff"

// ToUTF8 converts UTF-8, or UTF-16 with a byte order mark, to UTF-8 without the mark.
func ToUTF8(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(transform.Chain(unicode.BOMOverride(transform.Nop), encoding.UTF8Validator), b)
	if err != nil {
		return nil, fmt.Errorf("invalid UTF-8 at %s; save it as UTF-8", PlaceOf(text, len(text)))
	}

	// The decoder of UTF-16 has no errors. It accepts half a character, and reads UTF-32 as text with NUL bytes.
	if isUTF16 := !utf8.Valid(b); isUTF16 && (len(b)%2 != 0 || bytes.ContainsRune(text, 0)) {
		return nil, errors.New("invalid UTF-16; save it as UTF-8")
	}
	return text, nil
}

// NewReader is ToUTF8 for a stream of records. It passes invalid UTF-8 on, so that only those records fail.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// TrimMark returns UTF-8 text without the byte order marks at its start. Unlike ToUTF8, it copies nothing.
func TrimMark[T string | []byte](text T) T {
	for len(text) >= len(Mark) && string(text[:len(Mark)]) == Mark {
		text = text[len(Mark):]
	}
	return text
}

// PlaceOf formats a byte offset in b as "line L, column C". Both start at 1, and columns count bytes.
func PlaceOf(b []byte, offset int) string {
	before := b[:offset]
	return fmt.Sprintf("line %d, column %d", 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n'))
}
