package connect

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// database is the URL of a database of any dialect.
type database string

var databaseServers = map[string]func(testing.TB) string{
	"postgres": pipelinestest.PostgresDatabase, "newest postgres": pipelinestest.NewestPostgresDatabase,
	"mariadb": pipelinestest.MariaDBDatabase, "mysql": func(t testing.TB) string { return pipelinestest.SharedMySQL(t).Database(t) },
}

func newDatabase(t *testing.T, server string, statements ...string) database {
	db := database(databaseServers[server](t))
	for _, sql := range statements {
		db.exec(t, sql)
	}
	return db
}

func (db database) isPostgres() bool { return strings.HasPrefix(string(db), "postgres") }

func (db database) exec(t *testing.T, sql string) [][]string {
	t.Helper()
	if db.isPostgres() {
		return pipelinestest.PostgresExec(t, string(db), sql)
	}
	return pipelinestest.MariaDBExec(t, string(db), sql)
}

// pipe passes a script to the command-line client, which has its own rules for quotes and comments.
func (db database) pipe(t *testing.T, script string) {
	u, err := url.Parse(string(db))
	require.NoError(t, err)
	password, _ := u.User.Password()

	cmd := exec.Command("psql", "-X", "-v", "ON_ERROR_STOP=1", string(db))
	if !db.isPostgres() {
		cmd = exec.Command("mariadb", "--no-defaults", "--protocol=tcp", "-h", u.Hostname(), "-P", u.Port(),
			"-u", u.User.Username(), "--password="+password, u.Path[1:])
	}
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%.6000s", out, script)
}

// tableCopy is a pipeline in mode copy between two databases.
type tableCopy struct {
	from, to  database
	tables    []string
	excluded  []string
	sinkTable string
}

func (c tableCopy) env() connector.Env {
	spec := api.Spec{Mode: api.ModeCopy}
	source := &api.DatabaseSource{URL: api.Credential{Value: string(c.from)}, Tables: c.tables, ExcludeColumns: c.excluded}
	spec.Source.MySQL = source
	if c.from.isPostgres() {
		spec.Source = api.Source{Postgres: source}
	}
	sink := &api.DatabaseSink{URL: api.Credential{Value: string(c.to)}, Table: c.sinkTable}
	spec.Sink.MySQL = sink
	if c.to.isPostgres() {
		spec.Sink = api.Sink{Postgres: sink}
	}

	task := api.Task{Pipeline: "p", ID: "0123456789ab", Epoch: 1, Token: 1, Spec: spec}
	return connector.Env{Task: task, Dial: new(net.Dialer).DialContext, Logger: slog.New(slog.DiscardHandler)}
}

// createAndRun runs the schema twice, copies the rows and returns the schema.
func (c tableCopy) createAndRun(t *testing.T) string {
	schema, err := targetSchema(wait.Context(t), c.env())
	require.NoError(t, err)
	c.to.pipe(t, schema.SQL+schema.SQL)
	c.run(t)
	return schema.SQL
}

func (c tableCopy) run(t *testing.T) {
	ctx, env := wait.Context(t), c.env()
	sourceDriver, sinkDriver := driversOf(&env.Task.Spec)
	require.Empty(t, sinkDriver.Check(ctx, env))

	source, err := sourceDriver.Open(ctx, env, nil)
	require.NoError(t, err)
	defer source.Close()
	sink, err := sinkDriver.Open(ctx, env)
	require.NoError(t, err)
	defer sink.Close()
	_, err = sink.(connector.TransactionalSink).Resume(ctx)
	require.NoError(t, err)

	for {
		batch, err := source.Read(ctx)
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		_, err = sink.Write(ctx, batch)
		require.NoError(t, err)
	}
}

// roundTrip copies the table t into a generated one, and from there into one that is defined like the first.
func roundTrip(t *testing.T, from, to, create, insert string) (schema string) {
	source, target, back := newDatabase(t, from, create, insert), newDatabase(t, to), newDatabase(t, from, create)
	schema = tableCopy{from: source, to: target, tables: []string{"t"}}.createAndRun(t)
	tableCopy{from: target, to: back, tables: []string{"t"}}.run(t)

	require.ElementsMatch(t, source.exec(t, "SELECT * FROM t"), back.exec(t, "SELECT * FROM t"))
	return schema
}

func TestSchemaKeepsOrReplacesMariaDBTypes(t *testing.T) {
	const create = `CREATE TABLE t (id text COLLATE latin1_nopad_bin, u uuid, i inet6, d decimal(40,38), y year, e enum('a') NOT NULL,
		s tinytext COLLATE latin1_nopad_bin, c char(1) COLLATE utf8mb4_uca1400_ai_ci, PRIMARY KEY (u, e, id(10)))`
	const insert = `INSERT INTO t VALUES (repeat('k', 5000), uuid(), '::1', 1e-38, 2155, 'a', repeat('€', 255), 'c')`

	require.NotContains(t, roundTrip(t, "mariadb", "mariadb", create, insert), "--")
	require.Contains(t, roundTrip(t, "mariadb", "mysql", create, insert), "-- id, s: the target lacks the collation latin1_nopad_bin")
	require.Contains(t, roundTrip(t, "mariadb", "postgres", create, insert), `PRIMARY KEY ("u", "e", "id")`)
}

func TestSchemaStaysWithinMySQLLimits(t *testing.T) {
	for _, c := range []struct{ columns, size, filled int }{{20, 1000, 1000}, {100, 63, 63}, {500, 100, 1}} {
		create, insert := "CREATE TABLE t (a text, b bytea, n bigint, v varchar(10)", "INSERT INTO t VALUES (repeat('😀', 378), 'b', 1, 'v'"
		for i := range c.columns {
			create, insert = create+fmt.Sprintf(", c%d varchar(%d)", i, c.size), insert+fmt.Sprintf(", repeat('😀', %d)", c.filled)
		}
		source := newDatabase(t, "postgres", create+", PRIMARY KEY (a, b, n, v))", insert+")")

		for _, server := range []string{"mariadb", "mysql"} {
			target := newDatabase(t, server)
			schema := tableCopy{from: source, to: target, tables: []string{"t"}}.createAndRun(t)
			require.Contains(t, schema, "-- a: a value that exceeds varchar(378) is a bad record")
			require.Equal(t, c.columns == 500, strings.Contains(schema, "a row may exceed"))
			require.Equal(t, source.exec(t, "SELECT a, c0, c19 FROM t"), target.exec(t, "SELECT a, c0, c19 FROM t"))
		}
	}
}

func TestSchemaOfGeneratedColumnsAndPartitions(t *testing.T) {
	source := newDatabase(t, "newest postgres", `CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN $1; CREATE TYPE e AS ENUM ('a');
		CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, e e, twice int GENERATED ALWAYS AS (id * 2) VIRTUAL,
			unset bool GENERATED ALWAYS AS (e IS DISTINCT FROM 'a') STORED, own int GENERATED ALWAYS AS (f(id)) STORED) PARTITION BY LIST (id);
		CREATE TABLE part PARTITION OF t DEFAULT; INSERT INTO t DEFAULT VALUES; ALTER TABLE t ADD NOT NULL e NOT VALID`)
	for server, want := range map[string][]string{"postgres": {"1", "NULL", "2", "t"}, "mariadb": {"1", "NULL"}} {
		target := newDatabase(t, server)
		require.Contains(t, tableCopy{from: source, to: target, tables: []string{"t"}}.createAndRun(t), "-- own: left out")
		require.Equal(t, [][]string{want}, target.exec(t, "SELECT * FROM t"))
	}

	source = newDatabase(t, "mariadb", "CREATE TABLE t (id int PRIMARY KEY, twice int AS (id * 2)); INSERT INTO t (id) VALUES (1)")
	target := newDatabase(t, "postgres")
	tableCopy{from: source, to: target, tables: []string{"t"}}.createAndRun(t)
	require.Equal(t, [][]string{{"1", "2"}}, target.exec(t, "SELECT * FROM t"))
}

func TestSchemaFollowsPatternsAndExclusions(t *testing.T) {
	const create = `CREATE TABLE t1 (pin int NOT NULL, id int PRIMARY KEY, g int GENERATED ALWAYS AS (pin + 1) STORED);
		CREATE TABLE t2 (id int PRIMARY KEY); CREATE TABLE unlisted (id int); INSERT INTO t1 (pin, id) VALUES (7, 1)`

	for server, want := range map[string][]string{"postgres": {"1"}, "mariadb": {"1", "8"}} {
		c := tableCopy{from: newDatabase(t, server, create), to: newDatabase(t, server), tables: []string{"t*"}, excluded: []string{"t1.pin"}}
		require.NotRegexp(t, "pin|unlisted", c.createAndRun(t))
		require.Equal(t, [][]string{want}, c.to.exec(t, "SELECT * FROM t1"))
		require.Empty(t, c.to.exec(t, "SELECT * FROM t2"))

		// A pipeline that follows changes goes on without the table that has no key.
		c.tables = []string{"*"}
		env := c.env()
		env.Task.Spec.Mode = api.ModeCopyAndFollow
		schema, err := targetSchema(wait.Context(t), env)
		require.NoError(t, err)
		require.Contains(t, schema.SQL, "-- The source cannot read 1 of the matching tables")
		require.Equal(t, 2, strings.Count(schema.SQL, "CREATE TABLE"))

		c.tables, c.excluded = []string{"none*"}, nil
		_, err = targetSchema(wait.Context(t), c.env())
		require.ErrorContains(t, err, "match")
	}
}

func TestSchemaQuotesNames(t *testing.T) {
	const table = `"S $$'"."Or""d.ers` + "`\""
	source := newDatabase(t, "postgres", `CREATE SCHEMA "S $$'"; CREATE TABLE `+table+` ("a
		b; -- :c \" real PRIMARY KEY, "select 名" int); INSERT INTO `+table+` VALUES (1, 2)`)

	for server, name := range map[string]string{"postgres": table, "mariadb": "`Or\"d.ers```"} {
		target := newDatabase(t, server)
		tableCopy{from: source, to: target, tables: []string{table}}.createAndRun(t)
		require.Equal(t, [][]string{{"1", "2"}}, target.exec(t, "SELECT * FROM "+name))
	}
}

func TestSchemaSeparatesMySQLDatabases(t *testing.T) {
	const create = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES "
	first, second, target := newDatabase(t, "mariadb", create+"(1)"), newDatabase(t, "mariadb", create+"(2)"), newDatabase(t, "postgres")
	other := second.exec(t, "SELECT DATABASE()")[0][0] + ".t"

	tableCopy{from: first, to: target, tables: []string{"t", other}}.createAndRun(t)
	require.Equal(t, [][]string{{"2"}}, target.exec(t, "SELECT * FROM "+other))
}

func TestSchemaOfASharedTable(t *testing.T) {
	source := newDatabase(t, "postgres", `CREATE TABLE a (id int PRIMARY KEY, n numeric(3,2) NOT NULL, only_a int NOT NULL);
		CREATE TABLE b (only_b int NOT NULL, id bigint PRIMARY KEY, n numeric(4,0));
		INSERT INTO a VALUES (1, 9.99, 1); INSERT INTO b VALUES (2, 5000000000, 9999), (3, 3, NULL)`)
	want := [][]string{{"1", "9.99", "1", "NULL"}, {"3", "NULL", "NULL", "3"}, {"5000000000", "9999.00", "NULL", "2"}}

	for _, server := range []string{"postgres", "mariadb"} {
		target, table := newDatabase(t, server), "s"+rand.Text()+".Shared"
		tableCopy{from: source, to: target, tables: []string{"a", "b"}, sinkTable: table}.createAndRun(t)
		require.Equal(t, want, target.exec(t, "SELECT * FROM "+table+" ORDER BY id"))
	}
}

func TestSchemaNamesWhatCannotBeCreated(t *testing.T) {
	pg := newDatabase(t, "postgres", `CREATE TABLE a (id int PRIMARY KEY); CREATE SCHEMA s; CREATE TABLE s.a (id text PRIMARY KEY);
		CREATE TABLE cased (n int PRIMARY KEY, "N" int); CREATE TABLE spaced ("n " int PRIMARY KEY); CREATE TABLE keyless (n int);
		CREATE TABLE docs (d jsonb PRIMARY KEY);
		DO $$ BEGIN
			EXECUTE format('CREATE TABLE huge (id int PRIMARY KEY, g text GENERATED ALWAYS AS (%L) STORED)', repeat('x', 2 << 20));
			EXECUTE (SELECT format('CREATE TABLE wide (%s PRIMARY KEY)', string_agg('c' || n || ' int', ',')) FROM generate_series(1, 1018) n);
		END $$`)
	long := strings.Repeat("n", 64)
	my := newDatabase(t, "mariadb", "CREATE TABLE box (xmin int PRIMARY KEY); CREATE TABLE "+long+" (id int PRIMARY KEY)")

	for want, c := range map[string]tableCopy{
		"does not exist":             {from: pg, to: my, tables: []string{"none"}},
		"has no primary key":         {from: pg, to: my, tables: []string{"keyless"}},
		"both public.a and s.a":      {from: pg, to: my, tables: []string{"a", "s.a"}},
		"incompatible type":          {from: pg, to: my, tables: []string{"a", "s.a"}, sinkTable: "t"},
		"primary keys, (id) and (n)": {from: pg, to: pg, tables: []string{"a", "cased"}, sinkTable: "t"},
		`columns "n" and "N"`:        {from: pg, to: my, tables: []string{"cased"}},
		`rename the column "n "`:     {from: pg, to: my, tables: []string{"spaced"}},
		"1018 columns":               {from: pg, to: my, tables: []string{"wide"}},
		"the JSON column d":          {from: pg, to: my, tables: []string{"docs"}},
		"the limit is 2097152":       {from: pg, to: pg, tables: []string{"huge"}},
		`column name "xmin"`:         {from: my, to: pg, tables: []string{"box"}},
		"PostgreSQL's 63 bytes":      {from: my, to: pg, tables: []string{long}},
	} {
		_, err := targetSchema(wait.Context(t), c.env())
		require.ErrorContains(t, err, want)
	}
}
