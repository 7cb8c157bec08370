package mysql

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/change"
)

// cursor reads a table in chunks, in the order of its primary key. It holds nothing open between chunks.
type cursor struct {
	table *table
	// after has the last key that was read: a number as its digits, and a string as its stored bytes.
	after [][]byte
	// limit is the number of rows to request. It adapts, so that few rows exceed a chunk's bytes.
	limit int
}

const firstChunkRows = 16

// next passes the rows of one chunk to emit, which returns the bytes that it keeps. During the call,
// after is the row's key. Call describe in the same transaction first.
func (cur *cursor) next(ctx context.Context, c *conn, e *encoder, emit func(row *change.Row, bad error) int) (done bool, err error) {
	cur.limit = cmp.Or(cur.limit, firstChunkRows)
	sql, args, err := cur.query()
	if err != nil {
		return false, err
	}

	var row change.Row
	columns := cur.table.columns
	received, kept, size := 0, 0, 0
	err = c.stream(ctx, sql, args, func(values []protocol.FieldValue) error {
		received++
		if size >= api.MaxBatchBytes {
			return nil
		}
		bad, err := e.encodeRow(ctx, &row, columns, func(i int) any { return values[i].Value() })
		if err != nil {
			return err
		}

		cur.after = make([][]byte, len(cur.table.key))
		for i := range cur.after {
			cur.after[i] = appendText([]byte{}, values[len(columns)+i].Value())
		}
		kept, size = kept+1, size+emit(&row, bad)
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("read table %s: %w", cur.table, err)
	}

	done = received == kept && kept < cur.limit
	cur.limit = kept
	if size < api.MaxBatchBytes/2 {
		cur.limit = min(2*kept, api.MaxBatchRecords)
	}
	return done, nil
}

// query selects all columns and then the key's columns once more, in the form in which they are sorted.
func (cur *cursor) query() (sql string, args []any, err error) {
	t := cur.table
	var selected, order, alternatives []string
	for i := range t.columns {
		selected = append(selected, t.columns[i].selector())
	}

	// The server uses the index for (a > ?) OR (a = ? AND b > ?), but not always for (a, b) > (?, ?).
	var equal string
	var prefix []any
	for i, index := range t.key {
		c := &t.columns[index]
		name, direction, beyond := quote(c.name), "", " > "
		if t.descending[i] {
			direction, beyond = " DESC", " < "
		}
		selected, order = append(selected, c.keySelector()), append(order, name+direction)
		if cur.after == nil {
			continue
		}

		placeholder, arg, err := c.keyParameter(cur.after[i])
		if err != nil {
			return "", nil, fmt.Errorf("the position in table %s: %w", t, err)
		}
		prefix = append(prefix, arg)
		alternatives, args = append(alternatives, "("+equal+name+beyond+placeholder+")"), append(args, prefix...)
		equal += name + " = " + placeholder + " AND "
	}

	sql = "SELECT " + strings.Join(selected, ", ") + " FROM " + t.quoted()
	if cur.after != nil {
		sql += " WHERE " + strings.Join(alternatives, " OR ")
	}
	return sql + " ORDER BY " + strings.Join(order, ", ") + " LIMIT ?", append(args, cur.limit), nil
}

// selector returns the expression that yields a column's value for the encoder.
func (c *column) selector() string {
	name := quote(c.name)
	switch {
	case c.kind == kindBit:
		return "CAST(" + name + " AS UNSIGNED)"
	case c.kind == kindDate, c.kind == kindTime, c.kind == kindDateTime, c.kind == kindTimestamp:
		return "CAST(" + name + " AS CHAR)"
	case c.length > api.MaxRecordBytes: // enough to notice that a value is too large
		return "LEFT(" + name + ", " + strconv.Itoa(api.MaxRecordBytes+1) + ")"
	}
	return name
}

func (c *column) keySelector() string {
	if c.kind == kindEnum || c.kind == kindSet {
		return "CAST(" + quote(c.name) + " AS UNSIGNED)"
	}
	return c.selector()
}

// keyParameter returns an expression with one parameter that compares as the column does. A plain string
// would be compared with a number in floating point.
func (c *column) keyParameter(value []byte) (placeholder string, arg any, err error) {
	switch c.kind {
	case kindInteger, kindBit, kindYear, kindEnum, kindSet:
		arg, err = parseInteger(string(value))
		return "?", arg, err
	case kindFloat, kindDouble:
		arg, err = strconv.ParseFloat(string(value), 64)
		return "?", arg, err
	case kindBytes:
		return "UNHEX(?)", hex.EncodeToString(value), nil
	case kindText, kindJSON:
		return "CONVERT(UNHEX(?) USING " + quote(c.charset) + ") COLLATE " + quote(c.collation), hex.EncodeToString(value), nil
	}
	return c.placeholder(), string(value), nil
}

// placeholder returns the expression for a parameter that is compared with the column.
func (c *column) placeholder() string {
	if c.kind == kindDecimal {
		return "CAST(? AS DECIMAL(65, " + strconv.Itoa(c.scale) + "))"
	}
	return "?"
}

func parseInteger(text string) (any, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	return strconv.ParseUint(text, 10, 64)
}
