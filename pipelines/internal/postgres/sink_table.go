package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

// sinkTable is what the sink knows of a target table.
type sinkTable struct {
	name    tableName
	columns map[string]*sinkColumn
	key     []*sinkColumn
	// ordered is set if foreign keys or triggers may tie the table to others.
	ordered bool
	// guard names a prepared statement that locks the table's definition and fails if its columns have changed.
	guard string

	shapes map[string]*rowShape
	last   [actionCount]*rowShape
}

type sinkColumn struct {
	name     string
	declared string // type
	base     string // type without domain and length, because a cast to either would cut a value short
	value    *sqlvalue.Type

	generated, identity bool
}

const describeSinkTable = `SELECT c.oid, c.relhastriggers OR c.relhasrules OR c.relhassubclass, k.condeferrable
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	LEFT JOIN pg_constraint k ON k.conrelid = c.oid AND k.contype = 'p'
	WHERE n.nspname = $1::text AND c.relname = $2::text AND c.relkind IN ('r', 'p')`

const describeSinkColumns = `SELECT a.attname, format_type(a.atttypid, a.atttypmod), format_type(t.oid, -1), t.oid, t.typmod,
		a.attnotnull, a.attgenerated <> '', a.attidentity = 'a', a.attnum = ANY (k.conkey)
	FROM pg_attribute a LEFT JOIN pg_constraint k ON k.conrelid = a.attrelid AND k.contype = 'p',
	LATERAL (
		WITH RECURSIVE d (oid, typmod) AS (
			SELECT a.atttypid, a.atttypmod
			UNION ALL SELECT typbasetype, typtypmod FROM d JOIN pg_type USING (oid) WHERE typtype = 'd')
		SELECT * FROM d JOIN pg_type USING (oid) WHERE typtype <> 'd') t
	WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`

// loadSinkTable reads a table's definition. It returns nil if the table does not exist.
func loadSinkTable(ctx context.Context, conn *pgconn.PgConn, name tableName) (*sinkTable, error) {
	found, err := query(ctx, conn, describeSinkTable, name.schema, name.name)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	if found[0][2] == "t" {
		return nil, fmt.Errorf("the primary key of %s is deferrable, which PostgreSQL does not support in an upsert: make it NOT DEFERRABLE", name)
	}
	rows, err := query(ctx, conn, describeSinkColumns, found[0][0])
	if err != nil {
		return nil, err
	}

	t := &sinkTable{name: name, ordered: found[0][1] == "t", columns: map[string]*sinkColumn{}, shapes: map[string]*rowShape{}}
	for _, r := range rows {
		c := &sinkColumn{name: r[0], declared: r[1], base: r[2], generated: r[6] == "t", identity: r[7] == "t"}
		if c.value, err = loadValueType(ctx, conn, r[3], r[4], 0); err != nil {
			return nil, fmt.Errorf("column %s: %w", quoteIdentifier(c.name), err)
		}
		c.value.NullIsJSON = r[5] == "t" && c.value.IsJSON()
		t.columns[c.name] = c
		if r[8] == "t" {
			t.key = append(t.key, c)
		}
	}
	return t, nil
}

// wrap adds the table and the server's details to an error.
func (t *sinkTable) wrap(err error) error {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Detail != "" {
		return fmt.Errorf("table %s: %w: %.500s", t.name, err, e.Detail)
	}
	return fmt.Errorf("table %s: %w", t.name, err)
}

// sinkAction is what a row does to its table.
type sinkAction uint8

const (
	actionUpsert sinkAction = iota // or an insert, if the row lacks the key
	actionUpdate                   // keeps the other columns
	actionDelete
	actionTruncate
	actionCount
)

// rowShape is an action on a list of columns. Rows of one shape share a statement.
type rowShape struct {
	table   *sinkTable
	action  sinkAction
	columns []*sinkColumn
	key     []int // indexes into columns; nil unless the whole primary key is there
	sql     string
}

// shape returns the shape of a row with these fields. An error means that the record is bad.
func (t *sinkTable) shape(action sinkAction, fields []change.Field) (*rowShape, error) {
	sameName := func(c *sinkColumn, f change.Field) bool { return c.name == string(f.Name) }
	if last := t.last[action]; last != nil && slices.EqualFunc(last.columns, fields, sameName) {
		return last, nil
	}

	s := &rowShape{table: t, action: action}
	id := []byte{byte(action)}
	for _, f := range fields {
		c := t.columns[string(f.Name)]
		if c == nil {
			return nil, fmt.Errorf("there is no column %.100q: add it, or remove the field in a step", f.Name)
		}
		if slices.Contains(s.columns, c) {
			return nil, fmt.Errorf("the field %q appears twice", f.Name)
		}
		s.columns, id = append(s.columns, c), append(append(id, f.Name...), 0)
	}

	if known := t.shapes[string(id)]; known != nil {
		s = known
	} else {
		for _, c := range t.key {
			s.key = append(s.key, slices.Index(s.columns, c))
		}
		if slices.Contains(s.key, -1) {
			s.key = nil
		}
		s.sql, t.shapes[string(id)] = s.statement(), s
	}
	t.last[action] = s
	return s, nil
}

// list formats each column that keep accepts. The arguments of the format are the column's name, its
// number, its base type and its declared type.
func (s *rowShape) list(format, separator string, keep func(*sinkColumn) bool) string {
	var items []string
	for i, c := range s.columns {
		if keep == nil || keep(c) {
			items = append(items, fmt.Sprintf(format, quoteIdentifier(c.name), i+1, c.base, c.declared))
		}
	}
	return strings.Join(items, separator)
}

func (c *sinkColumn) stored() bool { return !c.generated }

// values returns a relation v of text columns c1, c2 and so on, whose parameters are an array for each.
func (s *rowShape) values() string {
	return "unnest(" + s.list("$%[2]d::text[]", ", ", nil) + ") AS v (" + s.list("c%[2]d", ", ", nil) + ")"
}

// statement returns the SQL for any number of rows with different keys, or "" if there is nothing to do.
func (s *rowShape) statement() string {
	table := s.table.name.quoted()
	inKey := func(c *sinkColumn) bool { return slices.Contains(s.table.key, c) }
	updatable := func(c *sinkColumn) bool { return !c.generated && !c.identity && !inKey(c) }
	match := s.list("t.%[1]s = v.c%[2]d::%[3]s", " AND ", inKey)

	switch s.action {
	case actionDelete:
		return "DELETE FROM " + table + " t USING " + s.values() + " WHERE " + match
	case actionUpdate:
		if set := s.list("%[1]s = v.c%[2]d::%[3]s", ", ", updatable); set != "" {
			return "UPDATE " + table + " t SET " + set + " FROM " + s.values() + " WHERE " + match
		}
	case actionUpsert:
		insert := "INSERT INTO " + table + " (" + s.list("%[1]s", ", ", (*sinkColumn).stored) + ") OVERRIDING SYSTEM VALUE SELECT " +
			s.list("v.c%[2]d::%[3]s", ", ", (*sinkColumn).stored) + " FROM " + s.values()
		if s.key == nil {
			return insert
		}
		insert += " ON CONFLICT (" + s.list("%[1]s", ", ", inKey) + ") DO "
		if set := s.list("%[1]s = excluded.%[1]s", ", ", updatable); set != "" {
			return insert + "UPDATE SET " + set
		}
		return insert + "NOTHING"
	}
	return ""
}
