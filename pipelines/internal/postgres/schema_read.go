package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/ddl"
)

// ReadCatalog describes the tables that the source reads. The server need not be ready for replication.
func ReadCatalog(ctx context.Context, env connector.Env) (catalog *ddl.Catalog, err error) {
	db := &session{env: env}
	defer db.close()

	server, err := readServerFacts(ctx, newSlot(db))
	if err != nil {
		return nil, err
	}
	found, err := selectTables(ctx, db, server, publicationState{})
	if err != nil {
		return nil, err
	}
	if len(found.problems) > 0 {
		return nil, problemError(found.problems[0])
	}

	err = db.use(ctx, func(conn *pgconn.PgConn) error {
		catalog = &ddl.Catalog{Dialect: ddl.PostgreSQL, Skipped: len(found.skipped)}
		r := catalogReader{conn: conn, catalog: catalog, types: map[uint32]*catalogType{}}
		return r.read(ctx, found.tables)
	})
	return catalog, err
}

// catalogReader fills a catalog.
type catalogReader struct {
	conn    *pgconn.PgConn
	catalog *ddl.Catalog
	types   map[uint32]*catalogType // by OID
}

func (r *catalogReader) read(ctx context.Context, tables []*sourceTable) error {
	// With this search path, the server qualifies every name that is not built in.
	if err := r.conn.Exec(ctx, "BEGIN READ ONLY; SET LOCAL search_path = pg_catalog").Close(); err != nil {
		return err
	}
	for _, t := range tables {
		if err := r.readTable(ctx, t); err != nil {
			return fmt.Errorf("table %s: %w", t.name, err)
		}
	}
	return r.conn.Exec(ctx, "COMMIT").Close()
}

// decode runs a query that describes one object in JSON.
func (r *catalogReader) decode(ctx context.Context, sql string, oid uint32, into any) error {
	rows, err := query(ctx, r.conn, sql, fmt.Sprint(oid))
	if err != nil {
		return err
	}
	if len(rows) == 0 || rows[0][0] == "" {
		return fmt.Errorf("the object with OID %d was dropped while its definition was read: try again", oid)
	}
	return json.Unmarshal([]byte(rows[0][0]), into)
}

// catalogColumn is the definition of a column.
type catalogColumn struct {
	typeUse
	NotNull         bool
	Collation       string // as SQL, if it is not the default
	CustomCollation bool

	Expression string   // of a generated column
	Inputs     []string // the columns that the expression reads
	Custom     bool     // whether it needs a user-defined object other than the types of its table's columns
}

// From PostgreSQL 15 on, the dependencies of a generated column belong to its row in pg_attrdef. From 18 on,
// a NOT NULL constraint may be NOT VALID.
const catalogColumnsSQL = `
SELECT json_agg(json_build_object(
	'Name', a.attname, 'OID', a.atttypid::int8, 'Modifier', a.atttypmod, 'SQL', format_type(a.atttypid, a.atttypmod),
	'NotNull', a.attnotnull AND NOT EXISTS (
		SELECT FROM pg_constraint WHERE conrelid = a.attrelid AND contype = 'n' AND conkey[1] = a.attnum AND NOT convalidated),
	'Collation', quote_ident(c.collname), 'CustomCollation', c.collnamespace <> 'pg_catalog'::regnamespace,
	'Expression', pg_get_expr(e.adbin, e.adrelid), 'Inputs', uses.inputs, 'Custom', uses.custom) ORDER BY a.attnum)
FROM pg_attribute a
LEFT JOIN pg_collation c ON c.oid = a.attcollation AND c.collprovider <> 'd'
LEFT JOIN pg_attrdef e ON e.adrelid = a.attrelid AND e.adnum = a.attnum AND a.attgenerated <> '',
LATERAL (
	SELECT json_agg(i.attname) FILTER (WHERE i.attname IS NOT NULL) AS inputs,
		bool_or(i.attname IS NULL AND NOT (d.refclassid = 'pg_collation'::regclass AND d.refobjid < 16384)) AS custom
	FROM pg_depend d
	LEFT JOIN pg_attribute i ON i.attrelid = a.attrelid AND (d.refclassid, d.refobjid, d.refobjsubid) IN (
		('pg_class'::regclass, i.attrelid, i.attnum), ('pg_type'::regclass, i.atttypid, 0))
	WHERE e.oid IS NOT NULL AND (d.classid, d.objid, d.objsubid) IN (
		('pg_attrdef'::regclass, e.oid, 0), ('pg_class'::regclass, a.attrelid, a.attnum))) uses
WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped`

func (r *catalogReader) readTable(ctx context.Context, source *sourceTable) error {
	var columns []catalogColumn
	if err := r.decode(ctx, catalogColumnsSQL, source.OID, &columns); err != nil {
		return err
	}
	columns = slices.DeleteFunc(columns, func(c catalogColumn) bool {
		i := source.column(c.Name)
		return i < 0 || source.Columns[i].excluded
	})

	t := ddl.Table{Schema: source.name.Schema, Name: source.name.Table, Key: source.Key}
	if source.Kind == "p" {
		t.Note("The source table is partitioned. This table receives the rows of all partitions")
	}
	for i := range columns {
		if err := r.addColumn(ctx, &t, &columns[i]); err != nil {
			return err
		}
	}

	unavailable := func(name string) bool { return t.Column(name) == nil || t.Column(name).Native.SQL == "" }
	for _, c := range columns {
		if c.Custom || slices.ContainsFunc(c.Inputs, unavailable) {
			t.Note("left out, because it is generated with a function, type or column that the target lacks", c.Name)
			t.Columns = slices.DeleteFunc(t.Columns, func(other ddl.Column) bool { return other.Name == c.Name })
		}
	}
	r.catalog.Tables = append(r.catalog.Tables, t)
	return nil
}

func (r *catalogReader) addColumn(ctx context.Context, t *ddl.Table, c *catalogColumn) error {
	declared, err := r.readType(ctx, c.OID)
	if err != nil {
		return err
	}

	column := ddl.Column{Name: c.Name, Type: r.portableType(c.typeUse), NotNull: c.NotNull, Expression: c.Expression}
	switch {
	case !declared.reproducible:
		t.Note("stored as text, because the type "+c.SQL+" depends on other objects of the source", c.Name)
	case c.CustomCollation:
		t.Note("the user-defined collation "+c.Collation+" is left out", c.Name)
		column.Native = ddl.Native{SQL: c.SQL}
	default:
		column.Native = ddl.Native{SQL: c.SQL, Collation: c.Collation}
	}
	t.Columns = append(t.Columns, column)
	return nil
}
