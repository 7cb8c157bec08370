package postgres

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/internal/sleep"
)

var errColumnGone = errors.New("the row's key has changed, and its unchanged large values cannot be read because the table's columns have changed since")

// relation is a table as the stream describes it: as it was when the changes that follow were made.
type relation struct {
	*layout
	table *sourceTable // as it is now
}

// decodeRelation handles the message that precedes a table's first change, and the first after each
// change of its definition.
func (d *decoder) decodeRelation(ctx context.Context, m *cursor) error {
	oid, name, identity := m.uint32(), tableName{m.string(), m.string()}, m.byte()
	var columns []layoutColumn
	var types []uint32
	for count := m.uint16(); count > 0 && m.err == nil; count-- {
		column := layoutColumn{key: m.byte()&1 != 0, name: m.string()}
		typ := m.uint32()
		m.uint32() // type modifier
		var isDomain bool
		if column.format, isDomain = d.domains[typ]; !isDomain {
			column.format = formatOf(typ)
		}
		columns, types = append(columns, column), append(types, typ)
	}
	if m.err != nil {
		return m.err
	}

	// The table may have had another name, or the name another table.
	i := slices.IndexFunc(d.tables, func(t *sourceTable) bool { return t.OID == oid })
	if i < 0 {
		i = slices.IndexFunc(d.tables, func(t *sourceTable) bool { return t.name == name })
	}
	if i < 0 {
		d.relations[oid] = nil
		return nil
	}
	table, err := describeSource(ctx, d.db, d.tables[i].name)
	if err != nil {
		return err
	}

	// Only the default replica identity marks the primary key. With another, the catalog must say.
	if identity != 'd' || !slices.ContainsFunc(columns, func(c layoutColumn) bool { return c.key }) {
		if !markKey(columns, types, table, identity) && !markKey(columns, types, d.tables[i], identity) {
			return needsReset(d.db.env,
				"the log has changes of table %s that lack its primary key, because the key or the replica identity was changed", table.name)
		}
	}
	d.relations[oid] = &relation{newLayout(d.db.env.Task.Pipeline, table.name, columns), table}
	return nil
}

// markKey replaces the marks of the replica identity with those of a table's primary key. It changes
// nothing and returns false if changes will not have that key.
func markKey(columns []layoutColumn, types []uint32, table *sourceTable, identity byte) bool {
	var key []int
	published := table.published()
	for place, c := range published {
		if !slices.Contains(table.Key, c.Name) {
			continue
		}
		i := slices.IndexFunc(columns, func(column layoutColumn) bool { return column.name == c.Name })
		if i < 0 && place < len(columns) && types[place] == c.Type && table.column(columns[place].name) < 0 {
			i = place // renamed since
		}
		if i < 0 || identity == 'i' && !columns[i].key {
			return false
		}
		key = append(key, i)
	}
	if len(key) == 0 {
		return false
	}

	for i := range columns {
		columns[i].key = slices.Contains(key, i)
	}
	return true
}

// fetchUnchanged reads a row's absent values from the table. They may be newer than the change, in which
// case a later change repeats them. If the row is gone they stay absent, and a later change deletes it.
func (d *decoder) fetchUnchanged(ctx context.Context, r *relation, row tuple) error {
	if err := d.awaitVisible(ctx); err != nil {
		return err
	}

	var names []string
	var key [][]byte
	for i, column := range r.columns {
		if column.key {
			names, key = append(names, column.name), append(key, row[i].text)
		}
	}
	sql := "SELECT * FROM " + r.table.from() + " WHERE " + r.table.compareKey(names, "=") + " LIMIT 1"
	var result *pgconn.Result
	err := d.db.use(ctx, func(conn *pgconn.PgConn) error {
		result = conn.ExecParams(ctx, sql, key, nil, nil, nil).Read()
		return result.Err
	})
	if sqlState(err) == stateUndefinedColumn {
		return errColumnGone
	}
	if err != nil || len(result.Rows) == 0 {
		return err
	}

	for i, column := range r.columns {
		if row[i].state != datumAbsent {
			continue
		}
		field := slices.IndexFunc(result.FieldDescriptions, func(f pgconn.FieldDescription) bool {
			return f.Name == column.name && formatOf(f.DataTypeOID) == column.format
		})
		if field < 0 || field >= len(result.Rows[0]) {
			return errColumnGone
		}
		row[i] = textDatum(result.Rows[0][field])
	}
	return nil
}

// awaitVisible waits until queries see the current transaction. Its commit reaches the stream first,
// and much earlier if it waits for a synchronous standby.
func (d *decoder) awaitVisible(ctx context.Context) error {
	const sql = "SELECT pid FROM pg_locks WHERE locktype = 'transactionid' AND transactionid = $1::xid AND mode = 'ExclusiveLock'"
	for !d.visible {
		holders, err := d.db.query(ctx, sql, strconv.FormatUint(uint64(d.xid), 10))
		if err != nil {
			return err
		}
		if d.visible = len(holders) == 0; !d.visible {
			if !sleep.For(ctx, pollInterval) {
				return ctx.Err()
			}
		}
	}
	return nil
}
