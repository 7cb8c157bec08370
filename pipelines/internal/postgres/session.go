package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
)

// pollInterval is the pause between two looks at something that another connection is about to release.
const pollInterval = 20 * time.Millisecond

// tokenLabel precedes the fencing token at the end of a source connection's application_name.
const tokenLabel = " token "

var errOtherServer = errors.New("the server has restarted, or another one has taken its place")

// session is a source's SQL connection, which is opened on demand. It is safe for concurrent use.
type session struct {
	env     connector.Env
	started atomic.Value // when the server of the first connection was started

	mu   sync.Mutex
	conn *pgconn.PgConn
}

// use runs work that can be repeated. The connection may have been idle for days, so if it turns out
// to be broken, the work runs once more on a new one.
func (s *session) use(ctx context.Context, work func(*pgconn.PgConn) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && !s.conn.IsClosed() {
		if err := work(s.conn); err == nil || !s.conn.IsClosed() || ctx.Err() != nil {
			return err
		}
	}

	conn, err := s.connect(ctx, s.env, false)
	if err != nil {
		return err
	}
	s.conn = conn
	return work(conn)
}

func (s *session) query(ctx context.Context, sql string, args ...string) (rows [][]string, err error) {
	err = s.use(ctx, func(conn *pgconn.PgConn) error {
		rows, err = query(ctx, conn, sql, args...)
		return err
	})
	return rows, err
}

// row runs a statement that returns exactly one row.
func (s *session) row(ctx context.Context, sql string, args ...string) ([]string, error) {
	rows, err := s.query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	if len(rows) != 1 {
		return nil, fmt.Errorf("the server returned %d rows instead of one", len(rows))
	}
	return rows[0], nil
}

// object runs a statement that returns one JSON value, and decodes that.
func (s *session) object(ctx context.Context, into any, sql string, args ...string) error {
	row, err := s.row(ctx, sql, args...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(row[0]), into)
}

func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil {
		disconnect(s.conn)
	}
}

// connect opens a connection whose application_name shows the task's token to other runtimes.
//
// All connections must reach the same server process. After a restart, restore or failover the task therefore starts
// again, and repeats every check.
func (s *session) connect(ctx context.Context, env connector.Env, replication bool) (*pgconn.PgConn, error) {
	conn, err := connect(ctx, env, sourceEndpoint(env), replication)
	if err != nil {
		return nil, err
	}

	// Without row_security, a policy causes an error instead of an incomplete copy.
	name := fmt.Sprintf("%.36s%s%d", conn.ParameterStatus("application_name"), tokenLabel, env.Task.Token)
	sql := "SET row_security = off; SET idle_in_transaction_session_timeout = '1min'; SET application_name = " + quoteIdentifier(name)
	if conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
		// The server would fail on text that is not UTF-8. This way it is one bad record.
		sql += "; SET client_encoding = SQL_ASCII"
	}
	if !replication {
		// A locked table must not hold up the others. The time is long enough for autovacuum to give way.
		sql += "; SET lock_timeout = '1500ms'; SET jit = off"
	}

	started, err := lastValue(ctx, conn, sql+"; SELECT pg_postmaster_start_time()")
	if err == nil && !s.started.CompareAndSwap(nil, started) && s.started.Load() != started {
		err = errOtherServer
	}
	if err != nil {
		disconnect(conn)
		return nil, err
	}
	return conn, nil
}

// lastValue runs a simple query whose last statement returns one row, and returns the last column.
func lastValue(ctx context.Context, conn *pgconn.PgConn, sql string) (string, error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return "", err
	}
	if len(results) > 0 {
		if rows := results[len(results)-1].Rows; len(rows) == 1 && len(rows[0]) > 0 {
			return string(rows[0][len(rows[0])-1]), nil
		}
	}
	return "", errMalformed
}

// tokenOf returns the token in an application_name, or 0.
func tokenOf(application string) uint64 {
	i := strings.LastIndex(application, tokenLabel)
	if i < 0 {
		return 0
	}
	token, _ := strconv.ParseUint(application[i+len(tokenLabel):], 10, 64)
	return token
}
