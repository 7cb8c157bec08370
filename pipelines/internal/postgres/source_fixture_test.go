package postgres

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// largeText is an SQL value that is stored out of line, because it does not compress.
const largeText = "(SELECT string_agg(md5(g::text), '') FROM generate_series(1, 400) g)"

// sourceFixture is a pipeline over a database of its own. It plays the runtime.
type sourceFixture struct {
	t   *testing.T
	url string // the superuser's
	env connector.Env

	source   connector.Source
	position []byte // of the last batch
}

func newSourceFixture(t *testing.T, mode, schema string, tables ...string) *sourceFixture {
	return sourceFixtureAt(t, pipelinestest.PostgresDatabase(t), mode, schema, tables...)
}

func sourceFixtureAt(t *testing.T, url, mode, schema string, tables ...string) *sourceFixture {
	id := make([]byte, 6)
	_, _ = rand.Read(id)
	spec := api.Spec{Mode: mode, Source: api.Source{Postgres: &api.DatabaseSource{URL: api.Credential{Value: url}, Tables: tables}}}
	f := &sourceFixture{t: t, url: url, env: connector.Env{
		Task: api.Task{Pipeline: "shop", ID: hex.EncodeToString(id), Epoch: 1, Spec: spec},
		Dial: new(net.Dialer).DialContext,
	}}
	f.exec(schema)
	t.Cleanup(f.close)
	return f
}

// ownServer returns the URL of a server whose configuration the test may change.
func ownServer(t *testing.T, settings ...string) string {
	slow.Test(t, "needs PostgreSQL")
	server, err := pipelinestest.StartPostgres(pipelinestest.PostgresOptions{Settings: settings})
	require.NoError(t, err)
	t.Cleanup(server.Stop)
	return server.URL("postgres")
}

// configure changes a setting of the whole server.
func (f *sourceFixture) configure(name, value string) {
	f.exec("ALTER SYSTEM SET " + name + " = '" + value + "'")
	f.exec("SELECT pg_reload_conf()")
	f.await("SELECT current_setting('" + name + "') = '" + value + "'")
}

func (f *sourceFixture) exec(sql string) [][]string {
	f.t.Helper()
	return pipelinestest.PostgresExec(f.t, f.url, sql)
}

func (f *sourceFixture) value(sql string) string {
	f.t.Helper()
	return f.exec(sql)[0][0]
}

// await polls until a query returns true.
func (f *sourceFixture) await(sql string) {
	f.t.Helper()
	wait.For(f.t, sql, func() bool { return f.value(sql) == "t" })
}

func (f *sourceFixture) connect() *pgconn.PgConn {
	conn, err := pgconn.Connect(f.t.Context(), f.url)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { disconnect(conn) })
	return conn
}

func (f *sourceFixture) slotName() string { return newSlot(&session{env: f.env}).name }

// slotColumn returns a query for an expression over the pipeline's slot.
func (f *sourceFixture) slotColumn(expression string) string {
	return "SELECT " + expression + " FROM pg_replication_slots WHERE slot_name = '" + f.slotName() + "'"
}

// created returns the slots and publications of the database.
func (f *sourceFixture) created() string {
	return f.value(`SELECT coalesce(string_agg(name, ' ' ORDER BY name), '') FROM (SELECT pubname FROM pg_publication
		UNION SELECT slot_name FROM pg_replication_slots WHERE database = current_database()) names(name)`)
}

// tryOpen replaces the source with one under a new token.
func (f *sourceFixture) tryOpen(position []byte) (err error) {
	f.close()
	f.env.Task.Token++
	f.position = position
	f.source, err = openSource(f.t.Context(), f.env, position, 100*time.Millisecond)
	return err
}

func (f *sourceFixture) open(position []byte) {
	f.t.Helper()
	require.NoError(f.t, f.tryOpen(position))
}

// start opens the source for the first time, and returns its starting position.
func (f *sourceFixture) start() []byte {
	f.t.Helper()
	f.open(nil)
	require.Empty(f.t, f.read())
	return f.position
}

func (f *sourceFixture) close() {
	if f.source != nil {
		require.NoError(f.t, f.source.Close())
		f.source = nil
	}
}

func (f *sourceFixture) tryRead() ([]connector.Record, error) {
	batch, err := f.source.Read(wait.Context(f.t))
	if err == nil {
		require.NotEmpty(f.t, batch.Position)
		require.LessOrEqual(f.t, len(batch.Records), maxChunkRows(&f.env))
		f.position = batch.Position
	}
	return batch.Records, err
}

func (f *sourceFixture) read() []connector.Record {
	f.t.Helper()
	records, err := f.tryRead()
	require.NoError(f.t, err)
	return records
}

// take reads until it has at least n records.
func (f *sourceFixture) take(n int) (records []connector.Record) {
	f.t.Helper()
	for ctx := wait.Context(f.t); len(records) < n; {
		require.NoError(f.t, ctx.Err(), "got %d of %d records", len(records), n)
		records = append(records, f.read()...)
	}
	return records
}

// copyAll reads a source in mode copy to its end, and reopens it after each batch.
func (f *sourceFixture) copyAll() (all []connector.Record) {
	f.t.Helper()
	for f.start(); ; f.open(f.position) {
		records, err := f.tryRead()
		if errors.Is(err, io.EOF) {
			return all
		}
		require.NoError(f.t, err)
		all = append(all, records...)
	}
}

// failure reads until the source fails.
func (f *sourceFixture) failure() (err error) {
	f.t.Helper()
	wait.For(f.t, "the source fails", func() bool {
		_, err = f.tryRead()
		return err != nil
	})
	return err
}

// expect reads changes, each given as its type and its data.
func (f *sourceFixture) expect(want ...string) []connector.Record {
	f.t.Helper()
	records := f.take(len(want))
	var got []string
	for _, r := range records {
		require.NoError(f.t, r.Err)
		got = append(got, r.Attribute("type")+" "+string(r.Data))
	}
	require.Equal(f.t, want, got)
	return records
}

func decodePosition(t *testing.T, data []byte) (p position) {
	require.NoError(t, json.Unmarshal(data, &p))
	return p
}

// changeData has the fields of a change, with their values as JSON.
type changeData struct {
	Key, Before, After map[string]json.RawMessage
	Unchanged          []string
}

func dataOf(t *testing.T, r connector.Record) (data changeData) {
	require.NoError(t, json.Unmarshal(r.Data, &data))
	return data
}

func attributesOf(records []connector.Record, name string) []string {
	values := make([]string, len(records))
	for i := range records {
		values[i] = records[i].Attribute(name)
	}
	return values
}

func requireReset(t *testing.T, err error, reason string) {
	t.Helper()
	require.ErrorContains(t, err, reason)
	require.ErrorContains(t, err, "nekoq pipeline reset shop")
	require.True(t, connector.IsPermanent(err))
}

// asRole makes the pipeline connect as a new role without privileges, and returns its name.
func (f *sourceFixture) asRole() string {
	role := "role_" + f.env.Task.ID
	f.exec("CREATE ROLE " + role + " LOGIN")
	f.env.Task.Spec.Source.Postgres.URL.Value = strings.Replace(f.url, "postgres@", role+"@", 1)
	return role
}

// awaitSent waits until the server has sent all changes so far.
func (f *sourceFixture) awaitSent() {
	end := f.value("SELECT pg_current_wal_flush_lsn()")
	f.await("SELECT sent_lsn >= '" + end + "' FROM pg_stat_replication WHERE pid = (" + f.slotColumn("active_pid") + ")")
}

// recopy starts the task again with a request to copy a table.
func (f *sourceFixture) recopy(table string) {
	f.env.Task.Recopies = []api.TableRecopy{{Table: table, Revision: f.env.Task.Token}}
	f.open(f.position)
}

// setTables starts the task again with other tables.
func (f *sourceFixture) setTables(tables ...string) {
	f.close()
	f.env.Task.Spec.Source.Postgres.Tables = tables
	f.open(f.position)
}

// readUntil writes to the log before each read, so that an idle source returns a position.
func (f *sourceFixture) readUntil(what string, done func() bool) (records []connector.Record) {
	f.t.Helper()
	wait.For(f.t, what, func() bool {
		f.exec("SET synchronous_commit = local; SELECT pg_logical_emit_message(true, 'test', '')")
		records = append(records, f.read()...)
		return done()
	})
	return records
}

func (f *sourceFixture) readUntilWaiting(reason string) []connector.Record {
	f.t.Helper()
	return f.readUntil(reason, func() bool { return strings.Contains(f.source.Progress().Waiting, reason) })
}

// settle reads until the source has dealt with all that has happened so far.
func (f *sourceFixture) settle() []connector.Record {
	f.t.Helper()
	s := f.source.(*source)
	log, err := s.db.logState(f.t.Context())
	require.NoError(f.t, err)
	records := f.readUntil("the end of the log", func() bool { return s.at.LSN >= log.End })

	looked := s.tracker.looked
	return append(records, f.readUntil("a look at the catalog", func() bool {
		return !s.tracker.looked.Equal(looked) && len(s.tracker.sightings) == 0 && !s.tracker.plan.Copying()
	})...)
}

// summaries returns the type and the subject of each record, or its error.
func summaries(records []connector.Record) (all []string) {
	for _, r := range records {
		if r.Err != nil {
			all = append(all, r.Err.Error())
		} else {
			all = append(all, strings.TrimPrefix(r.Attribute("type"), "public.")+" "+r.Attribute("subject"))
		}
	}
	return all
}
