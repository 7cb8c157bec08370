package postgres

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/tableset"
)

const (
	// firstChunkRows is small, because the size of a table's rows is not known yet.
	firstChunkRows = 64
	// directChunkRows limits a chunk that goes straight into PostgreSQL. The target idles while the sink and the
	// cluster each sync a commit, so fewer commits make the copy faster.
	directChunkRows = 10_000
)

var errColumnsChanged = errors.New("the table's columns keep changing")

// copyPosition is the last row that was copied.
type copyPosition struct {
	Table   int      `json:"table"`             // the plan's Number
	Columns []string `json:"columns,omitempty"` // of the primary key
	Key     [][]byte `json:"key,omitempty"`     // their values as text; none at the start of a table
}

// copier reads tables in chunks, in the order of their primary keys. Each chunk is one statement, which
// is complete before its records are returned, so a blocked sink holds no snapshot and no lock.
type copier struct {
	db        *session
	selection *tableset.Selection

	number   int // of the copy
	table    *sourceTable
	limit    int // rows of the next chunk
	idPrefix string
	fields   []int   // for each column of a record, its index in a result
	key      []int   // for each column of the primary key, its index in a result
	layout   *layout // made from the first result
	types    []uint32
	encoder  encoder
}

// read returns the chunk after a position, and the position after the chunk.
func (c *copier) read(ctx context.Context, table *sourceTable, at copyPosition) (records []connector.Record, next copyPosition, err error) {
	if c.table == nil || c.number != at.Table {
		c.use(table, at.Table)
	}
	for range 3 {
		err = c.db.use(ctx, func(conn *pgconn.PgConn) error {
			records, next, err = c.chunk(ctx, conn, at)
			return err
		})
		if !errors.Is(err, errColumnsChanged) && sqlState(err) != stateUndefinedColumn {
			break
		}

		table, err := describeSource(ctx, c.db, c.selection, table.name)
		if err != nil {
			return nil, at, err
		}
		if len(table.Key) == 0 {
			return nil, at, errors.New("the table no longer has a primary key: add one")
		}
		c.use(table, at.Table)
	}
	return records, next, err
}

func (c *copier) use(table *sourceTable, number int) {
	task := &c.db.env.Task
	*c = copier{
		db:        c.db,
		selection: c.selection,
		number:    number,
		table:     table,
		limit:     min(firstChunkRows, c.db.env.MaxRecords()),
		idPrefix:  fmt.Sprintf("%s-%d-r%d-", task.ID, task.Epoch, number),
	}
	for _, column := range table.published() {
		c.fields = append(c.fields, table.column(column.Name))
	}
	for _, name := range table.Key {
		c.key = append(c.key, table.column(name))
	}
}

func (c *copier) statement(after bool) string {
	order := make([]string, len(c.table.Key))
	for i, name := range c.table.Key {
		// With USING, the order and the comparison find their operators the same way. They would
		// disagree for a type such as citext whose schema is not on the search path.
		order[i] = quoteIdentifier(name) + " USING <"
	}
	where := ""
	if after {
		where = " WHERE " + c.table.compareKey(c.table.Key, ">")
	}
	return fmt.Sprintf("SELECT * FROM %s%s ORDER BY %s LIMIT %d", c.table.from(), where, strings.Join(order, ", "), c.limit)
}

func (c *copier) chunk(ctx context.Context, conn *pgconn.PgConn, at copyPosition) ([]connector.Record, copyPosition, error) {
	if !slices.Equal(at.Columns, c.table.Key) {
		at.Key = nil // the table starts, or starts over under another primary key
	}
	result := conn.ExecParams(ctx, c.statement(len(at.Key) > 0), at.Key, nil, nil, nil)
	if !c.describe(result.FieldDescriptions()) {
		if _, err := result.Close(); err != nil {
			return nil, at, err
		}
		return nil, at, errColumnsChanged
	}

	records := make([]connector.Record, 0, c.limit)
	next := copyPosition{Table: at.Table, Columns: c.table.Key, Key: make([][]byte, len(c.key))}
	row, size := make(tuple, len(c.fields)), 0
	for size < api.MaxBatchBytes && result.NextRow() {
		values := result.Values()
		if len(values) != len(c.types) {
			_, _ = result.Close()
			return nil, at, errMalformed
		}
		for i, field := range c.fields {
			row[i] = textDatum(values[field])
		}
		for i, field := range c.key {
			next.Key[i] = append(next.Key[i][:0], values[field]...)
			if next.Key[i] == nil {
				next.Key[i] = []byte{} // nil would be NULL
			}
		}
		records = append(records, c.encoder.record(c.layout, change.Read, c.id(next.Key), nil, row))
		size += records[len(records)-1].Size()
	}
	if _, err := result.Close(); err != nil { // discards the rows that did not fit
		return nil, at, err
	}

	if size < api.MaxBatchBytes && len(records) < c.limit {
		return records, copyPosition{Table: at.Table + 1}, nil
	}
	fit := len(records) * (api.MaxBatchBytes * 3 / 4) / size
	c.limit = max(1, min(fit, 4*c.limit, maxChunkRows(&c.db.env)))
	return records, next, nil
}

// maxChunkRows returns how many rows a chunk may have. It keeps to the usual size of a batch where a larger one
// could fail: steps may multiply the records beyond one commit, a batch has already been too large, or a
// user is skipping bad records, of which a pipeline remembers only one usual batch.
func maxChunkRows(env *connector.Env) int {
	task := &env.Task
	direct := task.Spec.Sink.Postgres != nil && len(task.Spec.Steps) == 0
	if direct && env.MaxRecords() == api.MaxBatchRecords && len(task.Skipped) == 0 {
		return directChunkRows
	}
	return env.MaxRecords()
}

// describe reports whether a result has the expected columns. It takes their types from the result,
// where a domain appears as its base type.
func (c *copier) describe(fields []pgconn.FieldDescription) bool {
	if !slices.EqualFunc(fields, c.table.Columns, func(f pgconn.FieldDescription, column sourceColumn) bool { return f.Name == column.Name }) {
		return false
	}
	if c.layout != nil {
		return slices.EqualFunc(fields, c.types, func(f pgconn.FieldDescription, oid uint32) bool { return f.DataTypeOID == oid })
	}

	for _, f := range fields {
		c.types = append(c.types, f.DataTypeOID)
	}
	columns := make([]layoutColumn, len(c.fields))
	for i, field := range c.fields {
		columns[i] = layoutColumn{name: fields[field].Name, format: formatOf(fields[field].DataTypeOID), key: slices.Contains(c.key, field)}
	}
	c.layout = newLayout(c.db.env.Task.Pipeline, c.table.name, columns)
	return true
}

// id depends on the row's key alone, because its place in a chunk may differ when it is read again.
func (c *copier) id(key [][]byte) string {
	b := make([]byte, 0, 128)
	for _, value := range key {
		b = append(append(b, value...), 0)
	}
	sum := sha256.Sum256(b)
	return string(hex.AppendEncode(append(b[:0], c.idPrefix...), sum[:16]))
}
