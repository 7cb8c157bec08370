package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
)

// Sink writes changes and rows to tables exactly once.
var Sink = connector.SinkDriver{Open: openSink, Check: checkSink, Inspect: openInspector, HasValues: sinkHasValues}

// sinkDatabase implements sqlsink.Database.
type sinkDatabase struct {
	env     connector.Env
	decoder *rowDecoder
}

// sinkSession implements sqlsink.Session.
type sinkSession struct {
	*sinkDatabase
	conn *pgconn.PgConn
	// pooled is set behind a connection pool, where no setting or prepared statement may outlast a transaction.
	pooled bool
	// owner is set once the session has locked the task's position.
	owner bool

	prepared map[string]string // names of statements by SQL
	queue    statementQueue
	buffer   []byte
	keys     map[uint64]struct{} // for distinctPrefix
	// copyPause counts the batches that are written without COPY after it met an existing row.
	copyPause int
	careful   bool // see sqlsink.Session
	fellShort bool // a statement has affected fewer rows than it was given
	// sourceKeys are those by which the decoder's tables were loaded.
	sourceKeys *connector.ForeignKeys
}

func openSink(_ context.Context, env connector.Env) (connector.Sink, error) {
	decoder, err := newRowDecoder(env)
	if err != nil {
		return nil, connector.Permanent(err)
	}
	return sqlsink.New(env, &sinkDatabase{env: env, decoder: decoder}, decoder.Decoder), nil
}

func (d *sinkDatabase) dial(ctx context.Context) (*pgconn.PgConn, error) {
	return connect(ctx, d.env, sinkEndpoint(d.env), false)
}

func (d *sinkDatabase) Connect(ctx context.Context) (sqlsink.Session, error) {
	conn, err := d.dial(ctx)
	if err != nil {
		return nil, err
	}
	d.decoder.forget(conn)
	clear(d.decoder.sourceTriggers)

	s := &sinkSession{sinkDatabase: d, conn: conn, prepared: map[string]string{}, keys: map[uint64]struct{}{}}
	if err := s.takeOver(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

const blockerSQL = `SELECT b, (SELECT application_name FROM pg_stat_activity WHERE pid = b)
	FROM pg_stat_activity a, unnest(pg_blocking_pids(a.pid)) b WHERE a.application_name = $1 LIMIT 1`

func (d *sinkDatabase) Blocker(ctx context.Context) string {
	conn, err := d.dial(ctx)
	if err != nil {
		return ""
	}
	defer disconnect(conn)

	prefix, token := sessionName(&d.env.Task)
	rows, err := query(ctx, conn, blockerSQL, prefix+token)
	if err != nil || len(rows) == 0 || len(rows[0]) != 2 {
		return ""
	}
	return fmt.Sprintf("a lock that the process %s (application %q) holds", rows[0][0], rows[0][1])
}

func (s *sinkSession) Close() { disconnect(s.conn) }

func (s *sinkSession) Resolve(ctx context.Context, target sqlsink.Name) (sqlsink.Name, error) {
	return s.decoder.Resolve(ctx, target)
}

func (s *sinkSession) ForeignKeys(ctx context.Context, table sqlsink.Name) ([]connector.ForeignKey, error) {
	return s.decoder.ForeignKeys(ctx, table)
}

// identifySQL needs no privilege on the schema. Like rowDecoder.table, it falls back to public.
// Unlike pg_partition_tree, it locks no partition. A name that is used again for other bounds is another partition.
const identifySQL = `SELECT concat(nspname, to_regclass('nekoq_positions')::oid), (
		WITH RECURSIVE tree (oid) AS (SELECT c.oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid)
		SELECT json_object_agg(concat(relname, ' ', pg_get_expr(relpartbound, 0)), oid::text)
		FROM tree JOIN pg_class USING (oid) WHERE relispartition OR oid = c.oid)
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	WHERE relname = $2::text::name AND nspname IN ($1::text::name, 'public') ORDER BY nspname = 'public' LIMIT 1`

func (s *sinkSession) Identify(ctx context.Context, target sqlsink.Name) (ids map[string]string, scope string, _ error) {
	result, err := s.run(ctx, identifySQL, textParams(target.Schema, target.Table))
	if err != nil || len(result.Rows) == 0 {
		return nil, "", err
	}
	err = json.Unmarshal(result.Rows[0][1], &ids)
	return ids, string(result.Rows[0][0]), err
}

func (s *sinkSession) Apply(ctx context.Context, changes []sqlsink.Change, careful bool) (connector.Rejected, error) {
	defer s.decoder.release()
	if sqlsink.IsOversized(cap(s.decoder.rows), len(changes)) {
		s.decoder.rows, s.decoder.cells, s.buffer = nil, nil, nil
		s.keys = map[uint64]struct{}{}
	}

	s.careful = careful
	if careful || len(s.prepared) > maxPrepared || s.sourceKeys != s.decoder.SourceKeys() {
		s.sourceKeys = s.decoder.SourceKeys()
		if err := s.forgetTables(ctx); err != nil {
			return nil, err
		}
	}
	rows, rejected, err := s.decoder.convert(ctx, changes)
	if err == nil {
		err = s.guard(ctx, rows)
	}

	switch {
	case err != nil:
		return nil, err
	case careful:
		if rejected, err = s.applyOrReject(ctx, rows, rejected); err != nil {
			return nil, err
		}
		return rejected, s.explainViolation(rows, rejected)
	case len(rejected) > 0:
		return rejected, nil
	}
	s.copyPause = max(s.copyPause-1, 0)
	return nil, s.apply(ctx, rows, s.copyPause == 0)
}

func (s *sinkSession) forgetTables(ctx context.Context) error {
	s.decoder.forget(s.conn)
	clear(s.prepared)
	if s.pooled {
		return nil
	}
	return s.exec(ctx, "DEALLOCATE ALL")
}

// guard locks the definitions of the rows' tables. The next flush fails if one is no longer as the decoder knows it.
func (s *sinkSession) guard(ctx context.Context, rows []sinkRow) error {
	guarded, deferred := map[*sinkTable]bool{}, false
	for i, row := range rows {
		t := row.shape.table
		if (i > 0 && t == rows[i-1].shape.table) || guarded[t] {
			continue
		}
		guarded[t], deferred = true, deferred || t.ordered

		// The lock has a statement of its own, so that the version is read after any wait for it.
		if err := s.add(ctx, "SELECT FROM ONLY "+quoteTable(t.name)+" WHERE false", nil, nil); err != nil {
			return t.wrap(err)
		}
		err := s.add(ctx, "SELECT WHERE "+tableVersion+" = $2", textParams(quoteTable(t.name), t.version), func(r *pgconn.Result) error {
			if r.CommandTag.RowsAffected() == 0 {
				return fmt.Errorf("the table %s was altered while a batch was written", t.name)
			}
			return nil
		})
		if err != nil {
			return t.wrap(err)
		}
	}
	if deferred {
		s.queue.command("SET CONSTRAINTS ALL DEFERRED")
	}
	return nil
}

// applyOrReject applies the good rows, and adds all others to rejected.
func (s *sinkSession) applyOrReject(ctx context.Context, rows []sinkRow, rejected connector.Rejected) (connector.Rejected, error) {
	s.queue.command("SAVEPOINT batch")
	if err := s.flush(ctx); err != nil {
		return nil, err
	}
	found, err := s.findBadRows(ctx, rows, "RELEASE part")
	if rejected = append(rejected, found...); err != nil || len(rejected) > 0 {
		return rejected, err
	}

	// Deferred constraints are searched last, because they may hold for a batch but not for its halves.
	const checkDeferred = "SET CONSTRAINTS ALL IMMEDIATE"
	if err := s.exec(ctx, checkDeferred); !isDataError(err) {
		return nil, err
	}
	if err := s.exec(ctx, "ROLLBACK TO batch"); err != nil {
		return nil, err
	}
	return s.findBadRows(ctx, rows, checkDeferred+"; RELEASE part")
}

// findBadRows applies the good rows in order, so that each row meets the state that it depends on.
func (s *sinkSession) findBadRows(ctx context.Context, rows []sinkRow, final string) (rejected connector.Rejected, _ error) {
	try := func(rows []sinkRow) error {
		if err := s.exec(ctx, "SAVEPOINT part; SET CONSTRAINTS ALL DEFERRED"); err != nil {
			return err
		}
		err := s.apply(ctx, rows, false)
		if err == nil { // a skipped row is no error of the server, which would run the final statements regardless
			err = s.exec(ctx, final)
		}
		if isDataError(err) {
			if err := s.exec(ctx, "ROLLBACK TO part; RELEASE part"); err != nil {
				return err
			}
		}
		return err
	}

	// A bad row must not separate adjacent truncates, whose tables may refer to each other.
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].truncates() == rows[0].truncates() {
			n++
		}
		found, err := sqlsink.Bisect(rows[:n], try, isDataError, sinkRow.reject)
		if err != nil {
			return nil, err
		}
		rejected, rows = append(rejected, found...), rows[n:]
	}
	return rejected, nil
}

// isDataError reports whether the values of a row have caused an error, rather than the connection,
// a privilege or the schema.
func isDataError(err error) bool {
	code := sqlState(err)
	return errors.Is(err, errSkipped) || errors.Is(err, errAltered) || errors.Is(err, errParentSpelling) || slices.ContainsFunc([]string{
		"21",    // one key in two spellings within a statement
		"22",    // invalid value
		"23",    // violated constraint
		"54",    // value too large for an index, or nested too deeply
		"P0001", // exception raised by a trigger
	}, func(prefix string) bool { return strings.HasPrefix(code, prefix) })
}
