package postgres

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
)

// positionsTable is found through the search path, so a role with a schema of its own has its own.
const positionsTable = "nekoq_positions"

const createPositions = `CREATE TABLE IF NOT EXISTS nekoq_positions (pipeline_id text, task integer, name text NOT NULL, ` +
	`epoch bigint NOT NULL, token numeric(20) NOT NULL, position bytea, PRIMARY KEY (pipeline_id, task))`

// endEarlierSessions ends the task's sessions up to the current token. A frozen runtime or a broken
// connection may hold the task's row locked.
const endEarlierSessions = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
	WHERE datname = current_database() AND usename = session_user AND pid <> pg_backend_pid()
	AND substring(application_name FROM '^' || $1 || '([0-9]+)$')::numeric <= $2`

const takePosition = `INSERT INTO nekoq_positions AS p (pipeline_id, task, epoch, token, name) VALUES ($1, $2, $3, $4, $5)
	ON CONFLICT (pipeline_id, task) DO UPDATE
	SET epoch = $3, token = $4, name = $5, position = CASE WHEN p.epoch = $3 THEN p.position END
	WHERE (p.epoch, p.token) <= ($3, $4) RETURNING encode(position, 'hex')`

const (
	ownPosition   = `pipeline_id = $1 AND task = $2 AND epoch = $3 AND token = $4`
	storePosition = `UPDATE nekoq_positions SET position = $5 WHERE ` + ownPosition + ` AND position IS DISTINCT FROM $5`
)

// Resume implements connector.TransactionalSink.
func (s *sink) Resume(ctx context.Context) ([]byte, error) {
	if s.conn == nil {
		if err := s.connect(ctx); err != nil {
			return nil, err
		}
	}
	position, err := s.takeOver(ctx)
	if err != nil {
		_ = s.Close()
	}
	return position, err
}

func (s *sink) takeOver(ctx context.Context) ([]byte, error) {
	task := &s.env.Task
	prefix, token := fmt.Sprintf("nekoq sink %s/%d/", task.ID, task.Index), strconv.FormatUint(task.Token, 10)
	rows, err := query(ctx, s.conn, `SELECT to_regclass('nekoq_positions'), set_config('application_name', $1, false)`, prefix+token)
	if err != nil {
		return nil, err
	}
	if rows[0][0] == "" { // even IF NOT EXISTS needs the privilege to create
		if err := s.exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('nekoq_positions')); `+createPositions); err != nil {
			return nil, fmt.Errorf("create the table %s: %w; `nekoq pipeline check %s` shows how to create it by hand",
				positionsTable, err, task.Pipeline)
		}
	}

	if _, err := query(ctx, s.conn, endEarlierSessions, prefix, token); err != nil {
		return nil, fmt.Errorf("end earlier sessions of the task: %w", err)
	}
	// If an old runtime has locked the row again meanwhile, the next attempt ends that session.
	if err := s.exec(ctx, "SET lock_timeout = '10s'"); err != nil {
		return nil, err
	}
	if rows, err = query(ctx, s.conn, takePosition, append(s.lease(), task.Pipeline)...); err != nil {
		return nil, fmt.Errorf("table %s: %w", positionsTable, err)
	}
	if len(rows) == 0 {
		return nil, connector.ErrFenced
	}
	if err := s.exec(ctx, "RESET lock_timeout"); err != nil || rows[0][0] == "" {
		return nil, err
	}
	return hex.DecodeString(rows[0][0])
}

// lease returns the parameters of ownPosition.
func (s *sink) lease() []string {
	task := &s.env.Task
	return []string{task.ID, strconv.Itoa(task.Index), strconv.FormatUint(task.Epoch, 10), strconv.FormatUint(task.Token, 10)}
}

// begin starts a transaction and stores the position, whose row lock keeps other runtimes out until
// the end. It fails if the columns of a table are no longer those that the rows were decoded for.
func (s *sink) begin(ctx context.Context, position []byte, rows []sinkRow) error {
	store, err := s.decoder.prepare(ctx, storePosition)
	if err != nil {
		return fmt.Errorf("table %s: %w", positionsTable, err)
	}
	var params [][]byte
	for _, value := range s.lease() {
		params = append(params, []byte(value))
	}

	var batch pgconn.Batch
	batch.ExecParams("BEGIN", nil, nil, nil, nil)
	batch.ExecPrepared(store, append(params, position), []int16{0, 0, 0, 0, 1}, nil)
	guarded, deferred := map[*sinkTable]bool{}, false
	for i, row := range rows {
		if t := row.shape.table; (i == 0 || t != rows[i-1].shape.table) && !guarded[t] {
			guarded[t], deferred = true, deferred || t.ordered
			batch.ExecPrepared(t.guard, nil, nil, nil)
		}
	}
	if deferred {
		batch.ExecParams("SET CONSTRAINTS ALL DEFERRED", nil, nil, nil, nil)
	}
	results, err := s.conn.ExecBatch(ctx, &batch).ReadAll()
	if err != nil || results[1].CommandTag.RowsAffected() == 1 {
		return err
	}

	own, err := query(ctx, s.conn, "SELECT 1 FROM nekoq_positions WHERE "+ownPosition, s.lease()...)
	switch {
	case err != nil:
		return err
	case len(own) == 0:
		return connector.ErrFenced
	}
	return errStored
}
