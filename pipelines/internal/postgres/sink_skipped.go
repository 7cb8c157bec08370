package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/pipelines/internal/sqlvalue"
)

// A table can lose a change without an error: it can skip the row, or alter its values. This file detects both.
//
// A shortfall is the number of rows that a statement was given and did not affect. It has two causes: the table has
// skipped the rows, or they were already as they should be, as when the log repeats what a copy has read. Only a query
// right after the statement tells these apart. A session reads rows back in this way from its first shortfall on, and
// always if a trigger may alter values.

// maySkip is the condition that the table $1 can skip a row without an error: by row-level security, a rule, or a
// BEFORE ... FOR EACH ROW trigger, which any partition may have. In tgtype, 1 is FOR EACH ROW and 2 is BEFORE.
const maySkip = `(SELECT row_security_active(oid) OR relhasrules OR relkind = 'p'
	OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = k.oid AND tgtype & 3 = 3) FROM pg_class k WHERE oid = to_regclass($1))`

// triggerModes has the tgenabled of the triggers on INSERT or UPDATE of the table $1 and its partitions.
// In tgtype, 4 is INSERT and 16 is UPDATE.
const triggerModes = `(WITH RECURSIVE tree (oid) AS (
		SELECT to_regclass($1)::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid)
	SELECT string_agg(DISTINCT tgenabled::text, '') FROM pg_trigger
	WHERE tgrelid = ANY (ARRAY(TABLE tree)) AND NOT tgisinternal AND tgtype & 20 <> 0 AND tgenabled <> 'D')`

// mayAlter reports whether a trigger may change the values that the sink writes.
func (t *triggers) mayAlter() bool {
	switch t.modes {
	case "": // no trigger is enabled
		return false
	case "O": // all have the default mode, which session_replication_role = replica turns off
		return !t.replica
	default:
		return true
	}
}

// mayBeAltered reports whether a trigger may change the values of rows with this shape.
func (s *rowShape) mayBeAltered() bool {
	return s.table.mayAlter() && s.action != sqlsink.Delete
}

// canExplainShortfall reports whether a query can tell a skipped row from one that needed no change.
func (s *rowShape) canExplainShortfall() bool {
	if s.key == nil {
		return false // the row cannot be found
	}
	// A row that row-level security hides looks like a missing one, which an update or a delete rightly leaves alone.
	return !s.table.filtered || s.action == sqlsink.Upsert
}

var (
	errAltered   = errors.New("a trigger has changed the row's values")
	errShortfall = errors.New("a statement has affected fewer rows than it was given")
	errSkipped   = errors.New("a trigger, a rule or row-level security has skipped the change")
)

// verification is how a session finds out whether a statement has had its full effect.
type verification int

const (
	// trustStatement ignores the result, because the table can neither skip nor alter the rows.
	trustStatement verification = iota
	// warnOnShortfall is for an update of such a table. A shortfall means that rows are missing.
	warnOnShortfall
	// skipOnShortfall counts a shortfall as skipped rows, because no query could prove it harmless.
	skipOnShortfall
	// retryOnShortfall spares the usual batch a query. A shortfall fails the batch, and its retry uses readRowsBack.
	retryOnShortfall
	// readRowsBack follows the statement with a query for the rows that the table does not reflect.
	readRowsBack
	// compareReturned compares the rows with what the INSERT returns, because they have no key to be read back by.
	compareReturned
)

// verificationFor returns the cheapest verification that suffices for rows of a shape. The first matching case applies.
func (s *sinkSession) verificationFor(shape *rowShape) verification {
	t := shape.table
	allowsReturning := !t.filtered && !t.hasRules
	storesAsGiven := !t.maySkip && !shape.mayBeAltered()

	switch {
	case shape.mayBeAltered() && shape.key != nil:
		return readRowsBack
	case shape.mayBeAltered() && allowsReturning:
		return compareReturned
	case storesAsGiven && shape.action != sqlsink.Update:
		return trustStatement
	case !shape.canExplainShortfall():
		return skipOnShortfall
	case storesAsGiven:
		return warnOnShortfall
	case s.careful || s.fellShort:
		return readRowsBack
	default:
		return retryOnShortfall
	}
}

// write queues the statement for rows of one shape, with its verification.
func (s *sinkSession) write(ctx context.Context, rows []sinkRow, params [][]byte) error {
	shape := rows[0].shape

	var handle resultHandler
	switch s.verificationFor(shape) {
	case readRowsBack:
		return s.writeAndReadBack(ctx, rows, params)
	case compareReturned:
		return s.insertAndCompare(ctx, rows, params)
	case warnOnShortfall:
		handle = onShortfall(rows, func(int64) error {
			sqlsink.WarnSkipped(&s.env, shape.table.name)
			return nil
		})
	case skipOnShortfall:
		handle = onShortfall(rows, func(shortfall int64) error {
			return s.reportSkipped(shape.table, shortfall)
		})
	case retryOnShortfall:
		handle = onShortfall(rows, func(int64) error {
			s.fellShort = true
			return errShortfall
		})
	case trustStatement: // needs no handler
	}
	return s.add(ctx, shape.sql, params, handle)
}

// shortfallOf returns how many of the rows a statement has not affected.
func shortfallOf(rows []sinkRow, r *pgconn.Result) int64 {
	return int64(len(rows)) - r.CommandTag.RowsAffected()
}

// onShortfall returns a handler that calls react unless the statement has affected all rows.
func onShortfall(rows []sinkRow, react func(shortfall int64) error) resultHandler {
	return func(r *pgconn.Result) error {
		if shortfall := shortfallOf(rows, r); shortfall > 0 {
			return react(shortfall)
		}
		return nil
	}
}

// writeAndReadBack queues the statement for rows, and then a query for those that the table does not reflect.
func (s *sinkSession) writeAndReadBack(ctx context.Context, rows []sinkRow, params [][]byte) error {
	shape := rows[0].shape

	// The handlers run in order when the queue is flushed, so the second sees what the first has set.
	var shortfall int64
	err := s.add(ctx, shape.sql, params, func(r *pgconn.Result) error {
		shortfall = shortfallOf(rows, r)
		if shortfall > 0 && shape.action == sqlsink.Update {
			sqlsink.WarnSkipped(&s.env, shape.table.name)
		}
		return nil
	})
	if err != nil {
		return err
	}

	return s.add(ctx, shape.unapplied(), params, func(r *pgconn.Result) error {
		unapplied := r.CommandTag.RowsAffected()

		// A row was skipped if the statement did not affect it and the table does not reflect it.
		skipped := shortfall
		if shape.canExplainShortfall() {
			skipped = min(shortfall, unapplied)
		}
		if err := s.reportSkipped(shape.table, skipped); err != nil {
			return err
		}

		// Any further row that the table does not reflect was written with other values.
		if shape.mayBeAltered() && unapplied > skipped {
			return s.reportAltered(shape.table)
		}
		return nil
	})
}

// insertAndCompare writes rows that cannot be read back, because they have no key.
func (s *sinkSession) insertAndCompare(ctx context.Context, rows []sinkRow, params [][]byte) error {
	shape := rows[0].shape
	return s.add(ctx, shape.comparingInsert(), params, func(r *pgconn.Result) error {
		inserted := len(r.Rows)
		if err := s.reportSkipped(shape.table, int64(len(rows)-inserted)); err != nil {
			return err
		}

		altered := inserted > 0 && string(r.Rows[0][0]) == "t"
		if altered {
			return s.reportAltered(shape.table)
		}
		return nil
	})
}

// readBack queues a query for the values that a trigger has changed in rows that were written.
func (s *sinkSession) readBack(ctx context.Context, shape *rowShape, params [][]byte) error {
	return s.add(ctx, shape.unapplied(), params, func(r *pgconn.Result) error {
		if r.CommandTag.RowsAffected() > 0 {
			return s.reportAltered(shape.table)
		}
		return nil
	})
}

// comparands returns two lists of expressions, which are equal if the table's row t has the values of the row v in
// the columns that keep accepts. Most are texts, because a type may have no equality, or a loose one.
func (s *rowShape) comparands(keep func(*sinkColumn) bool) (stored, written string) {
	byValue := func(c *sinkColumn) bool { return keep(c) && c.value.Class == sqlvalue.Decimal }
	byText := func(c *sinkColumn) bool { return keep(c) && !byValue(c) }

	// The leading "true" keeps a list valid without any column.
	stored = "true" +
		s.list(", t.%[1]s", "", byValue) +
		s.list(`, t.%[1]s::text COLLATE "C"`, "", byText)
	written = "true" +
		s.list(", v.c%[2]d::%[4]s", "", byValue) +
		s.list(`, v.c%[2]d::%[4]s::text COLLATE "C"`, "", byText)
	return stored, written
}

// comparingInsert returns an INSERT whose result has a row for each inserted one. All have the same value: whether
// any row was stored with other values than it was given.
func (s *rowShape) comparingInsert() string {
	stored, written := s.comparands((*sinkColumn).stored)
	insert := s.sql + " RETURNING " + s.list("%[1]s", ", ", nil)
	altered := "SELECT " + stored + " FROM t EXCEPT ALL SELECT " + written + " FROM " + s.values()
	return "WITH t AS (" + insert + ") SELECT EXISTS (" + altered + ") FROM t"
}

// unapplied returns a query for the rows of values that the table does not reflect.
func (s *rowShape) unapplied() string {
	stored, written := s.comparands(func(c *sinkColumn) bool { return c.stored() && !s.inKey(c) })
	same := "(" + stored + ") IS NOT DISTINCT FROM (" + written + ")"
	found := "SELECT FROM " + s.table.only() + " t, " + s.values() + " WHERE " + s.match()

	switch s.action {
	case sqlsink.Delete: // the row still exists
		return found
	case sqlsink.Update: // the row exists with other values
		return found + " AND NOT (" + same + ")"
	default: // the row is missing or has other values
		// There is no ONLY, because a trigger may have put the row into a table that inherits from this one.
		applied := "SELECT FROM " + quoteTable(s.table.name) + " t WHERE " + s.match() + " AND " + same
		return "SELECT FROM " + s.values() + " WHERE NOT EXISTS (" + applied + ")"
	}
}

// checkEmptied queues a query for the rows that a truncate by DELETE has left.
func (s *sinkSession) checkEmptied(ctx context.Context, t *sinkTable) error {
	if !t.maySkip {
		return nil
	}
	return s.add(ctx, "SELECT FROM "+t.only()+" LIMIT 1", nil, func(r *pgconn.Result) error {
		// An ordered table is emptied by DELETE. Rows that row-level security hides escape both that and this query.
		if t.filtered && t.ordered {
			return s.reportSkipped(t, 1)
		}
		return s.reportSkipped(t, r.CommandTag.RowsAffected())
	})
}

// reportSkipped counts records that had no effect, if the pipeline accepts that. Otherwise its error makes them bad.
func (s *sinkSession) reportSkipped(t *sinkTable, records int64) error {
	if records <= 0 {
		return nil
	}
	s.decoder.Skipped += int(records)
	return s.env.Doubt(api.AcceptSkippedRows, fmt.Errorf("%w: exempt the sink's role from those of %s", errSkipped, t.name))
}

// reportAltered makes altered rows bad, unless the pipeline accepts them.
func (s *sinkSession) reportAltered(t *sinkTable) error {
	return s.env.Doubt(api.AcceptSkippedRows, fmt.Errorf("%w: exempt the sink's role from those of %s, "+
		"or leave out the fields that they set, with the source's `exclude_columns` or a step", errAltered, t.name))
}
