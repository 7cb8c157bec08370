package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/pipelines/internal/sqlvalue"
)

// A statement can affect fewer rows than it was given for two reasons: the table has skipped some, or they were
// already as they should be, as when the log repeats what a copy has read. Only a query right after the statement
// tells these apart. A session runs such queries from its first shortfall on, and always if a trigger may alter values.

// maySkip is the condition that the table $1 can skip a row without an error: by row-level security, a rule, or a
// BEFORE ... FOR EACH ROW trigger, which any partition may have.
const maySkip = `(SELECT row_security_active(oid) OR relhasrules OR relkind = 'p'
	OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = k.oid AND tgtype & 3 = 3) FROM pg_class k WHERE oid = to_regclass($1))`

// triggerModes has the tgenabled of the triggers on INSERT or UPDATE of the table $1 and its partitions.
const triggerModes = `(WITH RECURSIVE tree (oid) AS (
		SELECT to_regclass($1)::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid)
	SELECT string_agg(DISTINCT tgenabled::text, '') FROM pg_trigger
	WHERE tgrelid = ANY (ARRAY(TABLE tree)) AND NOT tgisinternal AND tgtype & 20 <> 0 AND tgenabled <> 'D')`

// mayAlter reports whether a trigger may change the values that the sink writes.
func (t *triggers) mayAlter() bool { return t.modes != "" && (t.modes != "O" || !t.replica) }

var (
	errAltered   = errors.New("a trigger has changed the row's values")
	errShortfall = errors.New("a statement has affected fewer rows than it was given")
	errSkipped   = errors.New("a trigger, a rule or row-level security has skipped the change")
)

// write queues the statement for rows of one shape.
func (s *sinkSession) write(ctx context.Context, rows []sinkRow, params [][]byte) error {
	shape, t := rows[0].shape, rows[0].shape.table
	alters := t.mayAlter() && shape.action != sqlsink.Delete
	if alters && shape.key == nil && !t.filtered && !t.hasRules { // those could refuse RETURNING
		return s.insertAndCompare(ctx, rows, params)
	}
	if !t.maySkip && !alters && shape.action != sqlsink.Update {
		return s.add(ctx, shape.sql, params, nil)
	}

	var shortfall int64
	// A row that is hidden looks like one that is missing, and one without a key cannot be found.
	blind := shape.key == nil || (t.filtered && shape.action != sqlsink.Upsert)
	examines := (t.maySkip && !blind && (s.careful || s.fellShort)) || (alters && shape.key != nil)
	err := s.add(ctx, shape.sql, params, func(r *pgconn.Result) error {
		shortfall = int64(len(rows)) - r.CommandTag.RowsAffected()
		switch {
		case shortfall <= 0:
			return nil
		case blind && !examines:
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
		unapplied := r.CommandTag.RowsAffected()
		skipped := min(shortfall, unapplied)
		if blind {
			skipped = shortfall
		}
		return cmp.Or(s.skip(t, skipped), s.doubtValues(t, alters && unapplied > skipped))
	})
}

// insertAndCompare writes rows that cannot be read back, because they have no key.
func (s *sinkSession) insertAndCompare(ctx context.Context, rows []sinkRow, params [][]byte) error {
	shape := rows[0].shape
	stored, written := shape.comparands((*sinkColumn).stored)
	sql := "WITH t AS (" + shape.sql + " RETURNING " + shape.list("%[1]s", ", ", nil) + ") " +
		"SELECT EXISTS (SELECT " + stored + " FROM t EXCEPT ALL SELECT " + written + " FROM " + shape.values() + ") FROM t"
	return s.add(ctx, sql, params, func(r *pgconn.Result) error {
		altered := len(r.Rows) > 0 && string(r.Rows[0][0]) == "t"
		return cmp.Or(s.skip(shape.table, int64(len(rows)-len(r.Rows))), s.doubtValues(shape.table, altered))
	})
}

// readBack queues a query for the values that a trigger has changed in rows that were written.
func (s *sinkSession) readBack(ctx context.Context, shape *rowShape, params [][]byte) error {
	return s.add(ctx, shape.unapplied(), params, func(r *pgconn.Result) error {
		return s.doubtValues(shape.table, r.CommandTag.RowsAffected() > 0)
	})
}

// comparands returns lists of expressions that are equal if some columns of t have the values of v. Most are texts,
// because a type may have no equality, or a loose one.
func (s *rowShape) comparands(keep func(*sinkColumn) bool) (stored, written string) {
	byValue := func(c *sinkColumn) bool { return keep(c) && c.value.Class == sqlvalue.Decimal }
	byText := func(c *sinkColumn) bool { return keep(c) && !byValue(c) }
	return "true" + s.list(", t.%[1]s", "", byValue) + s.list(`, t.%[1]s::text COLLATE "C"`, "", byText),
		"true" + s.list(", v.c%[2]d::%[4]s", "", byValue) + s.list(`, v.c%[2]d::%[4]s::text COLLATE "C"`, "", byText)
}

// unapplied returns a query for the rows of values that the table does not reflect.
func (s *rowShape) unapplied() string {
	stored, written := s.comparands(func(c *sinkColumn) bool { return c.stored() && !s.inKey(c) })
	same := "(" + stored + ") IS NOT DISTINCT FROM (" + written + ")"
	found := "SELECT FROM " + s.table.only() + " t, " + s.values() + " WHERE " + s.match()
	switch s.action {
	case sqlsink.Delete:
		return found
	case sqlsink.Update:
		return found + " AND NOT (" + same + ")"
	}
	// A trigger may have put the row into a table that inherits from this one.
	return "SELECT FROM " + s.values() + " WHERE NOT EXISTS (SELECT FROM " + quoteTable(s.table.name) + " t WHERE " + s.match() + " AND " + same + ")"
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

// doubtValues makes altered rows bad, unless the pipeline accepts them.
func (s *sinkSession) doubtValues(t *sinkTable, altered bool) error {
	if !altered {
		return nil
	}
	return s.env.Doubt(api.AcceptSkippedRows, fmt.Errorf("%w: exempt the sink's role from those of %s, "+
		"or leave out the fields that they set, with the source's `exclude_columns` or a step", errAltered, t.name))
}
