package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

const (
	// minCopyRows is the number of rows from which COPY saves more than its round trip costs.
	minCopyRows = 32
	// copyPauseBatches is how long COPY is not tried after it has failed.
	copyPauseBatches = 100
)

// groupRows returns runs of rows that have one shape, or that are all truncates. The rows of a table
// keep their order. A row overtakes rows of other tables only if none of the tables is ordered.
func groupRows(rows []sinkRow) [][]sinkRow {
	var runs [][]sinkRow
	open := map[*sinkTable]int{} // the last run of each table, if rows may still join it
	for len(rows) > 0 {
		shape := rows[0].shape
		truncate := shape.action == actionTruncate
		n := 1
		for n < len(rows) && (rows[n].shape == shape || truncate && rows[n].shape.action == actionTruncate) {
			n++
		}
		run := rows[:n:n]
		rows = rows[n:]

		if truncate || shape.table.ordered {
			clear(open)
			runs = append(runs, run)
		} else if i, ok := open[shape.table]; ok && runs[i][0].shape == shape {
			runs[i] = append(runs[i], run...)
		} else {
			open[shape.table] = len(runs)
			runs = append(runs, run)
		}
	}
	return runs
}

// distinctPrefix returns how many rows from the start have different keys, as one statement requires.
func distinctPrefix(rows []sinkRow) int {
	shape := rows[0].shape
	if len(rows) == 1 || shape.key == nil || shape.action == actionDelete {
		return len(rows)
	}

	seen := map[string]struct{}{}
	var key []byte
	for n, row := range rows {
		key = key[:0]
		for _, i := range shape.key {
			key = append(append(key, row.cells[i]...), 0)
		}
		if _, ok := seen[string(key)]; ok {
			return n
		}
		seen[string(key)] = struct{}{}
	}
	return len(rows)
}

// statementQueue collects statements for one round trip.
type statementQueue struct {
	batch pgconn.Batch
	rows  [][]sinkRow // of each statement
}

func (q *statementQueue) add(sql string) {
	q.batch.ExecParams(sql, nil, nil, nil, nil)
	q.rows = append(q.rows, nil)
}

// apply writes rows within the open transaction, and then runs the final statements.
func (s *sink) apply(ctx context.Context, rows []sinkRow, mayCopy bool, final ...string) error {
	var q statementQueue
	for _, run := range groupRows(rows) {
		var err error
		switch shape := run[0].shape; {
		case shape.action == actionTruncate:
			q.add(truncateStatement(run))
		case mayCopy && shape.action == actionUpsert && len(run) >= minCopyRows &&
			!slices.ContainsFunc(run, func(r sinkRow) bool { return !r.fresh }):
			if err = s.flush(ctx, &q); err == nil {
				err = s.copyRows(ctx, run)
			}
		case shape.sql != "":
			err = s.enqueue(ctx, &q, run)
		}
		if err != nil {
			return err
		}
	}

	for _, sql := range final {
		if sql != "" {
			q.add(sql)
		}
	}
	return s.flush(ctx, &q)
}

func (s *sink) enqueue(ctx context.Context, q *statementQueue, run []sinkRow) error {
	shape := run[0].shape
	name, err := s.decoder.prepare(ctx, shape.sql)
	if err != nil {
		return shape.table.wrap(err)
	}
	for len(run) > 0 {
		n := distinctPrefix(run)
		var params [][]byte
		params, s.buffer = columnArrays(s.buffer[:0], run[:n])
		q.batch.ExecPrepared(name, params, []int16{pgtype.BinaryFormatCode}, nil)
		q.rows, run = append(q.rows, run[:n]), run[n:]
	}
	return nil
}

func (s *sink) flush(ctx context.Context, q *statementQueue) error {
	if len(q.rows) == 0 {
		return nil
	}
	defer func() { *q = statementQueue{} }()

	results, err := s.conn.ExecBatch(ctx, &q.batch).ReadAll()
	if err != nil {
		return err
	}
	for i, result := range results {
		// After an initial copy, such an update may be for a row that was deleted before the copy reached it.
		rows := q.rows[i]
		if missing := len(rows) - int(result.CommandTag.RowsAffected()); missing > 0 && rows[0].shape.action == actionUpdate {
			s.env.Logger.Warn("skipped updates of rows that the sink does not have, because they lack their unchanged columns",
				"table", rows[0].shape.table.name.String(), "rows", missing)
		}
	}
	return nil
}

// columnArrays encodes rows of one shape as a text[] in binary format for each column.
func columnArrays(b []byte, rows []sinkRow) (params [][]byte, buffer []byte) {
	for column := range rows[0].shape.columns {
		start := len(b)
		// Dimensions, a flag for NULLs that the server ignores, element type, length and lower bound.
		for _, word := range [...]uint32{1, 1, pgtype.TextOID, uint32(len(rows)), 1} {
			b = binary.BigEndian.AppendUint32(b, word)
		}
		for _, row := range rows {
			if cell := row.cells[column]; cell == nil {
				b = binary.BigEndian.AppendUint32(b, 0xffffffff)
			} else {
				b = append(binary.BigEndian.AppendUint32(b, uint32(len(cell))), cell...)
			}
		}
		params = append(params, b[start:])
	}
	return params, b
}

// copyEscapes has the letter that follows the backslash, for each byte that COPY's text format escapes.
var copyEscapes = [256]byte{'\\': '\\', '\t': 't', '\n': 'n', '\r': 'r'}

// copyRows inserts rows of one shape, at a fraction of the cost of an upsert. It fails if a key exists.
func (s *sink) copyRows(ctx context.Context, rows []sinkRow) error {
	shape := rows[0].shape
	b := s.buffer[:0]
	for _, row := range rows {
		for i, column := range shape.columns {
			if column.stored() {
				b = append(appendCopyCell(b, row.cells[i]), '\t')
			}
		}
		b[len(b)-1] = '\n'
	}
	s.buffer = b

	sql := "COPY " + shape.table.name.quoted() + " (" + shape.list("%[1]s", ", ", (*sinkColumn).stored) + ") FROM STDIN"
	_, err := s.conn.CopyFrom(ctx, bytes.NewReader(b), sql)
	if err != nil {
		s.copyPause = copyPauseBatches
	}
	return err
}

func appendCopyCell(b, cell []byte) []byte {
	if cell == nil {
		return append(b, `\N`...)
	}
	start := 0
	for i, c := range cell {
		if letter := copyEscapes[c]; letter != 0 {
			b, start = append(append(b, cell[start:i]...), '\\', letter), i+1
		}
	}
	return append(b, cell[start:]...)
}

// truncateStatement empties tables. TRUNCATE fails for a table that a foreign key refers to, so those
// are emptied by one DELETE statement, whose constraints are checked at its end.
func truncateStatement(rows []sinkRow) string {
	var tables, deletes []string
	ordered := false
	for i, row := range rows {
		t := row.shape.table
		if name := t.name.quoted(); !slices.Contains(tables, name) {
			tables, deletes = append(tables, name), append(deletes, fmt.Sprintf("d%d AS (DELETE FROM %s)", i, name))
			ordered = ordered || t.ordered
		}
	}
	if ordered {
		return "WITH " + strings.Join(deletes, ", ") + " SELECT"
	}
	return "TRUNCATE " + strings.Join(tables, ", ")
}
