package mysql

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

var valueClasses = map[kind]sqlvalue.Class{
	kindInteger: sqlvalue.Integer, kindYear: sqlvalue.Integer, kindBit: sqlvalue.BitField,
	kindDecimal: sqlvalue.Decimal, kindFloat: sqlvalue.Float, kindDouble: sqlvalue.Float,
	kindText: sqlvalue.Text, kindSet: sqlvalue.Set, kindJSON: sqlvalue.JSONText, kindBytes: sqlvalue.Bytes,
	kindDate: sqlvalue.Date, kindTime: sqlvalue.Interval, kindDateTime: sqlvalue.Instant, kindTimestamp: sqlvalue.Instant,
	kindUUID: sqlvalue.UUID, kindInet: sqlvalue.Inet,
}

// valueType describes a column of the catalog.
func (c *column) valueType() *sqlvalue.Type {
	t := &sqlvalue.Type{Class: valueClasses[c.kind], Scale: max(c.scale, 0)}
	switch {
	case t.Class == sqlvalue.Float && c.scale >= 0: // the server prints even a FLOAT(M,D) as a double
		t.Size = 64
	case t.Class == sqlvalue.Float:
		t.Size = floatBits(c.kind)
	case c.kind == kindText && c.dataType == "char":
		t.Class = sqlvalue.Char
	case c.dataType == "json": // MariaDB's JSON is text
		t.Class, t.Check = sqlvalue.JSONBinary, sqlvalue.CheckJSONNumbers
	case c.kind == kindEnum, c.kind == kindSet:
		t.Check = c.labelCheck()
	}
	return t
}

var (
	errOutOfRange = errors.New("it is out of range")
	errNotFinite  = errors.New("it is not a finite number")
)

// parameter converts a field to nil, an integer, a float64, a string or bytes. It rejects what the server
// would round or reinterpret even in strict mode.
func (c *column) parameter(f change.Field) (any, error) {
	if f.Null() {
		if !c.nullable {
			return nil, errors.New("it cannot be null")
		}
		return nil, nil
	}
	text, err := c.value.Convert(f)
	if err != nil {
		return nil, err
	}

	switch c.kind {
	case kindInteger, kindYear, kindBit:
		return c.integer(text)
	case kindDecimal:
		plain, finite := sqlvalue.Plain(text)
		if !finite {
			return nil, errNotFinite
		}
		return string(plain), nil
	case kindFloat, kindDouble:
		return c.float(text, f.Type)
	case kindDate, kindTime, kindDateTime, kindTimestamp:
		return c.temporal(text)
	case kindText:
		if c.value.Class == sqlvalue.Char { // the column drops the padding, but a NO PAD collation compares it
			text = bytes.TrimRight(text, " ")
		}
	case kindSet:
		if c.inKey { // the server compares it as text
			return c.sortMembers(string(text)), nil
		}
	case kindBytes:
		if c.dataType == "binary" && len(text) != c.length {
			return nil, fmt.Errorf("it has %d bytes, and the column stores exactly %d: use VARBINARY", len(text), c.length)
		}
		return text, nil
	}
	return string(text), nil
}

func (c *column) integer(text []byte) (any, error) {
	n, err := parseInteger(string(text))
	signed, _ := n.(int64)
	negativeBits := c.kind == kindBit && signed < 0
	twoDigitYear := c.kind == kindYear && signed > 0 && signed < 100
	if err != nil || negativeBits || twoDigitYear {
		return nil, errOutOfRange
	}
	return n, nil
}

// temporal returns MySQL's text, in UTC.
func (c *column) temporal(text []byte) (string, error) {
	m, ok := c.value.ParseMoment(text)
	if c.kind == kindTime {
		if !ok || m.Date != "" || m.Zone != "" || m.Era != "" {
			return "", errors.New("use a string such as 15:04:05")
		}
		return m.String(), nil
	}

	if !ok || len(m.Date) != len(time.DateOnly) || m.Era != "" || m.Clock[0] == '-' {
		return "", errors.New("use a string such as 2006-01-02 or 2006-01-02T15:04:05Z, with a year from 0 to 9999")
	}
	return m.String(), nil
}

var (
	labelPattern  = regexp.MustCompile(`'((?:[^']|'')*)'`)
	unescapeLabel = strings.NewReplacer(`''`, `'`, `\\`, `\`, `\0`, "\x00", `\n`, "\n", `\r`, "\r")
	// maskedPattern matches question marks, and the characters that the catalog replaces with them.
	maskedPattern = regexp.MustCompile(`[?\x{10000}-\x{10FFFF}]+`)
)

// parseLabels numbers the labels of an ENUM or SET from 1.
func parseLabels(fullType string) map[string]int {
	labels := map[string]int{}
	for i, match := range labelPattern.FindAllStringSubmatch(fullType, -1) {
		labels[maskedPattern.ReplaceAllString(unescapeLabel.Replace(match[1]), "?")] = i + 1
	}
	return labels
}

// sortMembers returns the text that a SET stores, unless the catalog does not show the place of a member.
func (c *column) sortMembers(text string) string {
	if maskedPattern.MatchString(text) {
		return text
	}
	members := strings.Split(text, ",")
	slices.SortFunc(members, func(a, b string) int { return c.labels[a] - c.labels[b] })
	return strings.Join(slices.Compact(members), ",")
}

// labelCheck returns the rule that a value has the exact labels of an ENUM or SET. The server would take
// a number for an index, and ignore case, accents and trailing spaces.
func (c *column) labelCheck() func([]byte) error {
	check := func(label []byte) error {
		if c.labels[string(label)] > 0 || c.labels[maskedPattern.ReplaceAllString(string(label), "?")] > 0 {
			return nil
		}
		return fmt.Errorf("the column has no label %.60q: add it, or change the value in a step", label)
	}
	if c.kind == kindEnum {
		return check
	}

	return func(text []byte) error {
		for label := range bytes.SplitSeq(text, []byte(",")) {
			if err := check(label); err != nil && len(text) > 0 {
				return err
			}
		}
		return nil
	}
}
