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
	rows, err := c.query(ctx, `SELECT event_manipulation, (SELECT 1 FROM `+quoteTable(name)+` WHERE false) FROM information_schema.triggers
		WHERE event_object_schema = ? AND event_object_table = ? AND action_timing = 'BEFORE'`, name.Schema, name.Table)
	if err != nil {
		return triggered, fmt.Errorf("table %s: %w", name, err)
	}
	for _, row := range rows {
		if row[0] == "DELETE" {
			triggered[sqlsink.Delete], triggered[sqlsink.Truncate] = true, true
		} else {
			triggered[sqlsink.Upsert], triggered[sqlsink.Update] = true, true
		}
	}
	return triggered, nil
}

// checkDeleted makes a delete or a truncate bad if it has left a row. Recent versions of MariaDB let a trigger skip one.
func (s *sinkSession) checkDeleted(ctx context.Context, row *sinkRow, where string, args []any) error {
	if !row.triggered {
		return nil
	}
	left, err := s.conn.query(ctx, "SELECT 1 FROM "+row.table.quoted()+" WHERE "+where+" LIMIT 1 FOR UPDATE", blobs(args)...)
	if err != nil || len(left) == 0 {
		return err
	}
	return s.env.Doubt(api.AcceptSkippedRows,
		invalidValue("a trigger has skipped the delete: exempt the sink's user from those of "+row.table.String()))
}

// readBack makes a run bad unless the table has its values.
func (s *sinkSession) readBack(ctx context.Context, run []sinkRow) error {
	t := run[0].table
	mayBeMissing := run[0].action == sqlsink.Update
	same := t.join(run[0].columns, " AND ", (*column).sameValue)

	var args []any
	keys := map[string]bool{}
	for _, row := range slices.Backward(run) { // the last row of each key counts
		if key := fmt.Sprintf("%#v", row.key()); !keys[key] {
			keys[key], args = true, append(args, row.key()...)
			for n, i := range row.columns {
				args = append(args, t.columns[i].asStored(row.values[n]))
			}
		}
	}
	want := len(keys)
	if mayBeMissing {
		same = "NOT (" + same + ")"
		want = 0
	}

	where := strings.Join(slices.Repeat([]string{t.match(t.key) + " AND " + same}, len(keys)), " OR ")
	found, err := s.conn.query(ctx, "SELECT 1 FROM "+t.quoted()+" WHERE "+where+" FOR UPDATE", blobs(args)...)
	if err != nil || len(found) == want {
		return err
	}
	return s.env.Doubt(api.AcceptSkippedRows, invalidValue("a trigger has changed or skipped the row: exempt the sink's user from those of "+
		t.String()+", or leave out the fields that they set, with the source's `exclude_columns` or a step"))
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
