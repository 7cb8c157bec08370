package postgres

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"unicode/utf8"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// valueFormat is how the text of a value becomes JSON.
type valueFormat uint8

const (
	asString valueFormat = iota
	asNumber
	asBoolean
	asBase64
	asJSON
	asTimestamp
	asBits
	asPadded
	asMoney
)

// changeType returns what a sink must know about values of the format.
func (f valueFormat) changeType() change.Type {
	switch f {
	case asBase64:
		return change.Bytes
	case asJSON:
		return change.Document
	case asBits:
		return change.BitString
	case asPadded:
		return change.Padded
	case asMoney:
		return change.Money
	}
	return change.Literal
}

// builtinTypes are the types of pg_catalog whose values are not plain strings.
var builtinTypes = []struct {
	oid    uint32
	name   string
	format valueFormat
}{
	{16, "bool", asBoolean},
	{17, "bytea", asBase64},
	{20, "int8", asNumber},
	{21, "int2", asNumber},
	{23, "int4", asNumber},
	{26, "oid", asNumber},
	{114, "json", asJSON},
	{700, "float4", asNumber},
	{701, "float8", asNumber},
	{790, "money", asMoney},
	{1042, "bpchar", asPadded},
	{1114, "timestamp", asTimestamp},
	{1184, "timestamptz", asTimestamp},
	{1560, "bit", asBits},
	{1562, "varbit", asBits},
	{1700, "numeric", asNumber},
	{3802, "jsonb", asJSON},
}

func formatOf(oid uint32) valueFormat {
	for _, t := range builtinTypes {
		if t.oid == oid {
			return t.format
		}
	}
	return asString
}

// The states of a datum, with the letters that pgoutput uses.
const (
	datumText   = 't'
	datumNull   = 'n'
	datumAbsent = 'u' // an unchanged large value, or a column outside the replica identity
)

// datum is one column of a row. Its text belongs to the connection's buffer.
type datum struct {
	state byte
	text  []byte
}

type tuple []datum

// textDatum converts a value of a result, in which nil is NULL.
func textDatum(value []byte) datum {
	if value == nil {
		return datum{state: datumNull}
	}
	return datum{datumText, value}
}

type layoutColumn struct {
	name   string
	format valueFormat
	key    bool
}

// layout is the columns of a table at one time.
type layout struct {
	name    tableName
	columns []layoutColumn
	changes *change.Table
}

func newLayout(pipeline string, name tableName, columns []layoutColumn) *layout {
	typed := make([]change.Column, len(columns))
	var key []int
	for i, c := range columns {
		typed[i] = change.Column{Name: c.name, Type: c.format.changeType()}
		if c.key {
			key = append(key, i)
		}
	}
	return &layout{name: name, columns: columns, changes: change.NewTable(pipeline, name.Schema, name.Table, typed, key)}
}

// encoder turns tuples into records, and reuses its memory.
type encoder struct {
	before, after change.Row
	binary        []byte
	err           error // why the current record is bad
}

// record returns a change. Either tuple may be nil. A row that is too large becomes a bad record with
// only its key.
func (e *encoder) record(l *layout, op change.Op, id string, before, after tuple, more ...mqapi.Header) connector.Record {
	e.err = nil
	var r connector.Record
	size := before.size() + after.size()
	if size <= 2*api.MaxRecordBytes { // no value shrinks to half of its text
		r = l.changes.Record(op, id, e.row(&e.before, l, before, false), e.row(&e.after, l, after, false), more...)
		size = len(r.Data)
	}
	if size > api.MaxRecordBytes {
		if after != nil {
			before = after
		}
		r = l.changes.Record(op, id, e.row(&e.before, l, before, true), nil, more...)
		e.err = fmt.Errorf("a row of %s has %d bytes, and the limit is %d; this record has only its key", l.name, size, api.MaxRecordBytes)
	}

	r.Err = e.err
	if size > 1<<20 {
		*e = encoder{} // releases large buffers
	}
	return r
}

func (t tuple) size() (n int) {
	for i := range t {
		n += len(t[i].text)
	}
	return n
}

func (e *encoder) row(row *change.Row, l *layout, t tuple, onlyKey bool) *change.Row {
	if t == nil {
		return nil
	}
	row.Reset()
	for i := range t {
		switch column := &l.columns[i]; {
		case t[i].state == datumAbsent, onlyKey && !column.key:
		case t[i].state == datumNull:
			row.JSON = append(row.JSON, "null"...)
		default:
			var ok bool
			if row.JSON, ok = e.appendValue(row.JSON, column.format, t[i].text); !ok {
				row.JSON = change.AppendBytes(row.JSON, t[i].text)
				e.err = fmt.Errorf("column %s of %s is not valid UTF-8; this record has it in base64", column.name, l.name)
			}
		}

		if l.columns[i].format == asJSON && t[i].state == datumText {
			row.EndDocument()
		} else {
			row.End()
		}
	}
	return row
}

// appendValue appends a value as JSON. What has no form of its own there, such as NaN, infinity or a
// year BC, stays the database's text. It returns false for text that is not UTF-8.
func (e *encoder) appendValue(b []byte, format valueFormat, text []byte) (_ []byte, ok bool) {
	n := len(text)
	switch {
	case n == 0:
	case format == asNumber && text[n-1]-'0' <= 9, format == asJSON && utf8.Valid(text):
		return append(b, text...), true
	case format == asBoolean && text[0] == 't':
		return append(b, "true"...), true
	case format == asBoolean:
		return append(b, "false"...), true
	case format == asBase64 && n >= len(`\x`):
		var err error
		if e.binary, err = hex.AppendDecode(e.binary[:0], text[len(`\x`):]); err == nil {
			return change.AppendBytes(b, e.binary), true
		}
	case format == asTimestamp && n >= len("2006-01-02 15:04:05") && text[10] == ' ' && text[n-1] != 'C':
		clock, zoned := bytes.CutSuffix(text[11:], []byte("+00"))
		b = append(append(append(append(b, '"'), text[:10]...), 'T'), clock...)
		if zoned {
			b = append(b, 'Z')
		}
		return append(b, '"'), true
	}
	return change.AppendString(b, text)
}
