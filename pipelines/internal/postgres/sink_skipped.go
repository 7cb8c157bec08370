package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/sqlsink"
)

// A statement can affect fewer rows than it was given for two reasons: the table has skipped some, or they were
// already as they should be, as when the log repeats what a copy has read. Only a query right after the statement
// tells these apart. A session runs such queries from its first shortfall on.

// maySkip is the condition that the table $1 can skip a row without an error: by row-level security, a rule, or a
// BEFORE ... FOR EACH ROW trigger, which any partition may have.
const maySkip = `(SELECT row_security_active(oid) OR relhasrules OR relkind = 'p'
	OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = k.oid AND tgtype & 3 = 3) FROM pg_class k WHERE oid = to_regclass($1))`

var (
	errShortfall = errors.New("a statement has affected fewer rows than it was given")
	errSkipped   = errors.New("a trigger, a rule or row-level security has skipped the change")
)

// write queues the statement for rows of one shape.
func (s *sinkSession) write(ctx context.Context, rows []sinkRow, params [][]byte) error {
	shape, t := rows[0].shape, rows[0].shape.table
	if !t.maySkip && shape.action != sqlsink.Update {
		return s.add(ctx, shape.sql, params, nil)
	}

	var shortfall int64
	// A row that is hidden looks like one that is missing, and one without a key cannot be found.
	blind := shape.key == nil || t.filtered && shape.action != sqlsink.Upsert
	examines := t.maySkip && !blind && (s.careful || s.fellShort)
	err := s.add(ctx, shape.sql, params, func(r *pgconn.Result) error {
		shortfall = int64(len(rows)) - r.CommandTag.RowsAffected()
		switch {
		case shortfall <= 0:
			return nil
		case blind:
			return s.skip(t, shortfall)
		case t.maySkip && !examines:
			s.fellShort = true
			return errShortfall
		case shape.action == sqlsink.Update:
			sqlsink.WarnSkipped(&s.env, t.name)
		}
		return nil
	})
	if err != nil || !examines {
		return err
	}
	return s.add(ctx, shape.unapplied(), params, func(r *pgconn.Result) error {
		return s.skip(t, min(shortfall, r.CommandTag.RowsAffected()))
	})
}

// unapplied returns a query for the rows of values that the table does not reflect.
func (s *rowShape) unapplied() string {
	same := "true" + s.list(" AND t.%[1]s::text IS NOT DISTINCT FROM v.c%[2]d::%[4]s::text", "", (*sinkColumn).stored)
	found := "SELECT FROM " + s.table.only() + " t, " + s.values() + " WHERE " + s.match()
	switch s.action {
	case sqlsink.Delete:
		return found
	case sqlsink.Update:
		return found + " AND NOT (" + same + ")"
	}
	// A trigger may have put the row into a table that inherits from this one.
	return "SELECT FROM " + s.values() + " WHERE NOT EXISTS (SELECT FROM " + s.table.name.quoted() + " t WHERE " + s.match() + " AND " + same + ")"
}

// checkEmptied queues a query for the rows that a truncate by DELETE has left.
func (s *sinkSession) checkEmptied(ctx context.Context, t *sinkTable) error {
	if !t.maySkip {
		return nil
	}
	return s.add(ctx, "SELECT FROM "+t.only()+" LIMIT 1", nil, func(r *pgconn.Result) error {
		if t.filtered && t.ordered {
			return s.skip(t, 1)
		}
		return s.skip(t, r.CommandTag.RowsAffected())
	})
}

// skip counts records that had no effect, if the pipeline accepts that. Otherwise its error makes them bad.
func (s *sinkSession) skip(t *sinkTable, records int64) error {
	if records <= 0 {
		return nil
	}
	s.decoder.Skipped += int(records)
	return s.env.Doubt(api.AcceptSkippedRows, fmt.Errorf("%w: exempt the sink's role from those of %s", errSkipped, t.name))
}
