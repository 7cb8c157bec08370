package api

import (
	"nekoq/internal/textfile"
	"nekoq/services/errs"
)

// Bytes is the content of an item. Content is always UTF-8, so JSON carries it as a string.
type Bytes []byte

// MarshalText returns the content as UTF-8. Content that is not text fails here, before it is sent.
func (b Bytes) MarshalText() ([]byte, error) { return b.Plain() }

// Plain is like [PlainText], but reports a failure as an invalid_argument error for the field content.
func (b Bytes) Plain() ([]byte, error) {
	text, err := PlainText(b)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "content: %s", err).With(errs.Detail{Field: "content", Limit: "UTF-8", Help: err.Error()})
	}
	return text, nil
}

// UnmarshalText copies text into b. Empty text yields an empty slice, not nil.
func (b *Bytes) UnmarshalText(text []byte) error {
	*b = append(make(Bytes, 0, len(text)), text...)
	return nil
}

// PlainText converts content to its stored form: UTF-8 without a byte order mark. Windows editors add
// that mark, and some save UTF-16. UTF-16 is accepted only with a byte order mark.
func PlainText(b []byte) ([]byte, error) { return textfile.ToUTF8(b) }

// PlaceOf formats a byte offset in b as "line L, column C". Both start at 1, and columns count bytes.
func PlaceOf(b []byte, offset int) string { return textfile.PlaceOf(b, offset) }
