package mysql

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"uuid"

	protocol "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"nekoq/pipelines/connector"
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

	// bad makes each change a bad record. If the rows are unreadable, each event becomes one without them.
	bad        error
	unreadable bool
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

// newLayout checks the table as it was logged, and so after each change of its definition.
func (f *follower) newLayout(ctx context.Context, t *followedTable, m *replication.TableMapEvent) (*layout, error) {
	if len(m.ColumnName) == 0 {
		return nil, f.env.NeedsReset("a change of table %s was logged without column names: keep binlog_row_metadata=FULL", t)
	}
	if err := f.refresh(ctx, t); err != nil {
		return nil, err
	}

	l, err := f.loggedColumns(ctx, t, m)
	if err == nil && !l.unreadable && t.selected {
		err = l.exclude(f.selection, t.table)
	}
	if err != nil {
		return nil, err
	}
	if t.selected {
		if err := f.first.Plan.CheckLookalike(f.selection.Selection, t.tableName, columnNames(l.columns)); err != nil {
			return nil, connector.Permanent(err) // the log keeps these rows, even if the table is dropped
		}
	}

	for _, i := range m.PrimaryKey {
		l.key = append(l.key, slices.Index(l.indexes, int(i)))
	}

	switch {
	case l.unreadable:
	case len(l.key) == 0:
		l.bad = fmt.Errorf("table %s had no primary key at the time of the change: add one%s", t, f.recopyAdvice())
	case slices.Contains(l.key, -1):
		l.unreadable = true
		if l.bad == nil {
			l.bad = fmt.Errorf("table %s had an excluded column in its primary key", t)
		}
	case t.tableType == "SYSTEM VERSIONED":
		l.bad = fmt.Errorf("table %s is system-versioned, which is not supported", t)
	}
	if l.unreadable {
		l.columns = nil
		l.key = nil
	}
	l.changes = change.NewTable(f.env.Task.Pipeline, t.Schema, t.Table, changeColumns(l.columns), l.key)
	return l, nil
}

// exclude removes the excluded columns. If one was not logged, it may have had another name, so the columns
// that the table no longer has are withheld too.
func (l *layout) exclude(s selection, current *table) error {
	missing := s.checkColumns(&table{tableName: current.tableName, columns: l.columns}) != nil
	if err := s.checkColumns(current); missing && err != nil && len(current.columns) > 0 {
		return err
	}

	for i, c := range slices.Backward(l.columns) {
		if !s.Excludes(current.tableName, c.name) {
			if !missing || current.find(c.name) >= 0 {
				continue
			}
			l.bad = fmt.Errorf("column %s of table %s is withheld, because it may be an excluded column under an earlier name",
				c.name, current)
		}
		l.columns = slices.Delete(l.columns, i, i+1)
		l.indexes = slices.Delete(l.indexes, i, i+1)
		l.normalize = slices.Delete(l.normalize, i, i+1)
	}
	return nil
}

// loggedColumns returns a layout that has only its columns.
func (f *follower) loggedColumns(ctx context.Context, t *followedTable, m *replication.TableMapEvent) (*layout, error) {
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
			bad := fmt.Errorf("column %s of table %s was logged with the unsupported type %d", name, t, m.ColumnType[i])
			return &layout{bad: bad, unreadable: true}, nil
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
	return l, nil
}

// refresh reads the table's current definition. Only that tells MariaDB's JSON from text, and its UUID and
// INET types from BINARY, and has the decimals of a FLOAT(M,D).
func (f *follower) refresh(ctx context.Context, t *followedTable) error {
	if !t.selected {
		return nil
	}
	return f.session.do(ctx, func(c *conn) error {
		current, err := describe(ctx, c, t.tableName, t.table)
		if err == nil {
			t.table = current
		} else if !isMissing(err) {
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
		return kindUUID, func(v any) any { return uuid.UUID(pad(v)).String() }
	case declared == kindInet && (length == 4 || length == 16):
		return kindInet, func(v any) any {
			addr, _ := netip.AddrFromSlice(pad(v))
			return addr.String()
		}
	}
	return kindBytes, func(v any) any { return pad(v) }
}
