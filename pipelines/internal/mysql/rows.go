package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

type action uint8

const (
	actionUpsert action = iota
	actionUpdate        // of a row whose other columns are unknown
	actionDelete
	actionTruncate
)

// sinkRow is a record that is ready to be written.
type sinkRow struct {
	index  int // of the record
	action action
	table  *table
	// columns starts with those of the primary key. values has a parameter for each.
	columns []int
	values  []any
	size    int
}

// rowDecoder turns records into rows of the sink's tables.
type rowDecoder struct {
	database string
	target   tableName // sink.table, if it is set
	tables   map[tableName]*table
	origins  map[tableName]string // the schema whose changes go to a table
	parser   change.Parser
}

func newRowDecoder(s server) (d *rowDecoder, err error) {
	if s.database == "" {
		return nil, errors.New("the URL must name a database, as in mysql://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	d = &rowDecoder{database: s.database, tables: map[tableName]*table{}, origins: map[tableName]string{}}
	if name := s.env.Task.Spec.Sink.MySQL.Table; name != "" {
		d.target, err = parseTableName(name, s.database)
	}
	return d, err
}

// decode returns the rows of the good records, and the bad records. It reads each table's definition again.
func (d *rowDecoder) decode(
	ctx context.Context, c *conn, records []connector.Record,
) (rows []sinkRow, rejected connector.Rejected, err error) {
	defer d.parser.Reset()
	current, rekeyed := map[tableName]*table{}, map[tableName]bool{}
	for i := range records {
		parsed, err := d.parser.Parse(&records[i])
		if err == nil && parsed.Plain && d.target.name == "" {
			err = errors.New("the record is not a change of a table: name its table in " + sinkTableField)
		}
		if err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: err})
			continue
		}

		name, err := d.tableOf(&parsed)
		if err == nil && current[name] == nil {
			current[name], err = d.load(ctx, c, name)
		}
		if err == nil && parsed.Op == change.Delete && change.IsKeyChange(&records[i]) && !rekeyed[name] {
			rekeyed[name], err = true, allowKeyChange(ctx, c, name)
		}
		if err != nil {
			return nil, nil, err
		}

		row, err := current[name].row(&parsed)
		if err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: fmt.Errorf("table %s: %w", name, err)})
			continue
		}
		row.index = i
		rows = append(rows, row)
	}
	return rows, rejected, nil
}

func (d *rowDecoder) tableOf(c *change.Change) (tableName, error) {
	if d.target.name != "" {
		return d.target, nil
	}
	name := tableName{d.database, c.Table}
	if origin, ok := d.origins[name]; ok && origin != c.Schema {
		return name, fmt.Errorf("both %s.%s and %s.%[2]s would be written to %[4]s: use a pipeline and a database for each",
			origin, c.Table, c.Schema, name)
	}
	d.origins[name] = c.Schema
	return name, nil
}

func (d *rowDecoder) load(ctx context.Context, c *conn, name tableName) (*table, error) {
	t, err := describe(ctx, c, name, d.tables[name])
	if err != nil {
		return nil, err
	}
	if problem, found := t.sinkProblem(); found {
		return nil, problemError(problem)
	}
	d.tables[name] = t
	return t, nil
}

// row converts a change. It leaves out generated columns, which the server computes.
func (t *table) row(c *change.Change) (sinkRow, error) {
	row := sinkRow{table: t}
	switch {
	case c.Op == change.Truncate:
		row.action = actionTruncate
		return row, nil
	case c.Op == change.Delete:
		row.action = actionDelete
	case len(c.Unchanged) > 0:
		row.action = actionUpdate
	}

	values := make([]change.Field, len(t.columns))
	for _, f := range c.Key {
		if i := t.find(string(f.Name)); i >= 0 {
			values[i] = f
		}
	}
	seen := make([]bool, len(t.columns))
	for position, f := range c.Row {
		i := position
		if i >= len(t.columns) || t.columns[i].name != string(f.Name) {
			i = t.find(string(f.Name))
		}
		switch {
		case i < 0 && row.action == actionDelete:
		case i < 0:
			return row, fmt.Errorf("there is no column for the field %.80q: add one, or remove the field in a step", f.Name)
		case seen[i]:
			return row, fmt.Errorf("the column %s has two fields", t.columns[i].name)
		default:
			values[i], seen[i] = f, true
		}
	}

	row.columns = append(make([]int, 0, len(t.columns)), t.key...)
	for i := range t.columns {
		if values[i].Value != nil && row.action != actionDelete && !t.columns[i].generated && !slices.Contains(t.key, i) {
			row.columns = append(row.columns, i)
		}
	}
	row.values = make([]any, len(row.columns))
	for n, i := range row.columns {
		col := &t.columns[i]
		if values[i].Value == nil {
			return row, fmt.Errorf("the record lacks %s, which is part of the primary key", col.name)
		}
		var err error
		if row.values[n], err = col.parameter(values[i]); err != nil {
			return row, fmt.Errorf("the value %.60s does not fit the column %s %.80s: %w", values[i].Value, col.name, col.fullType, err)
		}
		size := len(values[i].Value)
		if b, ok := row.values[n].([]byte); ok {
			size = len(b)
		}
		row.size += size + parameterOverhead
	}
	return row, nil
}

// parameterOverhead covers the type and the length that the protocol sends with a parameter.
const parameterOverhead = 16
