package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// compareKeys queues queries for a row that matches the key of one of some rows, but has another text as its own.
// They belong before a statement that removes keys, and after any other. An upsert leaves the stored key as it is.
func (s *sinkSession) compareKeys(ctx context.Context, rows []sinkRow) error {
	shape, t := rows[0].shape, rows[0].shape.table
	for n, i := range shape.key {
		k := &t.keyCheck.Columns[n]
		if !k.Loose || (k.Collation == "" && (k.Text || k.IsParsed())) { // sqlsink checks padding and formats
			continue
		}

		// Unlike a cast, concat prints a value as the source does.
		written := fmt.Sprintf("v.c%d", i+1)
		stored := "concat(t." + quoteIdentifier(k.Name) + ")"
		if k.Pads {
			written = "rtrim(" + written + ")"
			stored = "rtrim(" + stored + ")"
		}
		sql := fmt.Sprintf(`SELECT %s, %s FROM %s t, %s WHERE %s AND %[1]s <> %[2]s COLLATE "C"`,
			written, stored, t.only(), shape.values(), shape.match())

		params, _ := columnArrays(nil, rows)
		err := s.add(ctx, sql, params, func(r *pgconn.Result) error {
			if len(r.Rows) == 0 {
				return nil
			}
			return t.keyCheck.Mismatch(&s.env, k, string(r.Rows[0][0]), string(r.Rows[0][1]))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
