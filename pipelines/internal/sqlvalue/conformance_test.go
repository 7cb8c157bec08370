package sqlvalue_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/mysql"
	"nekoq/pipelines/internal/postgres"
	"nekoq/pipelines/pipelinestest"
)

var engines = []string{"pg", "maria", "mysql"}

type column struct {
	engines, definition, literal string
	bad                          bool
}

var columnPattern = regexp.MustCompile(`^(\w+) (.+?) ([=!]) (.+)$`)

func parseColumn(text string) column {
	match := columnPattern.FindStringSubmatch(text)
	return column{engines: match[1], definition: match[2], literal: match[4], bad: match[3] == "!"}
}

func (c column) existsIn(engine string) bool {
	return c.engines == engine || (c.engines == "my" && engine != "pg")
}

// database has tables in which row N has a value only in column cN.
type database struct {
	*testing.T
	engine, url string
}

func newDatabase(t *testing.T, engine string) database {
	switch engine {
	case "maria":
		return database{t, engine, pipelinestest.MariaDBDatabase(t)}
	case "mysql":
		return database{t, engine, pipelinestest.SharedMySQL(t).Database(t)}
	}
	db := database{t, engine, pipelinestest.PostgresDatabase(t)}
	db.exec(postgresTypes)
	return db
}

func (db database) exec(sql string) [][]string {
	db.Helper()
	if db.engine == "pg" {
		return pipelinestest.PostgresExec(db, db.url, "SET TimeZone = UTC; "+sql)
	}
	return pipelinestest.MariaDBExec(db, db.url, "SET sql_mode = STRICT_ALL_TABLES, time_zone = '+00:00'; "+sql)
}

func (db database) create(table string, columns []column) {
	sql := "CREATE TABLE " + table + " (id int PRIMARY KEY"
	for i, c := range columns {
		sql += fmt.Sprintf(", c%d %s", i, c.definition)
	}
	db.exec(sql + ")")
}

func (db database) fill(table string, columns []column) {
	sql := "BEGIN; "
	for i, c := range columns {
		sql += fmt.Sprintf("INSERT INTO %s (id, c%d) VALUES (%[2]d, %s); ", table, i, c.literal)
	}
	db.exec(sql + "COMMIT")
}

func (db database) env() connector.Env {
	id := db.url[strings.LastIndex(db.url, "/")+1:]
	id, _, _ = strings.Cut(id, "?")
	return connector.Env{
		Task: api.Task{Pipeline: "values", ID: id, Epoch: 1, Token: 1},
		Dial: new(net.Dialer).DialContext, Logger: slog.New(slog.DiscardHandler),
	}
}

// read returns so many records of the table t. It calls started once the source has its first position.
func (db database) read(mode string, count int, started func()) (records []connector.Record) {
	env, driver := db.env(), mysql.Source
	tables := &api.DatabaseSource{URL: api.Credential{Value: db.url}, Tables: []string{"t"}}
	env.Task.Spec.Mode = mode
	if db.engine == "pg" {
		env.Task.Spec.Source.Postgres, driver = tables, postgres.Source
	} else {
		env.Task.Spec.Source.MySQL = tables
	}
	source, err := driver.Open(db.Context(), env, nil)
	require.NoError(db, err)
	defer source.Close()

	for started(); len(records) < count; {
		batch, err := source.Read(db.Context())
		require.NoError(db, err)
		for _, r := range batch.Records {
			require.NoError(db, r.Err)
			records = append(records, connector.RecordOf(r.Message())) // as a queue would pass it on
		}
	}
	return records
}

// sink knows nothing about the source, as if it read a queue.
func (db database) sink() (connector.SinkDriver, connector.Env) {
	env, table := db.env(), &api.DatabaseSink{URL: api.Credential{Value: db.url}, Table: "got"}
	if db.engine == "pg" {
		env.Task.Spec.Sink.Postgres = table
		return postgres.Sink, env
	}
	env.Task.Spec.Sink.MySQL = table
	return mysql.Sink, env
}

// write returns the reason for each record that the sink rejects.
func (db database) write(position string, records []connector.Record) map[string]error {
	driver, env := db.sink()
	sink, err := driver.Open(db.Context(), env)
	require.NoError(db, err)
	defer sink.Close()
	_, err = sink.(connector.TransactionalSink).Resume(db.Context())
	require.NoError(db, err)

	reasons := map[string]error{}
	for records = slices.Clone(records); ; {
		_, err := sink.Write(db.Context(), connector.Batch{Records: records, Position: []byte(position)})
		rejected, ok := errors.AsType[connector.Rejected](err)
		if !ok {
			require.NoError(db, err)
			return reasons
		}
		for _, r := range slices.Backward(rejected) {
			reasons[records[r.Index].Attribute("subject")] = r.Err
			records = slices.Delete(records, r.Index, r.Index+1)
		}
	}
}

// inspect returns the contents that verify compares, by the key of their row.
func (db database) inspect(records []connector.Record) (expected, found map[string]string) {
	driver, env := db.sink()
	in, err := driver.Inspect(db.Context(), env)
	require.NoError(db, err)
	defer in.Close()

	into := func(rows map[string]string) func(string, []byte) {
		return func(key string, content []byte) { rows[key[strings.Index(key, "/")+1:]] = string(content) }
	}
	expected, found = map[string]string{}, map[string]string{}
	require.NoError(db, in.Expect(db.Context(), records, into(expected)))
	require.NoError(db, in.Scan(db.Context(), into(found)))
	return expected, found
}

// compare has the server compare the tables got and want. For each row of both, it returns "same" or the text in got.
func (db database) compare(columns int) map[string]string {
	format := "WHEN %d THEN IF(g.c%[1]d <=> w.c%[1]d AND HEX(CONCAT(g.c%[1]d)) <=> HEX(CONCAT(w.c%[1]d)), 'same', CAST(g.c%[1]d AS BINARY)) "
	if db.engine == "pg" {
		format = "WHEN %d THEN CASE WHEN g.c%[1]d::text IS NOT DISTINCT FROM w.c%[1]d::text THEN 'same' ELSE g.c%[1]d::text END "
	}
	sql := "SELECT id, CASE id "
	for i := range columns {
		sql += fmt.Sprintf(format, i)
	}

	results := map[string]string{}
	for _, row := range db.exec(sql + "END FROM got g JOIN want w USING (id)") {
		results[row[0]] = row[1]
	}
	return results
}

// receive checks that each record arrives or is rejected as its column says, and that verify tells the two apart.
func (db database) receive(names []string, targets []column, ways map[string][]connector.Record) {
	db.create("got", targets)
	db.create("want", targets)
	db.fill("want", targets)

	for way, records := range ways {
		reasons := db.write(way, records)
		results := db.compare(len(targets))
		db.exec("INSERT INTO got SELECT * FROM want WHERE id NOT IN (SELECT id FROM got)")
		expected, found := db.inspect(records)
		db.exec("DELETE FROM got")

		for i, target := range targets {
			id, name := strconv.Itoa(i), way+" of "+names[i]
			switch {
			case target.bad != (reasons[id] != nil):
				db.Errorf("%s: the sink's error is %v", name, reasons[id])
			case !target.bad && results[id] != "same":
				db.Errorf("%s: the column has %q", name, results[id])
			case target.bad == (expected[id] == found[id]):
				db.Errorf("%s: verify expects %q and finds %q", name, expected[id], found[id])
			}
		}
		assert.Len(db, found, len(targets))
	}
}

func TestValuesBetweenDatabases(t *testing.T) {
	for _, origin := range engines {
		for _, engine := range engines {
			t.Run(origin+" to "+engine, func(t *testing.T) { testPair(t, origin, engine) })
		}
	}
}

func testPair(t *testing.T, origin, engine string) {
	var names []string
	var sources, targets []column
	for _, c := range slices.Concat(postgresCases, mysqlCases) {
		for _, text := range append([]string{c.source}, c.targets...) {
			if source, target := parseColumn(c.source), parseColumn(text); source.existsIn(origin) && target.existsIn(engine) {
				names, sources, targets = append(names, c.source+" into "+text), append(sources, source), append(targets, target)
			}
		}
	}

	db := newDatabase(t, origin)
	db.create("t", sources)
	streamed := db.read(api.ModeFollow, len(sources), func() { db.fill("t", sources) })
	copied := db.read(api.ModeCopy, len(sources), func() {})
	for i := range copied {
		assert.Equal(t, string(copied[i].Data), string(streamed[i].Data), names[i])
	}
	newDatabase(t, engine).receive(names, targets, map[string][]connector.Record{"copy": copied, "stream": streamed})
}

func TestValuesWithoutTypes(t *testing.T) {
	kind := connector.NewKind("/", "row", connector.JSONType)
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			var names []string
			var targets []column
			var records []connector.Record
			for _, c := range jsonCases {
				for _, text := range c.targets {
					if target, id := parseColumn(text), strconv.Itoa(len(records)); target.existsIn(engine) {
						names, targets = append(names, c.source+" into "+text), append(targets, target)
						records = append(records, kind.Record(id, id, fmt.Appendf(nil, `{"id":%s,"c%[1]s":%s}`, id, c.source)))
					}
				}
			}
			newDatabase(t, engine).receive(names, targets, map[string][]connector.Record{"JSON": records})
		})
	}
}
