package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/connector"
)

// Limits of a statement with several rows.
const (
	maxStatementValues = 8192
	maxUpsertBytes     = 1 << 20
)

// apply writes rows in order and returns those that the server did not accept as they are.
func (s *sink) apply(ctx context.Context, c *conn, rows []sinkRow) (rejected connector.Rejected, err error) {
	for len(rows) > 0 {
		run := rows[:s.runLength(rows)]
		rows = rows[len(run):]
		if len(run) > 1 {
			if err := upsertAll(ctx, c, run); err == nil {
				continue
			} else if !isBadRow(err) {
				return nil, fmt.Errorf("table %s: %w", run[0].table, err)
			}
		}

		for i := range run {
			if err := s.applyRow(ctx, c, &run[i]); isBadRow(err) {
				rejected = append(rejected, connector.Rejection{Index: run[i].index, Err: fmt.Errorf("table %s: %w", run[i].table, err)})
			} else if err != nil {
				return nil, fmt.Errorf("table %s: %w", run[i].table, err)
			}
		}
	}
	return rejected, nil
}

// runLength returns how many rows from the start can share a statement. ON DUPLICATE KEY UPDATE reacts to
// every unique index, so with a second one it could overwrite a row that has another primary key.
func (s *sink) runLength(rows []sinkRow) int {
	first := &rows[0]
	if first.action != actionUpsert || first.table.otherUnique {
		return 1
	}
	n, size := 1, first.size
	for ; n < len(rows) && (n+1)*len(first.columns) <= maxStatementValues; n++ {
		next := &rows[n]
		size += next.size
		if next.action != actionUpsert || next.table != first.table ||
			!slices.Equal(next.columns, first.columns) || size > min(maxUpsertBytes, s.maxPacket) {
			break
		}
	}
	return n
}

func upsertAll(ctx context.Context, c *conn, rows []sinkRow) error {
	first := &rows[0]
	args := make([]any, 0, len(rows)*len(first.columns))
	for i := range rows {
		args = append(args, rows[i].values...)
	}
	assign := func(c *column) string { return quote(c.name) + " = VALUES(" + quote(c.name) + ")" }
	_, err := modify(ctx, c, first.insertSQL(len(rows))+" ON DUPLICATE KEY UPDATE "+first.table.join(first.columns, ", ", assign), args)
	return err
}

func (s *sink) applyRow(ctx context.Context, c *conn, row *sinkRow) error {
	t := row.table
	if row.action == actionTruncate { // TRUNCATE would commit the transaction
		_, err := modify(ctx, c, "DELETE FROM "+t.quoted(), nil)
		return err
	}
	if row.size > s.maxPacket {
		return invalidValue(fmt.Sprintf("the row has about %d bytes: raise the server's max_allowed_packet from %d", row.size, s.maxPacket))
	}

	key := row.values[:len(t.key)]
	where := " WHERE " + t.join(t.key, " AND ", func(c *column) string { return quote(c.name) + " = " + c.placeholder() })
	if row.action == actionDelete {
		_, err := modify(ctx, c, "DELETE FROM "+t.quoted()+where, key)
		return err
	}

	set := " SET " + t.join(row.columns, ", ", func(c *column) string { return quote(c.name) + " = ?" })
	matched, err := modify(ctx, c, "UPDATE "+t.quoted()+set+where, slices.Concat(row.values, key))
	switch {
	case err != nil || matched > 0:
	case row.action == actionUpsert:
		_, err = modify(ctx, c, row.insertSQL(1), row.values)
	default: // after a copy, the row may have been deleted before the copy reached it
		s.session.env.Logger.Warn("skipped the update of a row that the sink does not have, because it lacks its unchanged columns",
			"table", t.String())
	}
	return err
}

func (r *sinkRow) insertSQL(rows int) string {
	tuple := "(?" + strings.Repeat(",?", len(r.columns)-1) + ")"
	names := r.table.join(r.columns, ", ", func(c *column) string { return quote(c.name) })
	return "INSERT INTO " + r.table.quoted() + " (" + names + ") VALUES " + tuple + strings.Repeat(","+tuple, rows-1)
}

func (t *table) join(columns []int, separator string, format func(*column) string) string {
	parts := make([]string, len(columns))
	for n, i := range columns {
		parts[n] = format(&t.columns[i])
	}
	return strings.Join(parts, separator)
}

// modify runs a statement and returns the rows that it matched. Strict mode reports some losses only as
// notes, such as that of trailing spaces, so it treats those as errors too.
func modify(ctx context.Context, c *conn, sql string, args []any) (matched uint64, err error) {
	args = slices.Clone(args)
	for i, arg := range args {
		if b, ok := arg.([]byte); ok {
			args[i] = protocol.TypedBytes{Type: protocol.MYSQL_TYPE_BLOB, Bytes: b}
		}
	}
	result, err := c.exec(ctx, sql, args...)
	if err != nil {
		return 0, err
	}
	if result.Warnings == 0 {
		return result.AffectedRows, nil
	}

	warnings, err := c.query(ctx, "SHOW WARNINGS")
	for _, w := range warnings {
		if code, _ := strconv.ParseUint(w[1], 10, 16); slices.Contains(badValueCodes, uint16(code)) {
			return 0, invalidValue(w[2])
		}
	}
	return result.AffectedRows, err
}

var badValueCodes = []uint16{
	protocol.WARN_DATA_TRUNCATED, protocol.ER_WARN_DATA_OUT_OF_RANGE, protocol.ER_DATA_TOO_LONG, protocol.ER_NO_DEFAULT_FOR_FIELD,
	protocol.ER_TRUNCATED_WRONG_VALUE, protocol.ER_TRUNCATED_WRONG_VALUE_FOR_FIELD, protocol.ER_INVALID_CHARACTER_STRING,
	protocol.ER_CANT_AGGREGATE_2COLLATIONS, protocol.ER_NO_PARTITION_FOR_GIVEN_VALUE,
	3643, // ER_WRONG_SRID_FOR_COLUMN
	3819, // ER_CHECK_CONSTRAINT_VIOLATED
	3988, // ER_IMPOSSIBLE_STRING_CONVERSION
}

// isBadRow reports whether an error is due to a row's values: SQLSTATE class 22 (data), 23 (constraint) or
// 45 (a trigger's SIGNAL).
func isBadRow(err error) bool {
	if e, ok := errors.AsType[*protocol.MyError](err); ok {
		return slices.Contains(badValueCodes, e.Code) || slices.Contains([]string{"22", "23", "45"}, e.State[:min(2, len(e.State))])
	}
	_, invalid := errors.AsType[invalidValue](err)
	return invalid
}
