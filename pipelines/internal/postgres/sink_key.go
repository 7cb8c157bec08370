package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/internal/sqlsink"
)

// compareKeys queues queries for a stored key that the table takes for the key of one of the rows, although its text
// differs, as "A" does from "a" in a citext column. An upsert leaves such a stored key as it is.
//
// Call it before a statement that removes keys, and after any other.
func (s *sinkSession) compareKeys(ctx context.Context, rows []sinkRow) error {
	shape := rows[0].shape
	key := &shape.table.keyCheck

	for n, index := range shape.key {
		column := &key.Columns[n]
		if !needsServerComparison(column) {
			continue
		}

		params, _ := columnArrays(nil, rows)
		err := s.add(ctx, shape.mismatchedKeys(column, index), params, func(r *pgconn.Result) error {
			if len(r.Rows) == 0 {
				return nil
			}
			written := string(r.Rows[0][0])
			stored := string(r.Rows[0][1])
			return key.Mismatch(&s.env, column, written, stored)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// needsServerComparison reports whether a column may merge keys in a way that only the server knows.
func needsServerComparison(k *sqlsink.KeyColumn) bool {
	if !k.Loose {
		return false
	}
	if k.Collation != "" {
		return true
	}
	return !k.Text && !k.IsParsed() // sqlsink checks the padding of texts and the formats of parsed values
}

// mismatchedKeys returns a query for the written and the stored text of a key column, in the rows where they differ.
// index is the column's position in the shape.
func (s *rowShape) mismatchedKeys(k *sqlsink.KeyColumn, index int) string {
	written := fmt.Sprintf("v.c%d", index+1)
	stored := "concat(t." + quoteIdentifier(k.Name) + ")" // unlike a cast, concat prints a value as the source does
	if k.Pads {
		written = "rtrim(" + written + ")"
		stored = "rtrim(" + stored + ")"
	}

	differs := written + " <> " + stored + ` COLLATE "C"`
	return "SELECT " + written + ", " + stored +
		" FROM " + s.table.only() + " t, " + s.values() +
		" WHERE " + s.match() + " AND " + differs
}
