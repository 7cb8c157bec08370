package mysql

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	protocol "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"nekoq/pipelines/internal/change"
)

// layout describes a table's rows at the time they were logged, whatever has been altered since.
type layout struct {
	changes *change.Table
	columns []column
	key     []int
	// For each column: its index in a logged row, and nil or a function that converts a logged value to
	// what a copy would read.
	indexes   []int
	normalize []func(any) any
}

var loggedKinds = map[byte]kind{
	protocol.MYSQL_TYPE_TINY: kindInteger, protocol.MYSQL_TYPE_SHORT: kindInteger, protocol.MYSQL_TYPE_INT24: kindInteger,
	protocol.MYSQL_TYPE_LONG: kindInteger, protocol.MYSQL_TYPE_LONGLONG: kindInteger,
	protocol.MYSQL_TYPE_BIT: kindBit, protocol.MYSQL_TYPE_YEAR: kindYear, protocol.MYSQL_TYPE_NEWDECIMAL: kindDecimal,
	protocol.MYSQL_TYPE_FLOAT: kindFloat, protocol.MYSQL_TYPE_DOUBLE: kindDouble,
	protocol.MYSQL_TYPE_STRING: kindText, protocol.MYSQL_TYPE_VARCHAR: kindText, protocol.MYSQL_TYPE_BLOB: kindText,
	protocol.MYSQL_TYPE_JSON: kindJSON, protocol.MYSQL_TYPE_GEOMETRY: kindBytes,
	protocol.MYSQL_TYPE_DATE: kindDate, protocol.MYSQL_TYPE_TIME2: kindTime,
	protocol.MYSQL_TYPE_DATETIME2: kindDateTime, protocol.MYSQL_TYPE_TIMESTAMP2: kindTimestamp,
}

func (f *follower) newLayout(ctx context.Context, t *followedTable, m *replication.TableMapEvent) (*layout, error) {
	if len(m.ColumnName) == 0 {
		return nil, needsReset(f.env, "a change of table %s was logged without column names: keep binlog_row_metadata=FULL", t)
	}
	if len(m.PrimaryKey) == 0 {
		return nil, needsReset(f.env, "table %s had no primary key when transaction %s changed it", t, f.tx.gtid)
	}
	if err := f.refresh(ctx, t); err != nil {
		return nil, err
	}

	// The server logs a collation for a VECTOR as for a BLOB, which the library does not expect.
	for i, loggedType := range m.ColumnType {
		if loggedType == protocol.MYSQL_TYPE_VECTOR {
			m.ColumnType[i] = protocol.MYSQL_TYPE_BLOB
			defer func() { m.ColumnType[i] = loggedType }()
		}
	}
	collations, enums, sets := map[int]uint64{}, m.EnumStrValueMap(), m.SetStrValueMap()
	maps.Copy(collations, m.CollationMap())
	maps.Copy(collations, m.EnumSetCollationMap())

	l := &layout{}
	for i, name := range m.ColumnNameString() {
		current := t.find(name)
		if current < 0 && (strings.HasPrefix(name, "DB_ROW_HASH_") || strings.HasPrefix(name, "!hidden!")) {
			continue // belongs to an index
		}

		c := column{name: name, kind: loggedKinds[m.ColumnType[i]], scale: -1}
		if c.kind == 0 {
			return nil, needsReset(f.env, "column %s of table %s was logged with the unsupported type %d", name, t, m.ColumnType[i])
		}
		if id, ok := collations[i]; ok {
			var err error
			if c.charset, err = f.encoder.charsets.ofCollation(ctx, id); err != nil {
				return nil, err
			}
		}
		var declared kind
		if current >= 0 {
			declared = t.columns[current].kind
		}

		var normalize func(any) any
		switch {
		case m.IsEnumColumn(i):
			c.kind, normalize = kindEnum, enumLabel(enums[i])
		case m.IsSetColumn(i):
			c.kind, normalize = kindSet, setLabels(sets[i], c.charset)
		case c.kind == declared && (c.kind == kindFloat || c.kind == kindDouble):
			c.precision, c.scale = t.columns[current].precision, t.columns[current].scale
		case c.kind == kindBit:
			c.precision = int(m.ColumnMeta[i]>>8*8 + m.ColumnMeta[i]&0xff) // whole bytes, and further bits
			normalize = func(v any) any { return uint64(v.(int64)) }
		case c.charset == "binary" && m.ColumnType[i] == protocol.MYSQL_TYPE_STRING:
			c.kind, normalize = fixedBinary(int(m.ColumnMeta[i]&0xff), declared)
		case c.charset == "binary":
			c.kind = kindBytes
		case c.kind == kindText && declared == kindJSON:
			c.kind = kindJSON
		}
		l.columns, l.indexes, l.normalize = append(l.columns, c), append(l.indexes, i), append(l.normalize, normalize)
	}

	for _, i := range m.PrimaryKey {
		l.key = append(l.key, slices.Index(l.indexes, int(i)))
	}
	l.changes = change.NewTable(f.env.Task.Pipeline, t.schema, t.name, changeColumns(l.columns), l.key)
	return l, nil
}

// refresh reads the table's current definition. Only that tells MariaDB's JSON from text, and its UUID and
// INET types from BINARY, and has the decimals of a FLOAT(M,D).
func (f *follower) refresh(ctx context.Context, t *followedTable) error {
	return f.session.do(ctx, func(c *conn) error {
		current, err := describe(ctx, c, t.tableName, t.table)
		if err == nil {
			t.table = current
		} else if errorCode(err) != protocol.ER_NO_SUCH_TABLE {
			return err
		}
		return nil
	})
}

func enumLabel(labels []string) func(any) any {
	return func(v any) any {
		if n := v.(int64); n > 0 {
			return labels[n-1]
		}
		return "" // the server's substitute for an invalid value
	}
}

func setLabels(labels []string, charset string) func(any) any {
	comma := cmp.Or(wideCommas[charset], ",")
	return func(v any) any {
		var members []string
		for bit, label := range labels {
			if v.(int64)>>bit&1 != 0 {
				members = append(members, label)
			}
		}
		return strings.Join(members, comma)
	}
}

var wideCommas = map[string]string{"ucs2": "\x00,", "utf16": "\x00,", "utf16le": ",\x00", "utf32": "\x00\x00\x00,"}

// fixedBinary restores the trailing zero bytes that the binary log omits.
func fixedBinary(length int, declared kind) (kind, func(any) any) {
	pad := func(v any) []byte {
		b := make([]byte, length)
		copy(b, v.(string))
		return b
	}

	switch {
	case declared == kindUUID && length == 16:
		return kindUUID, func(v any) any { return formatUUID(pad(v)) }
	case declared == kindInet && (length == 4 || length == 16):
		return kindInet, func(v any) any {
			addr, _ := netip.AddrFromSlice(pad(v))
			return addr.String()
		}
	}
	return kindBytes, func(v any) any { return pad(v) }
}

func formatUUID(b []byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
