// Package sqlvalue decides what the value of a record is in a column of PostgreSQL or MySQL.
//
// Convert prepares a value for writing, and rejects what a server would change without an error.
// Canonical prepares it for comparing, and never makes it fit. A Type is safe for concurrent use.
package sqlvalue

import (
	"bytes"
	"encoding/base64"
	"errors"
	"math"

	"nekoq/pipelines/internal/change"
)

// Class is a family of column types that hold the same kind of value.
type Class uint8

// The classes. Only the server understands the text of Other.
const (
	Other Class = iota
	Boolean
	Integer
	Decimal
	Money
	Float
	BitField // MySQL's BIT, which is a number
	BitString
	Text
	Char // text whose trailing spaces are padding
	Set
	Bytes
	JSONText
	JSONBinary // keeps one member for each name
	Date
	Time
	ZonedTime
	Timestamp
	Instant // a timestamp that is converted to UTC
	Interval
	UUID
	Inet
	Array
	Range // or multirange
	Composite
)

// AnyScale is the scale of a decimal that keeps all digits.
const AnyScale = math.MaxInt32

// Type is the type of a target column.
type Type struct {
	Class Class
	// Size is the characters of a Text or Char, or the bits of a Float or of a BitString of fixed length.
	// It is 0 if it does not apply, or if the server enforces it.
	Size int
	// Scale is the digits after the point of a Decimal, of Money, or of seconds.
	Scale int
	// Point is the decimal separator of Money.
	Point byte
	// Parts has the type of the elements of an Array or Range, or those of the fields of a Composite.
	Parts []*Type
	// NullIsJSON makes an untyped null a JSON document.
	NullIsJSON bool
	// Check, if it is set, applies a rule that only this database has to the text of a value.
	Check func(text []byte) error
}

// ErrInexact reports that a column cannot hold all of a value.
var ErrInexact = errors.New("it would be rounded or cut short: widen the column, or change the value in a step")

// IsJSON reports whether the column holds JSON documents.
func (t *Type) IsJSON() bool { return t.Class == JSONText || t.Class == JSONBinary }

// IsNull reports whether a field is NULL in the column.
func (t *Type) IsNull(f change.Field) bool {
	return f.Null() && !(t.NullIsJSON && f.Type == change.Untyped)
}

// value is a field without the encoding that JSON needed.
type value struct {
	text   []byte
	typ    change.Type
	quoted bool
}

// decode returns the content of a field that is not NULL. The column says what an untyped value means.
func (t *Type) decode(f change.Field) (v value, err error) {
	holdsAnyText := t.Class == Text || t.Class == Char || t.Class == Bytes || t.IsJSON()
	switch {
	case f.Type == change.Document && holdsAnyText, f.Type == change.Untyped && t.IsJSON():
		return value{text: f.Value, typ: change.Document}, nil
	case f.Type == change.Document:
		if f = (change.Field{Value: bytes.TrimSpace(f.Value)}); f.Null() {
			return v, errors.New("JSON's null needs a JSON or text column")
		}
	case f.Type == change.Bytes && !holdsAnyText:
		return v, errors.New("bytes need a binary or text column")
	case f.Type == change.Untyped && t.Class == Bytes:
		f.Type = change.Bytes
	}

	v = value{typ: f.Type, quoted: f.Value[0] == '"'}
	if v.text, err = change.Text(f.Value); err != nil {
		return v, err
	}
	if v.typ == change.Bytes {
		v.text, err = base64.StdEncoding.AppendDecode([]byte{}, v.text)
	}
	if err != nil || (t.Class == Bytes && !v.quoted) {
		return v, errors.New("bytes must be a string in base64")
	}
	return v, nil
}
