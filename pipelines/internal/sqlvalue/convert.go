package sqlvalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"unicode/utf8"

	"nekoq/pipelines/internal/change"
)

// Convert returns the text that stores a field unchanged, or the bytes for a binary column. The field
// is not NULL, and the result may share its memory. An error means that the record is bad.
func (t *Type) Convert(f change.Field) ([]byte, error) {
	v, err := t.decode(f)
	if err != nil {
		return nil, err
	}
	if v.typ == change.Bytes && t.Class != Bytes && !utf8.Valid(v.text) {
		return nil, errors.New("its bytes are not text in UTF-8: use a binary column")
	}

	text := v.text
	switch t.Class {
	case Integer, BitField, Decimal, Float, Money:
		text, err = t.convertNumber(v)
	case BitString:
		text, err = t.bitsOf(v)
	case Char:
		if bytes.HasSuffix(text, []byte(" ")) && !t.isPadded(v) {
			err = errors.New("its trailing spaces would be lost: use a VARCHAR column")
		}
	case JSONText, JSONBinary:
		if v.typ != change.Document && !json.Valid(text) {
			err = errors.New("its text is not JSON: use a text column, or add the step `jq: .data` to store it as a JSON string")
		}
	case Array:
		if v.isJSONArray() {
			return t.appendArray(nil, text, 1, t.Parts[0].ConvertToText)
		}
	}
	if err != nil {
		return nil, err
	}
	return text, t.check(text)
}

// ConvertToText is Convert with bytes in PostgreSQL's hex format.
func (t *Type) ConvertToText(f change.Field) ([]byte, error) {
	text, err := t.Convert(f)
	if t.Class == Bytes {
		text = hexLiteral(text)
	}
	return text, err
}

// isPadded reports whether the trailing spaces of a value for a Char column carry no meaning.
func (t *Type) isPadded(v value) bool {
	return v.typ == change.Padded || v.typ == change.Untyped || utf8.RuneCount(v.text) == t.Size
}

// check rejects text that the server would store as another value. The server rejects invalid text itself.
func (t *Type) check(text []byte) (err error) {
	fits := true
	switch t.Class {
	case Decimal:
		fits = t.Scale == AnyScale || fitsScale(text, t.Scale)
	case Money:
		_, fraction, _ := bytes.Cut(text, []byte{t.Point})
		fits = fitsFraction(fraction, t.Scale)
	case Float:
		fits = fitsFloat(text, t.Size)
	case Text: // excess spaces would be dropped
		fits = t.Size == 0 || len(text) <= t.Size || utf8.RuneCount(text) <= t.Size
	case Date, Time, ZonedTime, Timestamp, Instant, Interval:
		err = t.checkTemporal(text)
	case JSONBinary:
		err = checkNames(text)
	case Array, Range, Composite:
		for part, element := range t.split(text) {
			if part != nil && err == nil {
				err = part.check(element)
			}
		}
	}

	switch {
	case !fits:
		return ErrInexact
	case err == nil && t.Check != nil:
		return t.Check(text)
	}
	return err
}
