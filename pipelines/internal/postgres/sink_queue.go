package postgres

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// maxPrepared limits the statements that a session keeps from one batch to the next.
const maxPrepared = 2048

// statementQueue collects statements for one round trip.
type statementQueue struct {
	batch    pgconn.Batch
	handlers []resultHandler // for each statement
}

// resultHandler receives the result of a statement. It may be nil.
type resultHandler func(*pgconn.Result) error

// command queues a statement that is not worth preparing.
func (q *statementQueue) command(sql string) {
	q.batch.ExecParams(sql, nil, nil, nil, nil)
	q.handlers = append(q.handlers, nil)
}

// add queues a statement. Its parameters are in binary format, which for text and bytea is the value itself.
func (s *sinkSession) add(ctx context.Context, sql string, params [][]byte, handle resultHandler) error {
	name, known := s.prepared[sql]
	if !known {
		name = "s" + strconv.Itoa(len(s.prepared))
		if !s.pooled {
			if _, err := s.conn.Prepare(ctx, name, sql, nil); err != nil {
				s.queue = statementQueue{}
				return err
			}
		}
		s.prepared[sql] = name // also behind a pool, because the count limits the cached shapes
	}

	formats := []int16{pgtype.BinaryFormatCode}
	if s.pooled {
		s.queue.batch.ExecParams(sql, params, nil, formats, nil)
	} else {
		s.queue.batch.ExecPrepared(name, params, formats, nil)
	}
	s.queue.handlers = append(s.queue.handlers, handle)
	return nil
}

// flush runs the queued statements.
func (s *sinkSession) flush(ctx context.Context) error {
	q := s.queue
	s.queue = (statementQueue{})
	if len(q.handlers) == 0 {
		return nil
	}

	results, err := s.conn.ExecBatch(ctx, &q.batch).ReadAll()
	for i := 0; err == nil && i < len(results); i++ {
		if handle := q.handlers[i]; handle != nil {
			err = handle(results[i])
		}
	}
	return err
}

// run runs a statement after the queued ones, and returns its result.
func (s *sinkSession) run(ctx context.Context, sql string, params [][]byte) (result pgconn.Result, err error) {
	err = s.add(ctx, sql, params, func(r *pgconn.Result) error {
		result = *r
		return nil
	})
	if err == nil {
		err = s.flush(ctx)
	}
	return result, err
}

// exec runs statements without parameters. The queue must be empty.
func (s *sinkSession) exec(ctx context.Context, sql string) error {
	return s.conn.Exec(ctx, sql).Close()
}

func textParams(values ...string) (params [][]byte) {
	for _, value := range values {
		params = append(params, []byte(value))
	}
	return params
}
