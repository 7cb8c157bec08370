package mysql

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"nekoq/pipelines/internal/change"
)

// parameter converts a JSON value to nil, an integer, a float64, a string or bytes. It rejects what the
// server would round or reinterpret even in strict mode.
func (c *column) parameter(f change.Field) (any, error) {
	value := f.Value
	if f.Null() {
		if !c.nullable {
			return nil, errors.New("it cannot be null")
		}
		return nil, nil
	}
	if c.kind == kindJSON {
		return string(value), c.checkJSON(value)
	}
	decoded, err := change.Text(value)
	if err != nil {
		return nil, err
	}
	text, quoted := string(decoded), value[0] == '"'

	switch c.kind {
	case kindInteger, kindYear, kindBit:
		return c.integer(text, quoted)
	case kindDecimal:
		return plainDecimal(text, c.scale)
	case kindFloat, kindDouble:
		return c.float(text)
	case kindDate, kindTime, kindDateTime, kindTimestamp:
		return c.temporal(text)
	case kindBytes:
		b, err := base64.StdEncoding.DecodeString(text)
		if err != nil || !quoted {
			return nil, errors.New("use a string in base64")
		}
		if c.dataType == "binary" && len(b) != c.length {
			return nil, fmt.Errorf("it has %d bytes", len(b))
		}
		return b, nil
	case kindEnum, kindSet:
		if _, err := strconv.Atoi(strings.TrimSpace(text)); err == nil && !strings.Contains(c.fullType, "'"+text+"'") {
			return nil, errors.New("it is not a member") // the server would take it for an index
		}
	}
	return text, nil
}

func (c *column) integer(text string, quoted bool) (any, error) {
	switch {
	case c.kind == kindBit && quoted: // PostgreSQL's bit strings
		n, err := strconv.ParseUint(text, 2, 64)
		if err != nil {
			return nil, errors.New("use a number, or a string of at most 64 zeros and ones")
		}
		return n, nil
	case text == "true":
		text = "1"
	case text == "false":
		text = "0"
	}

	n, err := parseInteger(text)
	if err != nil {
		if text, err = plainDecimal(text, 0); err != nil {
			return nil, err
		}
		if n, err = parseInteger(text); err != nil {
			return nil, errOutOfRange
		}
	}
	if signed, ok := n.(int64); ok && (c.kind == kindBit && signed < 0 || c.kind == kindYear && signed > 0 && signed < 100) {
		return nil, errOutOfRange
	}
	return n, nil
}

var (
	errOutOfRange = errors.New("it is out of range")
	errRounded    = errors.New("it would be rounded")
)

// The limits keep the arithmetic cheap. They exceed the digits and the exponents of a double.
var numberPattern = regexp.MustCompile(`^[-+]?\d{1,400}(\.\d{1,400})?([eE][-+]?\d{1,3})?$`)

func parseNumber(text string) (*big.Rat, error) {
	if !numberPattern.MatchString(text) {
		return nil, errors.New("it is not a finite number")
	}
	n, _ := new(big.Rat).SetString(text)
	return n, nil
}

// plainDecimal returns a number without exponent and trailing zeros, if it fits a scale.
func plainDecimal(text string, scale int) (string, error) {
	n, err := parseNumber(text)
	if err != nil {
		return "", err
	}
	digits, _ := n.FloatPrec()
	if digits > scale {
		return "", errRounded
	}
	return n.FloatString(digits), nil
}

// float accepts a number that reads back with the same value.
func (c *column) float(text string) (float64, error) {
	n, err := parseNumber(text)
	if err != nil {
		return 0, err
	}
	bits := floatBits(c.kind)
	f, err := strconv.ParseFloat(text, bits)
	if err != nil {
		return 0, errOutOfRange
	}

	shortest, _ := new(big.Rat).SetString(strconv.FormatFloat(f, 'e', -1, bits))
	if n.Cmp(shortest) != 0 && n.Cmp(new(big.Rat).SetFloat64(f)) != 0 {
		return 0, errRounded
	}
	if digits, _ := n.FloatPrec(); c.scale >= 0 && digits > c.scale {
		return 0, errRounded
	}
	return f, nil
}

var (
	dateTimePattern = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[-+]\d\d:\d\d)?)?$`)
	timePattern     = regexp.MustCompile(`^()(-?\d{2,3}:\d\d:\d\d)(?:\.(\d+))?()$`) // with the same groups
)

// temporal returns MySQL's text. A time with a zone is converted to UTC.
func (c *column) temporal(text string) (string, error) {
	pattern, example := dateTimePattern, "2006-01-02 or 2006-01-02T15:04:05Z"
	if c.kind == kindTime {
		pattern, example = timePattern, "15:04:05"
	}
	match := pattern.FindStringSubmatch(text)
	if match == nil {
		return "", errors.New("use a string such as " + example)
	}
	date, clock, fraction, zone := match[1], cmp.Or(match[2], "00:00:00"), strings.TrimRight(match[3], "0"), match[4]

	if zone != "" && zone != "Z" {
		t, err := time.Parse(time.RFC3339, date+"T"+clock+zone)
		if err != nil {
			return "", errOutOfRange
		}
		date, clock = t.UTC().Format(time.DateOnly), t.UTC().Format(time.TimeOnly)
	}
	if len(fraction) > max(c.scale, 0) || c.kind == kindDate && clock != "00:00:00" {
		return "", errRounded
	}
	if fraction != "" {
		clock += "." + fraction
	}

	switch c.kind {
	case kindDate:
		return date, nil
	case kindTime:
		return clock, nil
	}
	return date + " " + clock, nil
}

// checkJSON rejects numbers that MySQL's binary JSON would round to a double. MariaDB keeps the text.
func (c *column) checkJSON(value []byte) error {
	if c.dataType != "json" {
		return nil
	}
	double := column{kind: kindDouble, scale: -1}
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	for {
		token, err := decoder.Token()
		if err != nil {
			return nil // the end, since the value is valid
		}
		if n, ok := token.(json.Number); ok {
			if _, err := parseInteger(n.String()); err == nil {
				continue
			}
			if _, err := double.float(n.String()); err != nil {
				return fmt.Errorf("its number %.40s is not a double: %w", n, err)
			}
		}
	}
}
