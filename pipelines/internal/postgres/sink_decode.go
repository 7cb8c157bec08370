package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// maxPrepared limits the statements that a connection keeps from one batch to the next.
const maxPrepared = 2048

// sinkRow is a record that is ready for its table.
type sinkRow struct {
	index int // in the batch
	shape *rowShape
	cells [][]byte // input text for each column of the shape; nil is NULL
	fresh bool     // the table probably does not have the key yet
}

// rowDecoder turns records into rows, by the definitions of the tables on one connection.
type rowDecoder struct {
	env    connector.Env
	target tableName // sink.table, if it is set

	conn     *pgconn.PgConn
	tables   map[tableName]*sinkTable // by the name that records use
	prepared map[string]string        // names of statements by SQL

	parser change.Parser
	rows   []sinkRow
	cells  [][]byte
}

func newRowDecoder(env connector.Env) (d *rowDecoder, err error) {
	d = &rowDecoder{env: env}
	if table := env.Task.Spec.Sink.Postgres.Table; table != "" {
		d.target, err = parseTableName(table)
	}
	return d, err
}

// forget starts over with a connection that has no prepared statements.
func (d *rowDecoder) forget(conn *pgconn.PgConn) {
	d.conn, d.tables, d.prepared = conn, map[tableName]*sinkTable{}, map[string]string{}
}

// release drops the references to the last records. Their rows become invalid.
func (d *rowDecoder) release() {
	d.parser.Reset()
	clear(d.rows)
	clear(d.cells)
	d.rows, d.cells = d.rows[:0], d.cells[:0]
}

// prepare returns the name of a prepared statement.
func (d *rowDecoder) prepare(ctx context.Context, sql string) (string, error) {
	name, ok := d.prepared[sql]
	if !ok {
		name = "s" + strconv.Itoa(len(d.prepared))
		if _, err := d.conn.Prepare(ctx, name, sql, nil); err != nil {
			return "", err
		}
		d.prepared[sql] = name
	}
	return name, nil
}

// table returns the target for the changes of a source table.
func (d *rowDecoder) table(ctx context.Context, source tableName) (*sinkTable, error) {
	if t := d.tables[source]; t != nil {
		return t, nil
	}

	name := source
	t, err := loadSinkTable(ctx, d.conn, name)
	if t == nil && err == nil && d.target.name == "" && d.env.Task.Spec.Source.MySQL != nil {
		name.schema = "public" // a MySQL database rarely has a schema of the same name
		t, err = loadSinkTable(ctx, d.conn, name)
	}
	if err != nil {
		return nil, err
	}
	if t == nil {
		return nil, fmt.Errorf("the table %s does not exist in the sink's database: create it, or name another in sink.postgres.table", name)
	}
	for other, known := range d.tables {
		if known.name == name {
			return nil, fmt.Errorf("both %s and %s would be written to %s: create a schema for each", other, source, name)
		}
	}

	// The definition is read again after the guard is prepared, so that no change falls between the two.
	guard, err := d.prepare(ctx, "SELECT * FROM "+name.quoted()+" WHERE false")
	if err == nil {
		t, err = loadSinkTable(ctx, d.conn, name)
	}
	if err != nil {
		return nil, fmt.Errorf("table %s: %w", name, err)
	}
	if t == nil {
		return nil, fmt.Errorf("the table %s was dropped", name)
	}
	t.guard, d.tables[source] = guard, t
	return t, nil
}

// decode returns the rows of the good records, which are valid until the next call, and the bad records.
func (d *rowDecoder) decode(ctx context.Context, records []connector.Record) ([]sinkRow, connector.Rejected, error) {
	d.release()
	var rejected connector.Rejected
	var rekeyed []*sinkTable
	for i := range records {
		c, name, err := d.parse(&records[i])
		if err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: err})
			continue
		}

		t, err := d.table(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		if len(t.key) == 0 && (!c.Plain || c.Op == change.Delete) {
			return nil, nil, fmt.Errorf("the table %s needs a primary key to receive changes: add one", t.name)
		}
		if c.Op == change.Delete && change.IsKeyChange(&records[i]) && !slices.Contains(rekeyed, t) {
			if err := d.allowKeyChange(ctx, t.name); err != nil {
				return nil, nil, err
			}
			rekeyed = append(rekeyed, t)
		}

		row, err := d.row(t, &c)
		if err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: t.wrap(err)})
			continue
		}
		row.index = i
		d.rows = append(d.rows, row)
	}
	return d.rows, rejected, nil
}

// parse returns a record's change and the table for it. An error means that the record is bad.
func (d *rowDecoder) parse(r *connector.Record) (c change.Change, name tableName, err error) {
	if c, err = d.parser.Parse(r); err != nil {
		return c, name, err
	}

	name = d.target
	switch {
	case name.name == "" && c.Plain:
		return c, name, errors.New("the record is not a change of a row, so it names no table: set sink.postgres.table")
	case name.name == "":
		name = tableName{schema: c.Schema, name: c.Table}
		if name.schema == "" {
			name.schema = "public"
		}
	case c.Op == change.Truncate && len(d.sourceTables()) > 1:
		return c, name, fmt.Errorf("truncating %s would also remove the rows of the other source tables: filter out the type %s",
			name, r.Attribute("type"))
	}
	if name.name == positionsTable || strings.ContainsRune(name.schema, 0) || strings.ContainsRune(name.name, 0) {
		return c, name, fmt.Errorf("a pipeline cannot write to the table %.200q", name)
	}
	return c, name, nil
}

func (d *rowDecoder) sourceTables() []string {
	switch source := &d.env.Task.Spec.Source; {
	case source.Postgres != nil:
		return source.Postgres.Tables
	case source.MySQL != nil:
		return source.MySQL.Tables
	}
	return nil
}

// row converts a change. An error means that the record is bad.
func (d *rowDecoder) row(t *sinkTable, c *change.Change) (sinkRow, error) {
	action, fields := actionUpsert, c.Row
	switch {
	case c.Op == change.Truncate:
		action = actionTruncate
	case c.Op == change.Delete && c.Plain:
		action, fields = actionDelete, t.keyFields(c.Row)
	case c.Op == change.Delete:
		action, fields = actionDelete, t.keyFields(c.Key)
	case len(c.Unchanged) > 0:
		action = actionUpdate
		for _, f := range c.Key {
			if slices.Contains(c.Unchanged, string(f.Name)) {
				fields = append(fields, f)
			}
		}
	}

	shape, err := t.shape(action, fields)
	switch {
	case err != nil:
		return sinkRow{}, err
	case action == actionTruncate:
	case shape.key == nil && (!c.Plain || action == actionDelete):
		return sinkRow{}, errors.New("the record lacks a column of the table's primary key")
	case action == actionUpsert && !slices.ContainsFunc(shape.columns, (*sinkColumn).stored):
		return sinkRow{}, errors.New("the record has no field to store")
	}

	start := len(d.cells)
	for i, column := range shape.columns {
		cell, err := column.input(fields[i])
		if err != nil && (!column.generated || action == actionDelete) {
			return sinkRow{}, fmt.Errorf("column %s of type %s: %w", quoteIdentifier(column.name), column.declared, err)
		}
		d.cells = append(d.cells, cell)
	}
	return sinkRow{shape: shape, cells: d.cells[start:], fresh: c.Op <= change.Insert}, nil
}

// keyFields removes the fields that are not in the primary key.
func (t *sinkTable) keyFields(fields []change.Field) []change.Field {
	return slices.DeleteFunc(fields, func(f change.Field) bool { return !slices.Contains(t.key, t.columns[string(f.Name)]) })
}
