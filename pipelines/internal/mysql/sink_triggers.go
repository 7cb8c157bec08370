package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/sqlsink"
)

// The server's counts do not show what a trigger has done to a row, so the rows of a table with triggers are read back.

// maxReadBackRows keeps the query for a run of rows small enough for the server to use the index.
const maxReadBackRows = 128

// lockTriggers takes a table's metadata lock, and returns for each action whether a trigger can alter or skip it.
func lockTriggers(ctx context.Context, c *conn, name tableName) (triggered [sqlsink.Truncate + 1]bool, _ error) {
	// The subquery reads no row. It is there to take the lock.
	sql := `SELECT event_manipulation, (SELECT 1 FROM ` + quoteTable(name) + ` WHERE false) FROM information_schema.triggers
		WHERE event_object_schema = ? AND event_object_table = ? AND action_timing = 'BEFORE'`
	rows, err := c.query(ctx, sql, name.Schema, name.Table)
	if err != nil {
		return triggered, fmt.Errorf("table %s: %w", name, err)
	}

	for _, row := range rows {
		if event := row[0]; event == "DELETE" {
			triggered[sqlsink.Delete] = true
			triggered[sqlsink.Truncate] = true
		} else { // INSERT or UPDATE
			triggered[sqlsink.Upsert] = true
			triggered[sqlsink.Update] = true
		}
	}
	return triggered, nil
}

// checkDeleted makes a delete or a truncate bad if it has left a row. Recent versions of MariaDB let a trigger skip one.
func (s *sinkSession) checkDeleted(ctx context.Context, row *sinkRow, where string, args []any) error {
	if !row.triggered {
		return nil
	}

	sql := "SELECT 1 FROM " + row.table.quoted() + " WHERE " + where + " LIMIT 1 FOR UPDATE"
	left, err := s.conn.query(ctx, sql, blobs(args)...)
	if err != nil {
		return err
	}
	if len(left) == 0 {
		return nil
	}
	return s.env.Doubt(api.AcceptSkippedRows,
		invalidValue("a trigger has skipped the delete: exempt the sink's user from those of "+row.table.String()))
}

// readBack makes a run bad unless the table has its values.
func (s *sinkSession) readBack(ctx context.Context, run []sinkRow) error {
	t := run[0].table
	rows := lastOfEachKey(run)

	// Every upserted row must be there with its values. An updated row may be missing, but must not have others.
	condition := t.join(run[0].columns, " AND ", (*column).sameValue)
	want := len(rows)
	if run[0].action == sqlsink.Update {
		condition = "NOT (" + condition + ")"
		want = 0
	}
	condition = t.match(t.key) + " AND " + condition

	var conditions []string
	var args []any
	for _, row := range rows {
		conditions = append(conditions, condition)
		args = append(args, row.key()...)
		for n, i := range row.columns {
			args = append(args, t.columns[i].asStored(row.values[n]))
		}
	}

	sql := "SELECT 1 FROM " + t.quoted() + " WHERE " + strings.Join(conditions, " OR ") + " FOR UPDATE"
	found, err := s.conn.query(ctx, sql, blobs(args)...)
	if err != nil {
		return err
	}
	if len(found) == want {
		return nil
	}
	return s.env.Doubt(api.AcceptSkippedRows, invalidValue("a trigger has changed or skipped the row: exempt the sink's user from those of "+
		t.String()+", or leave out the fields that they set, with the source's `exclude_columns` or a step"))
}

// lastOfEachKey returns the rows of a run that no later one overwrites, in reverse order.
func lastOfEachKey(run []sinkRow) []sinkRow {
	rows := make([]sinkRow, 0, len(run))
	seen := map[string]bool{}
	for _, row := range slices.Backward(run) {
		key := fmt.Sprintf("%#v", row.key())
		if !seen[key] {
			seen[key] = true
			rows = append(rows, row)
		}
	}
	return rows
}

// asStored rounds a float, and orders the members of a SET, as the server does.
func (c *column) asStored(parameter any) any {
	if f, ok := parameter.(float64); ok && c.scale >= 0 {
		return c.stored(f)
	}
	if text, ok := parameter.(string); ok && c.kind == kindSet {
		return c.sortMembers(text)
	}
	return parameter
}

// sameValue returns the condition that a column holds a parameter.
func (c *column) sameValue() string {
	name := quote(c.name)
	switch {
	case c.dataType == "json":
		return name + " <=> CAST(? AS JSON)"
	case c.kind == kindText, c.kind == kindJSON, c.kind == kindSet:
		return c.sameText("?")
	case c.kind == kindBytes:
		return "CAST(" + name + " AS BINARY) <=> ?"
	case c.kind == kindTime:
		return name + " <=> CAST(CONCAT(?) AS TIME(6))" // MySQL misreads a bare parameter of 24 hours or more
	}
	return name + " <=> " + c.placeholder()
}
