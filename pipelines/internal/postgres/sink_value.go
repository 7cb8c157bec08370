package postgres

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"nekoq/pipelines/internal/change"
)

const (
	moneyTypeOID = 790
	// maxArrayDimensions is PostgreSQL's limit.
	maxArrayDimensions = 6
)

// input converts a JSON value to the text that PostgreSQL reads for the column. nil is NULL.
func (c *sinkColumn) input(f change.Field) ([]byte, error) {
	value := f.Value
	switch {
	case f.Null() && !(c.notNull && c.isJSON() && !c.array):
		return nil, nil
	case !c.array:
		return c.scalarInput(value)
	case value[0] == '[':
		return c.appendArray(nil, value, 1)
	}

	// The value is PostgreSQL's own text of an array. Only elements without punctuation can be checked.
	text, err := change.Text(value)
	if err != nil || c.oid == pgtype.VarcharOID || c.oid == pgtype.NameOID {
		return text, err
	}
	for element := range bytes.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(`{},"`, r) }) {
		if err := c.checkFits(element); err != nil {
			return nil, err
		}
	}
	return text, nil
}

func (c *sinkColumn) isJSON() bool { return c.oid == pgtype.JSONOID || c.oid == pgtype.JSONBOID }

func (c *sinkColumn) scalarInput(value []byte) ([]byte, error) {
	if c.isJSON() {
		return value, nil
	}
	text, err := change.Text(value)
	if err != nil {
		return nil, err
	}
	if c.oid != pgtype.ByteaOID {
		return text, c.checkFits(text)
	}

	data, err := base64.StdEncoding.AppendDecode(nil, text)
	if err != nil || value[0] != '"' {
		return nil, errors.New("the value must be a string in base64")
	}
	return hex.AppendEncode([]byte(`\x`), data), nil
}

var escapeArrayElement = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// appendArray converts a JSON array to an array literal.
func (c *sinkColumn) appendArray(b, value []byte, dimension int) ([]byte, error) {
	if dimension > maxArrayDimensions {
		return nil, fmt.Errorf("an array has at most %d dimensions", maxArrayDimensions)
	}
	var elements []json.RawMessage
	err := json.Unmarshal(value, &elements)

	b = append(b, '{')
	for i := 0; i < len(elements) && err == nil; i++ {
		if i > 0 {
			b = append(b, ',')
		}
		switch element := elements[i]; {
		case element[0] == 'n':
			b = append(b, "NULL"...)
		case element[0] == '[' && !c.isJSON():
			b, err = c.appendArray(b, element, dimension+1)
		default:
			element, err = c.scalarInput(element)
			b = append(b, `"`+escapeArrayElement.Replace(string(element))+`"`...)
		}
	}
	return append(b, '}'), err
}

// checkFits rejects a value that PostgreSQL would round or cut short without an error.
func (c *sinkColumn) checkFits(text []byte) error {
	fits := true
	switch c.oid {
	case pgtype.NumericOID:
		if c.typmod >= 0 {
			scale := ((c.typmod-4)&0x7ff ^ 1024) - 1024 // 11 bits with a sign
			fits = fitsScale(text, scale)
		}
	case moneyTypeOID:
		fits = fitsScale(text, 2)
	case pgtype.Float4OID:
		fits = len(text) <= 6 || fitsFloat(text, 32)
	case pgtype.Float8OID:
		fits = len(text) <= 15 || fitsFloat(text, 64)
	case pgtype.VarcharOID: // excess spaces would be dropped
		fits = c.typmod < 0 || len(text) <= c.typmod-4 || utf8.RuneCount(text) <= c.typmod-4
	case pgtype.NameOID:
		fits = len(text) <= maxNameBytes
	case pgtype.QCharOID:
		fits = len(text) <= 1 || len(text) == 4 && text[0] == '\\'
	case pgtype.DateOID:
		fits = bytes.IndexByte(text, ':') < 0 || !timeOfDayPattern.Match(text)
	case pgtype.TimestampOID:
		fits = fitsSeconds(text, c.typmod) && !hasZoneOffset(text)
	case pgtype.TimeOID:
		fits = fitsSeconds(text, c.typmod) && !hasZoneOffset(text) && bytes.IndexByte(text, '-') != len("2006")
	case pgtype.TimestamptzOID, pgtype.TimetzOID:
		fits = fitsSeconds(text, c.typmod)
	case pgtype.IntervalOID:
		fits = fitsSeconds(text, c.typmod&0xffff)
	}
	if !fits {
		return fmt.Errorf("the value %.100q would be rounded or cut short: widen the column, or change the value in a step", text)
	}
	return nil
}

// timeOfDayPattern finds a time other than midnight.
var timeOfDayPattern = regexp.MustCompile(`[T ][0:.]*[1-9][0-9]*(:|\.|$|Z|[+-])`)

// hasZoneOffset reports whether an offset other than zero follows a time of day.
func hasZoneOffset(text []byte) bool {
	_, clock, _ := bytes.Cut(text, []byte(":"))
	sign := bytes.IndexAny(clock, "+-")
	return sign >= 0 && bytes.ContainsAny(clock[sign:], "123456789")
}

// fitsSeconds reports whether the fraction of a second has at most the column's digits.
func fitsSeconds(text []byte, precision int) bool {
	if precision < 0 || precision > 6 {
		precision = 6
	}
	_, clock, _ := bytes.Cut(text, []byte(":"))
	_, fraction, _ := bytes.Cut(clock, []byte("."))
	for i := 0; i < len(fraction) && fraction[i]-'0' <= 9; i++ {
		if i >= precision && fraction[i] != '0' {
			return false
		}
	}
	return true
}

func fitsScale(text []byte, scale int) bool {
	digits, exponent := significantDigits(make([]byte, 0, 32), text)
	return len(digits) == 0 || -exponent <= scale
}

// fitsFloat reports whether a float has all digits of a decimal.
func fitsFloat(text []byte, bits int) bool {
	digits, _ := significantDigits(make([]byte, 0, 32), text)
	f, err := strconv.ParseFloat(string(bytes.TrimSpace(text)), bits)
	if err != nil || len(digits) == 0 {
		return true // for the server to decide
	}
	for _, precision := range [...]int{-1, len(digits) - 1} {
		kept, _ := significantDigits(make([]byte, 0, 32), strconv.AppendFloat(make([]byte, 0, 32), f, 'e', precision, bits))
		if bytes.Equal(kept, digits) {
			return true
		}
	}
	return false
}

// significantDigits appends the digits of a decimal without leading and trailing zeros, and returns the
// power of ten of the last one. Zero, NaN and the infinities have no digits.
func significantDigits(digits, text []byte) (_ []byte, exponent int) {
	fraction := false
	for i, c := range text {
		if c == 'e' || c == 'E' {
			power, _ := strconv.ParseInt(string(bytes.TrimSpace(text[i+1:])), 10, 32)
			exponent += int(power)
			break
		}
		if fraction = fraction || c == '.'; c-'0' > 9 {
			continue
		}
		if fraction {
			exponent--
		}
		if c != '0' || len(digits) > 0 {
			digits = append(digits, c)
		}
	}
	for len(digits) > 0 && digits[len(digits)-1] == '0' {
		digits, exponent = digits[:len(digits)-1], exponent+1
	}
	return digits, exponent
}
