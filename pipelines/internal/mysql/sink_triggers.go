package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/sqlsink"
)

// The server's counts do not show what a trigger has done to a row, so the rows of a table with triggers are read back.

const (
	// triggersInterval is how long a table's triggers count as known. They are not part of its definition.
	triggersInterval = 2 * time.Second
	// maxReadBackRows keeps the query for a run of rows small enough for the server to use the index.
	maxReadBackRows = 128
)

const triggersSQL = `SELECT 1 FROM information_schema.triggers
	WHERE event_object_schema = ? AND event_object_table = ? AND action_timing = 'BEFORE' AND event_manipulation <> 'DELETE'`

func (t *keyedTable) lookForTriggers(ctx context.Context, c *conn) error {
	if time.Since(t.looked) < triggersInterval {
		return nil
	}
	rows, err := c.query(ctx, triggersSQL, t.schema, t.name)
	if err == nil {
		t.triggered, t.looked = len(rows) > 0, time.Now()
	}
	return err
}

// readBack makes a run bad unless the table has its values.
func (s *sinkSession) readBack(ctx context.Context, run []sinkRow) error {
	t, mayBeMissing := run[0].table, run[0].action == sqlsink.Update
	same := t.join(run[0].columns, " AND ", (*column).sameValue)

	var args []any
	keys := map[string]bool{}
	for _, row := range slices.Backward(run) { // the last row of each key counts
		if key := fmt.Sprintf("%#v", row.key()); !keys[key] {
			keys[key], args = true, append(append(args, row.key()...), row.values...)
		}
	}
	want := len(keys)
	if mayBeMissing {
		same, want = "NOT ("+same+")", 0
	}

	where := strings.Join(slices.Repeat([]string{t.match(t.key) + " AND " + same}, len(keys)), " OR ")
	found, err := s.conn.query(ctx, "SELECT 1 FROM "+t.quoted()+" WHERE "+where+" FOR UPDATE", blobs(args)...)
	if err != nil || len(found) == want {
		return err
	}
	return s.env.Doubt(api.AcceptSkippedRows, invalidValue("a trigger has changed or skipped the row: exempt the sink's user from those of "+
		t.String()+", or leave out the fields that they set, with the source's `exclude_columns` or a step"))
}

// sameValue returns the condition that a column holds what a parameter would store.
func (c *column) sameValue() string {
	name := quote(c.name)
	switch {
	case c.dataType == "json":
		return name + " <=> CAST(? AS JSON)"
	case c.kind == kindText, c.kind == kindJSON:
		return c.sameText("?")
	case c.kind == kindBytes:
		return "CAST(" + name + " AS BINARY) <=> ?"
	case c.kind == kindTime:
		return name + " <=> CAST(CONCAT(?) AS TIME(6))" // MySQL misreads a bare parameter of 24 hours or more
	case c.kind == kindSet, (c.kind == kindFloat || c.kind == kindDouble) && c.scale >= 0: // the server reorders or rounds them
		return "ISNULL(" + name + ") = ISNULL(?)"
	}
	return name + " <=> " + c.placeholder()
}
