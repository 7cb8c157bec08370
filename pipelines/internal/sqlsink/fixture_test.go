package sqlsink_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/mysql"
	"nekoq/pipelines/internal/postgres"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// engine is a kind of target.
type engine struct {
	driver        connector.SinkDriver
	database      func(testing.TB) string
	exec          func(testing.TB, string, string) [][]string
	mysql, pooled bool
}

var engines = map[string]engine{
	"postgres":  {driver: postgres.Sink, database: pipelinestest.PostgresDatabase, exec: pipelinestest.PostgresExec},
	"pgbouncer": {driver: postgres.Sink, database: pipelinestest.PostgresDatabase, exec: pipelinestest.PostgresExec, pooled: true},
	"mariadb":   {driver: mysql.Sink, database: pipelinestest.MariaDBDatabase, exec: pipelinestest.MariaDBExec, mysql: true},
}

// target is a database with one pipeline that writes to it. Its source is a queue, unless the test sets another.
type target struct {
	*testing.T
	engine
	ctx     context.Context
	url     string
	env     connector.Env
	options *api.DatabaseSink
	schema  string // of the source's tables

	sink             connector.TransactionalSink
	batches          int
	warning, waiting atomic.Value
}

// onEachEngine runs a test on a new database of each engine, which has the given tables.
func onEachEngine(t *testing.T, tables string, test func(*target)) {
	t.Parallel()
	for name, e := range engines {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newTarget(t, e, tables))
		})
	}
}

func newTarget(t *testing.T, e engine, tables string) *target {
	db := &target{T: t, engine: e, url: e.database(t), schema: "public"}
	db.sql(tables)
	db.ctx, db.options = wait.Context(t), &api.DatabaseSink{URL: api.Credential{Value: db.url}}
	if e.pooled { // the pool discards the session after each transaction, as if another client had taken it
		db.options.URL.Value = pipelinestest.PgBouncer(t, db.url, "pool_mode=transaction", "server_reset_query_always=1")
	}

	db.env = connector.Env{
		Task: api.Task{Pipeline: "p", ID: "0123456789ab", Epoch: 1, Token: 1},
		Dial: new(net.Dialer).DialContext, Logger: slog.New(slog.DiscardHandler),
		OnWarning: func(err error) { db.warning.Store(err.Error()) }, OnWaiting: func(reason string) { db.waiting.Store(reason) },
	}
	db.env.Task.Spec.Sink = choose(db, api.Sink{Postgres: db.options}, api.Sink{MySQL: db.options})
	return db
}

func choose[T any](db *target, forPostgres, forMySQL T) T {
	if db.mysql {
		return forMySQL
	}
	return forPostgres
}

// readFrom makes the source a new database of the same engine.
func (db *target) readFrom(definition string, tables ...string) {
	source := &api.DatabaseSource{URL: api.Credential{Value: db.database(db)}, Tables: tables}
	db.exec(db, source.URL.Value, definition)
	db.schema = db.exec(db, source.URL.Value, choose(db, "SELECT 'public'", "SELECT DATABASE()"))[0][0]
	db.env.Task.Spec.Source = choose(db, api.Source{Postgres: source}, api.Source{MySQL: source})
	db.env.SourceColumns = choose(db, postgres.Source, mysql.Source).Columns
}

// sql returns the rows of the last statement as "a,b c,d".
func (db *target) sql(sql string) string {
	db.Helper()
	var rows []string
	for _, row := range db.exec(db, db.url, sql) {
		rows = append(rows, strings.Join(row, ","))
	}
	return strings.Join(rows, " ")
}

func (db *target) has(table, rows string) {
	db.Helper()
	require.Equal(db, rows, db.sql("SELECT * FROM "+table+" ORDER BY 1"), table)
}

// restart opens the sink under the next token, and returns its position.
func (db *target) restart() string {
	db.Helper()
	db.env.Task.Token++
	opened, err := db.driver.Open(db.ctx, db.env)
	require.NoError(db, err)
	db.Cleanup(func() { _ = opened.Close() })

	db.sink = opened.(connector.TransactionalSink)
	position, err := db.sink.Resume(db.ctx)
	require.NoError(db, err)
	return string(position)
}

// batch returns records with the next position.
func (db *target) batch(records ...connector.Record) connector.Batch {
	db.batches++
	return connector.Batch{Records: records, Position: []byte(strconv.Itoa(db.batches))}
}

func (db *target) try(records ...connector.Record) error {
	db.Helper()
	if db.sink == nil {
		db.restart()
	}
	n, err := db.sink.Write(db.ctx, db.batch(records...))
	if err != nil {
		records = nil
	}
	require.Len(db, records, n)
	return err
}

func (db *target) write(records ...connector.Record) {
	db.Helper()
	require.NoError(db, db.try(records...))
}

func (db *target) rejects(want []int, records ...connector.Record) (rejected connector.Rejected) {
	db.Helper()
	require.ErrorAs(db, db.try(records...), &rejected)
	var got []int
	for _, r := range rejected {
		got = append(got, r.Index)
	}
	require.Equal(db, want, got, rejected.Error())
	return rejected
}

// fails expects an error that blames no record, and that ends once its cause is fixed.
func (db *target) fails(message string, records ...connector.Record) {
	db.Helper()
	err := db.try(records...)
	require.ErrorContains(db, err, message)
	require.NotErrorAs(db, err, &connector.Rejected{})
	require.False(db, connector.IsPermanent(err))
}

func record(eventType, format string, args ...any) connector.Record {
	return connector.NewKind("/test", eventType, connector.JSONType).Record("r", "", fmt.Appendf(nil, format, args...))
}

// change returns a change of the row with an id, such as "t.insert" with `"n":1`.
func (db *target) change(tableAndOp string, id int, fields ...string) connector.Record {
	key := fmt.Sprintf(`{"id":%d}`, id)
	after := strings.Join(append([]string{key[:len(key)-1]}, fields...), ",") + "}"
	switch {
	case strings.HasSuffix(tableAndOp, ".truncate"):
		key, after = "null", "null"
	case strings.HasSuffix(tableAndOp, ".delete"):
		after = "null"
	}
	return record(db.schema+"."+tableAndOp, `{"key":%s,"before":null,"after":%s}`, key, after)
}

// keyChange returns the two records that the engine's source makes of a changed key.
func (db *target) keyChange(table string, from, to int, fields ...string) []connector.Record {
	pair := []connector.Record{db.change(table+".delete", from), db.change(table+".insert", to, fields...)}
	change.MarkKeyChange(&pair[0])
	pair[0].SetAttribute("id", choose(db, "1-a0-9", "0-1-5:9"))
	pair[1].SetAttribute("id", choose(db, "1-a0-9.1", "0-1-5:10"))
	return pair
}
