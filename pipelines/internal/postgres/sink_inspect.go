package postgres

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
)

// inspector describes rows as the server prints them. Expected values are first cast to the types of
// their columns. Columns that no record has are not compared.
type inspector struct {
	decoder *rowDecoder
	seen    map[*sinkColumn]bool
	content []byte
}

func openInspector(ctx context.Context, env connector.Env) (connector.Inspector, error) {
	d, err := newRowDecoder(env)
	if err != nil {
		return nil, err
	}
	conn, err := connect(ctx, env, env.Task.Spec.Sink.Postgres.URL.Value, false)
	if err != nil {
		return nil, err
	}
	d.forget(conn)

	// These are scanned even if the source has no row for them.
	for _, name := range d.KnownTargets() {
		if _, err := d.table(ctx, name); err != nil {
			disconnect(conn)
			return nil, err
		}
	}
	return &inspector{decoder: d, seen: map[*sinkColumn]bool{}}, nil
}

func (in *inspector) Close() error {
	disconnect(in.decoder.conn)
	return nil
}

func (in *inspector) Expect(ctx context.Context, records []connector.Record, emit func(string, []byte)) error {
	rows, rejected, err := in.decoder.decode(ctx, records)
	if err != nil {
		return err
	}
	for _, run := range groupRows(rows) {
		shape := run[0].shape
		if shape.action != sqlsink.Upsert {
			return fmt.Errorf("the record %s updates or deletes rows of %s: only a source of whole rows can be verified",
				records[run[0].index].Attribute("id"), shape.table.name)
		}
		if shape.key == nil {
			return fmt.Errorf("the rows of %s cannot be verified without a primary key that every record has", shape.table.name)
		}
		for _, c := range shape.columns {
			in.seen[c] = c.stored()
		}

		invalid, err := sqlsink.Bisect(run, func(rows []sinkRow) error { return in.expect(ctx, rows, emit) }, isDataError, sinkRow.reject)
		if err != nil {
			return shape.table.wrap(err)
		}
		rejected = append(rejected, invalid...)
	}

	// The sink cannot have these, so they show as missing.
	for _, r := range rejected {
		emit(fmt.Sprintf("record %s (%v)", records[r.Index].Attribute("id"), r.Err), nil)
	}
	return nil
}

// expect emits all rows or none.
func (in *inspector) expect(ctx context.Context, rows []sinkRow, emit func(string, []byte)) error {
	shape := rows[0].shape
	params, _ := columnArrays(nil, rows)
	sql := "SELECT " + shape.list("v.c%[2]d::%[4]s", ", ", nil) + " FROM " + shape.values()
	result := in.decoder.conn.ExecParams(ctx, sql, params, nil, []int16{pgtype.BinaryFormatCode}, nil).Read()
	if result.Err != nil {
		return result.Err
	}

	order := columnOrder(shape)
	for _, values := range result.Rows {
		emit(in.entry(shape, order, values))
	}
	return nil
}

func (in *inspector) Scan(ctx context.Context, emit func(string, []byte)) error {
	for _, t := range in.decoder.tables {
		if len(t.key) == 0 {
			return fmt.Errorf("the rows of %s cannot be verified without a primary key", t.name)
		}
		shape := &rowShape{table: t, columns: slices.Clone(t.key)}
		for i := range t.key {
			shape.key = append(shape.key, i)
		}
		for _, c := range t.columns {
			if in.seen[c] && !slices.Contains(t.key, c) {
				shape.columns = append(shape.columns, c)
			}
		}

		sql := "SELECT " + shape.list("%[1]s", ", ", nil) + " FROM " + t.only()
		if err := in.scan(in.decoder.conn.ExecParams(ctx, sql, nil, nil, nil, nil), shape, emit); err != nil {
			return t.wrap(err)
		}
	}
	return nil
}

func (in *inspector) scan(result *pgconn.ResultReader, shape *rowShape, emit func(string, []byte)) error {
	order := columnOrder(shape)
	for result.NextRow() {
		emit(in.entry(shape, order, result.Values()))
	}
	_, err := result.Close()
	return err
}

// columnOrder returns the indexes of the columns to compare, sorted by name.
func columnOrder(shape *rowShape) (order []int) {
	for i, c := range shape.columns {
		if c.stored() {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int { return strings.Compare(shape.columns[a].name, shape.columns[b].name) })
	return order
}

var escapeEntryKey = strings.NewReplacer("%", "%25", "/", "%2F")

// entry returns a row's key, such as public.orders/7, and its content. NULL equals an absent field.
func (in *inspector) entry(shape *rowShape, order []int, values [][]byte) (key string, content []byte) {
	key = shape.table.name.String()
	for _, i := range shape.key {
		key += "/" + escapeEntryKey.Replace(string(values[i]))
	}

	b := in.content[:0]
	for _, i := range order {
		if values[i] != nil {
			b = append(append(b, shape.columns[i].name...), 0)
			b = append(binary.AppendUvarint(b, uint64(len(values[i]))), values[i]...)
		}
	}
	in.content = b
	return key, b
}
