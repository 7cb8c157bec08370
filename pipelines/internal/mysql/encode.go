package mysql

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/rawjson"
)

// encoder turns rows into JSON. The copy and the binary log share it, so that they agree on every type.
type encoder struct {
	charsets charsets
	text     []byte
}

func changeColumns(columns []column) []change.Column {
	typed := make([]change.Column, len(columns))
	for i := range columns {
		typed[i] = change.Column{Name: columns[i].name, Type: columns[i].changeType()}
	}
	return typed
}

// changeType returns what a sink must know about the column's values.
func (c *column) changeType() change.Type {
	switch c.kind {
	case kindBytes:
		return change.Bytes
	case kindJSON:
		return change.Document
	case kindBit:
		return change.BitNumber(c.precision)
	}
	return change.Literal
}

// invalidValue is an error that makes one record bad and lets the source continue.
type invalidValue string

func (e invalidValue) Error() string { return string(e) }

// encodeRow fills a row. An invalid value is stored in base64, and bad describes the first one.
func (e *encoder) encodeRow(ctx context.Context, row *change.Row, columns []column, value func(i int) any) (bad, err error) {
	row.Reset()
	for i := range columns {
		v := value(i)
		b, err := e.appendValue(ctx, row.JSON, &columns[i], v)
		if reason, ok := errors.AsType[invalidValue](err); ok {
			raw := appendText(nil, v)
			b = change.AppendBytes(row.JSON, raw[:min(len(raw), maxInvalidBytes)])
			if bad == nil {
				bad = fmt.Errorf("column %s %w; the record has up to %d of its bytes in base64", columns[i].name, reason, maxInvalidBytes)
			}
		} else if err != nil {
			return nil, err
		}

		row.JSON = b
		if columns[i].kind == kindJSON && v != nil {
			row.EndDocument()
		} else {
			row.End()
		}
	}
	return bad, nil
}

const (
	maxInvalidBytes = 64 << 10
	errInvalidJSON  = invalidValue("is not valid JSON")
)

func (e *encoder) appendValue(ctx context.Context, b []byte, c *column, v any) ([]byte, error) {
	if v == nil {
		return append(b, "null"...), nil
	}
	text, ok := v.([]byte)
	if !ok {
		e.text = appendText(e.text[:0], v)
		text = e.text
	}
	if len(text) > api.MaxRecordBytes {
		return nil, invalidValue(fmt.Sprintf("is larger than the %d bytes of a record", api.MaxRecordBytes))
	}

	switch c.kind {
	case kindInteger, kindBit, kindYear:
		return append(b, text...), nil
	case kindDecimal:
		for len(text) > 1 && text[0] == '0' && text[1] != '.' { // ZEROFILL
			text = text[1:]
		}
		return append(b, text...), nil
	case kindFloat, kindDouble:
		f, _ := v.(float64)
		if single, ok := v.(float32); ok {
			f = float64(single)
		}
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return nil, invalidValue("is not a finite number")
		}
		return c.appendFloat(b, f), nil
	case kindBytes:
		return change.AppendBytes(b, text), nil
	case kindDate, kindTime, kindDateTime, kindTimestamp:
		return appendTemporal(b, c.kind, text), nil
	case kindInet:
		if addr, err := netip.ParseAddr(string(text)); err == nil {
			text = addr.AppendTo(nil)
		}
	}

	text, err := e.charsets.decode(ctx, c.charset, text)
	if err != nil {
		return nil, err
	}
	switch {
	case c.kind != kindJSON:
		return rawjson.AppendString(b, text), nil
	case c.charset == "":
		return appendJSON(b, text)
	case !json.Valid(text):
		return nil, errInvalidJSON
	}
	return append(b, text...), nil // MariaDB stores JSON as text
}

// appendText appends a value of the library as text.
func appendText(b []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return b
	case []byte:
		return append(b, v...)
	case string:
		return append(b, v...)
	case int64:
		return strconv.AppendInt(b, v, 10)
	case int32:
		return strconv.AppendInt(b, int64(v), 10)
	case uint64:
		return strconv.AppendUint(b, v, 10)
	}
	return fmt.Append(b, v)
}

// appendTemporal appends MySQL's text without trailing zeros in the fraction, and in RFC 3339 if it has a
// valid date and a time.
func appendTemporal(b []byte, k kind, text []byte) []byte {
	if bytes.IndexByte(text, '.') >= 0 {
		text = bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
	}
	b = append(b, '"')
	start := len(b)
	b = append(b, text...)

	if n := len(time.DateOnly); len(text) > n && (k == kindDateTime || k == kindTimestamp) {
		if _, err := time.Parse(time.DateOnly, string(text[:n])); err == nil {
			b[start+n] = 'T'
			if k == kindTimestamp {
				b = append(b, 'Z')
			}
		}
	}
	return append(b, '"')
}

// appendJSON removes the differences between the server's and the library's text of a document: white
// space, and the escapes that encoding/json adds for HTML.
func appendJSON(b, text []byte) ([]byte, error) {
	if len(text) == 0 { // MySQL reads an empty document as null
		return append(b, "null"...), nil
	}
	var compact bytes.Buffer
	if json.Compact(&compact, text) != nil {
		return nil, errInvalidJSON
	}

	rest := compact.Bytes()
	for {
		i := bytes.IndexByte(rest, '\\')
		if i < 0 {
			return append(b, rest...), nil
		}
		b, rest = append(b, rest[:i]...), rest[i:]
		if plain, ok := htmlEscapes[string(rest[:min(6, len(rest))])]; ok {
			b, rest = append(b, plain...), rest[6:]
		} else {
			b, rest = append(b, rest[:2]...), rest[2:]
		}
	}
}

var htmlEscapes = map[string]string{`\u003c`: "<", `\u003e`: ">", `\u0026`: "&", `\u2028`: "\u2028", `\u2029`: "\u2029"}
