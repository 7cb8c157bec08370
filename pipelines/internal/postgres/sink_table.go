package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/pipelines/internal/sqlvalue"
)

// sinkTable is what the sink knows of a target table.
type sinkTable struct {
	name    tableName
	columns map[string]*sinkColumn
	key     []*sinkColumn
	// ordered is set if foreign keys or triggers may tie the table to others.
	ordered bool
	triggers
	partitioned bool
	// filtered is set if row-level security applies to the sink's role.
	filtered bool
	maySkip  bool // see the constant
	hasRules bool
	// required has the columns without which even the upsert of an existing row may violate a constraint.
	required []string
	version  string // see tableVersion
	keyCheck sqlsink.Key

	shapes map[string]*rowShape
	last   [sqlsink.Truncate + 1]*rowShape
}

type sinkColumn struct {
	name     string
	declared string // type
	base     string // type without domain and length, because a cast to either would cut a value short
	value    *sqlvalue.Type

	generated, identity bool
}

// tableVersion changes if the table $1 is replaced, or any of its columns, constraints or triggers changes,
// or it starts to skip or alter rows.
const tableVersion = `concat(to_regclass($1)::oid, row_security_active(to_regclass($1)), ` + maySkip + `, ` + triggerModes + `,
	ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 ORDER BY attnum),
	ARRAY(SELECT xmin FROM pg_constraint WHERE conrelid = to_regclass($1) ORDER BY oid),
	ARRAY(SELECT xmin FROM pg_trigger WHERE tgrelid = to_regclass($1) ORDER BY tgname))`

// The name is compared too, because to_regclass cuts a long one short.
const describeSinkTable = `SELECT c.oid, c.relhastriggers OR c.relhasrules OR c.relhassubclass, k.condeferrable,
		c.relkind = 'p', row_security_active(c.oid), ` + tableVersion + `, ` + maySkip + `, ` + triggerModes + `, c.relhasrules
	FROM pg_class c LEFT JOIN pg_constraint k ON k.conrelid = c.oid AND k.contype = 'p'
	WHERE c.oid = to_regclass($1) AND c.relname = $2::text AND c.relkind IN ('r', 'p')`

// A partition may have constraints of its own.
const describeRequiredColumns = `SELECT DISTINCT attname FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
	WHERE attrelid = ANY ($1::oid || ARRAY(SELECT relid::oid FROM pg_partition_tree($1::oid))) AND attnum > 0
	AND ((attnotnull OR typtype = 'd') AND NOT atthasdef AND attidentity = ''
		OR EXISTS (SELECT FROM pg_constraint WHERE conrelid = attrelid AND contype = 'c' AND attnum = ANY (conkey)))`

const describeSinkColumns = `SELECT a.attname, format_type(a.atttypid, a.atttypmod), format_type(t.oid, -1), t.oid, t.typmod,
		a.attnotnull, a.attgenerated <> '', a.attidentity = 'a', a.attnum = ANY (k.conkey),
		CASE WHEN t.typname = 'citext' THEN 'citext' ELSE (SELECT collname FROM pg_collation WHERE oid = attcollation AND NOT collisdeterministic) END,
		t.typcategory IN ('S', 'E') OR t.typname = 'bytea',
		t.typcategory IN ('B', 'D', 'I', 'N', 'T') OR t.typname IN ('bit', 'uuid', 'macaddr', 'macaddr8')
	FROM pg_attribute a LEFT JOIN pg_constraint k ON k.conrelid = a.attrelid AND k.contype = 'p',
	LATERAL (
		WITH RECURSIVE d (oid, typmod) AS (
			SELECT a.atttypid, a.atttypmod
			UNION ALL SELECT typbasetype, typtypmod FROM d JOIN pg_type USING (oid) WHERE typtype = 'd')
		SELECT * FROM d JOIN pg_type USING (oid) WHERE typtype <> 'd') t
	WHERE a.attrelid = to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`

// loadSinkTable reads a table's definition. It returns nil if the table does not exist.
func loadSinkTable(ctx context.Context, conn *pgconn.PgConn, name tableName) (*sinkTable, error) {
	found, err := query(ctx, conn, describeSinkTable, quoteTable(name), name.Table)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	if found[0][2] == "t" {
		return nil, fmt.Errorf("the primary key of %s is deferrable, which PostgreSQL does not support in an upsert: make it NOT DEFERRABLE", name)
	}
	rows, err := query(ctx, conn, describeSinkColumns, quoteTable(name))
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
			t.key, t.keyCheck.Columns = append(t.key, c), append(t.keyCheck.Columns, c.keyColumn(comparisonOf(r)))
		}
	}
	t.keyCheck.Table = name.String()
	t.partitioned, t.filtered, t.version, t.maySkip = found[0][3] == "t", found[0][4] == "t", found[0][5], found[0][6] == "t"
	t.modes, t.hasRules = found[0][7], found[0][8] == "t"

	rows, err = query(ctx, conn, describeRequiredColumns, found[0][0])
	for _, r := range rows {
		t.required = append(t.required, r[0])
	}
	return t, err
}

// comparisonOf reads a row of describeSinkColumns.
func comparisonOf(r []string) connector.Column {
	return connector.Column{
		Name: r[0], BaseType: r[2], InKey: r[8] == "t", Text: r[10] == "t", Caseless: r[11] == "t", Pads: r[2] == "bpchar", Collation: r[9],
	}
}

func sourceColumns(ctx context.Context, env connector.Env, schema, name string) (columns []connector.Column, _ error) {
	rows, err := querySource(ctx, env, describeSinkColumns, tableName{Schema: schema, Table: name})
	for _, r := range rows {
		columns = append(columns, comparisonOf(r))
	}
	return columns, err
}

func (c *sinkColumn) keyColumn(rules connector.Column) sqlsink.KeyColumn {
	k := sqlsink.KeyColumn{Column: rules, Type: c.value, Declared: cmp.Or(rules.Collation, c.declared), Folds: rules.Collation != ""}
	k.Fix = "give it the source's type and collation, empty the table and recopy it"
	if rules.Pads { // also without a length
		k.Type = &sqlvalue.Type{Class: sqlvalue.Char}
	}
	return k
}

// only names the table for a statement that must reach its partitions, but not the tables that inherit from it.
func (t *sinkTable) only() string {
	if t.partitioned {
		return quoteTable(t.name)
	}
	return "ONLY " + quoteTable(t.name)
}

// wrap adds the table and the server's details to an error.
func (t *sinkTable) wrap(err error) error {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Detail != "" {
		return fmt.Errorf("table %s: %w: %.500s", t.name, err, e.Detail)
	}
	return fmt.Errorf("table %s: %w", t.name, err)
}

// rowShape is an action on a list of columns. Rows of one shape share a statement.
type rowShape struct {
	table   *sinkTable
	action  sqlsink.Action
	columns []*sinkColumn
	key     []int // indexes into columns; nil unless the whole primary key is there
	sql     string

	// partial is set if the table stores other columns too, and incomplete if it requires one of them.
	partial, incomplete bool
	// renumbered is the condition that an identity column outside the key changes, or "".
	renumbered string
}

// shape returns the shape of a row with these fields. An error means that the record is bad.
func (t *sinkTable) shape(action sqlsink.Action, fields []change.Field) (*rowShape, error) {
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
		s.prepare()
		t.shapes[string(id)] = s
	}
	t.last[action] = s
	return s, nil
}

// prepare derives the other fields from the action and the columns.
func (s *rowShape) prepare() {
	for _, c := range s.table.key {
		s.key = append(s.key, slices.Index(s.columns, c))
	}
	if slices.Contains(s.key, -1) {
		s.key = nil
	}

	for name, c := range s.table.columns {
		if s.lacks(c) {
			s.partial, s.incomplete = true, s.incomplete || slices.Contains(s.table.required, name)
		}
	}
	if s.key != nil {
		s.renumbered = s.list("t.%[1]s <> v.c%[2]d::%[3]s", " OR ", func(c *sinkColumn) bool { return c.identity && !s.inKey(c) })
	}
	s.sql = s.statement()
}

func (s *rowShape) lacks(c *sinkColumn) bool { return c.stored() && !slices.Contains(s.columns, c) }

func (s *rowShape) inKey(c *sinkColumn) bool { return slices.Contains(s.table.key, c) }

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

func (c *sinkColumn) assignable() bool { return !c.generated && !c.identity }

// values returns a relation v of text columns c1, c2 and so on, whose parameters are an array for each.
func (s *rowShape) values() string {
	return "unnest(" + s.list("$%[2]d::text[]", ", ", nil) + ") AS v (" + s.list("c%[2]d", ", ", nil) + ")"
}

// match returns the condition that a row t of the table has the key of a row of values.
func (s *rowShape) match() string { return s.list("t.%[1]s = v.c%[2]d::%[3]s", " AND ", s.inKey) }

// update returns a statement that sets some columns. Without any, it only counts the rows.
func (s *rowShape) update(columns func(*sinkColumn) bool, where string) string {
	if set := s.list("%[1]s = v.c%[2]d::%[3]s", ", ", columns); set != "" {
		return "UPDATE " + s.table.only() + " t SET " + set + " FROM " + s.values() + " WHERE " + where
	}
	return "SELECT FROM " + s.table.only() + " t, " + s.values() + " WHERE " + where
}

// statement returns the SQL for any number of rows with different keys.
func (s *rowShape) statement() string {
	updatable := func(c *sinkColumn) bool { return c.assignable() && !s.inKey(c) }
	switch s.action {
	case sqlsink.Truncate:
		return ""
	case sqlsink.Delete:
		return "DELETE FROM " + s.table.only() + " t USING " + s.values() + " WHERE " + s.match()
	case sqlsink.Update:
		return s.update(updatable, s.match())
	}

	insert := "INSERT INTO " + quoteTable(s.table.name) + " (" + s.list("%[1]s", ", ", (*sinkColumn).stored) +
		") OVERRIDING SYSTEM VALUE SELECT " + s.list("v.c%[2]d::%[3]s", ", ", (*sinkColumn).stored) + " FROM " + s.values()
	if s.key == nil {
		return insert
	}
	if s.incomplete { // PostgreSQL checks the constraints of the new row before it looks for a conflict
		insert += " WHERE NOT EXISTS (SELECT FROM " + s.table.only() + " t WHERE " + s.match() + ")"
	}

	insert += " ON CONFLICT (" + s.list("%[1]s", ", ", s.inKey) + ") DO "
	action, returning := "NOTHING", ""
	if set := s.list("%[1]s = excluded.%[1]s", ", ", updatable); set != "" {
		action, returning = "UPDATE SET "+set, " RETURNING 1"
	}
	update := s.update(updatable, s.match())
	switch {
	case !s.incomplete:
		return insert + action
	case !s.table.maySkip:
		return "WITH updated AS (" + update + ") " + insert + action
	default: // both kinds of rows must be counted
		return "WITH updated AS (" + update + returning + "), inserted AS (" + insert + action + " RETURNING 1) " +
			"SELECT FROM updated UNION ALL SELECT FROM inserted"
	}
}
