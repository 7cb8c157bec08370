package postgres

import (
	"context"
	"encoding/json"
	"fmt"

	"nekoq/internal/sleep"
)

// barrierPolls is how often a barrier looks for a commit to become visible before it lets the stream go on.
const barrierPolls = 10

// barrier decides when a chunk may go between the changes of a stream.
//
// A chunk may be newer than the changes after it, because those end in the same state. That holds only where the log is
// complete, so the stream must first pass the start of the copy. And a chunk must not be older than the changes before it,
// but a commit reaches the stream before queries see it, and long before if it waits for a synchronous standby.
type barrier struct {
	number  int // of the copy
	start   lsn
	writers []uint32 // transactions that queries may not see yet
}

// writersSQL lists the transactions that write to a table, also prepared ones. They may have been streamed before the
// task started, or have begun before the table was published.
const writersSQL = `
WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted)
SELECT coalesce(json_agg(transactionid::text::int8), '[]') FROM locks
WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND virtualtransaction IN (
	SELECT virtualtransaction FROM locks JOIN pg_database d ON d.oid = database AND datname = current_database()
	WHERE mode = 'RowExclusiveLock' AND relation::text IN (SELECT json_array_elements_text($1)))`

func newBarrier(ctx context.Context, db *session, table *sourceTable, number int) (*barrier, error) {
	log, err := db.logState(ctx)
	if err != nil {
		return nil, err
	}
	parts := []uint32{table.OID}
	for _, p := range table.Parts {
		parts = append(parts, p.OID)
	}
	b := &barrier{number: number, start: log.End}
	if err := db.object(ctx, &b.writers, writersSQL, jsonText(parts)); err != nil {
		return nil, err
	}
	return b, nil
}

// obstacle returns the transaction that the next chunk has to wait for, or "".
func (b *barrier) obstacle(ctx context.Context, db *session) (string, error) {
	for polls := 0; len(b.writers) > 0; polls++ {
		if polls == barrierPolls {
			return fmt.Sprintf("transaction %d to end (see pg_stat_activity and pg_prepared_xacts)", b.writers[0]), nil
		}
		if polls > 0 && !sleep.For(ctx, pollInterval) {
			return "", ctx.Err()
		}
		writers, err := invisible(ctx, db, b.writers...)
		if err != nil {
			return "", err
		}
		b.writers = writers
	}
	return "", nil
}

// invisible returns the transactions that queries do not see yet. Each holds a lock on its ID until they do.
func invisible(ctx context.Context, db *session, xids ...uint32) (left []uint32, err error) {
	const sql = `SELECT coalesce(json_agg(transactionid::text::int8), '[]') FROM pg_locks
		WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND transactionid::text IN (SELECT json_array_elements_text($1))`
	err = db.object(ctx, &left, sql, jsonText(xids))
	return left, err
}

func jsonText[T any](list []T) string {
	text, _ := json.Marshal(append([]T{}, list...))
	return string(text)
}
