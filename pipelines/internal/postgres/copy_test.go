package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

func TestSourceCopiesInKeyOrderWithoutSideEffects(t *testing.T) {
	f := newSourceFixture(t, api.ModeCopy, `CREATE TABLE empty (id int PRIMARY KEY);
		CREATE TYPE mood AS ENUM ('sad', 'glad');
		CREATE TABLE pairs (n int, m mood, word char(6), v int, PRIMARY KEY (word, m, n) INCLUDE (v));
		INSERT INTO pairs SELECT n, m, word FROM generate_series(1, 70) n, unnest(enum_range(NULL::mood)) m, unnest('{"",it''s,Z}'::text[]) word;
		CREATE TABLE heir () INHERITS (pairs); INSERT INTO heir VALUES (0, 'sad', 'heir')`, "empty", "pairs")
	role := f.asRole()
	f.exec("GRANT SELECT ON empty, pairs TO " + role + "; ALTER ROLE " + role + " SET default_transaction_read_only = on")

	records := f.copyAll()
	var want []string
	for _, row := range f.exec("SELECT n, m, word FROM ONLY pairs ORDER BY word, m, n") {
		want = append(want, strings.Join(row, "/"))
	}
	require.Equal(t, want, attributesOf(records, "subject"))
	require.Empty(t, records[0].Attribute("time"))
	require.Empty(t, f.created())

	// An ID belongs to its row, wherever the chunks end.
	f.exec("DELETE FROM pairs WHERE word = ''")
	require.Equal(t, attributesOf(records[140:], "id"), attributesOf(f.copyAll(), "id"))
	require.NotEqual(t, records[0].Attribute("id"), records[1].Attribute("id"))
}

func TestChunksAreLargeOnlyOnTheDirectWayToPostgres(t *testing.T) {
	const rows = 20_000
	f := newSourceFixture(t, api.ModeCopy, fmt.Sprintf("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, %d)", rows), "t")
	direct := f.env
	direct.Task.Spec.Sink.Postgres = &api.DatabaseSink{}

	for _, c := range []struct {
		name    string
		change  func(*connector.Env)
		largest int
	}{
		{"direct", func(*connector.Env) {}, directChunkRows},
		{"to a topic", func(e *connector.Env) { e.Task.Spec.Sink = api.Sink{Topic: "rows"} }, api.MaxBatchRecords},
		{"with steps", func(e *connector.Env) { e.Task.Spec.Steps = []api.Step{{JQ: ".data"}} }, api.MaxBatchRecords},
		{"with a skipped record", func(e *connector.Env) { e.Task.Skipped = []string{"fingerprint"} }, api.MaxBatchRecords},
		{"after a batch was too large", func(e *connector.Env) { e.BatchRecords = 250 }, 250},
	} {
		f.env = direct
		c.change(&f.env)
		f.start()

		copied, largest := 0, 0
		for copied < rows {
			n := len(f.read())
			copied, largest = copied+n, max(largest, n)
		}
		require.Equal(t, rows, copied, c.name)
		require.Equal(t, c.largest, largest, c.name)
	}
}

func TestSinkDropsTheBuffersOfACopy(t *testing.T) {
	f := newSinkFixture(t, "t", "CREATE TABLE t (id int PRIMARY KEY)")
	decoder, err := newRowDecoder(f.env)
	require.NoError(t, err)
	f.sink = sqlsink.New(f.env, &sinkDatabase{env: f.env, decoder: decoder}, decoder.Decoder)
	t.Cleanup(func() { _ = f.sink.Close() })

	records := make([]connector.Record, directChunkRows+1)
	for i := range records {
		records[i].Data = fmt.Appendf(nil, `{"id":%d}`, i)
	}
	require.NoError(t, f.write(records[:directChunkRows]...))
	require.NoError(t, f.write(records[directChunkRows]))

	require.Equal(t, fmt.Sprint(len(records)), f.sql("SELECT count(*) FROM t"))
	require.Less(t, cap(decoder.rows), api.MaxBatchRecords)
	changes, _ := decoder.Decode(records[:1])
	require.Less(t, cap(changes), api.MaxBatchRecords)
}

func TestSourceCopyEndsEqualDespiteWritesAndRestarts(t *testing.T) {
	f := newSourceFixture(t, api.ModeCopyAndFollow, itemsTable+"INSERT INTO items SELECT g, 'first' FROM generate_series(1, 400) g", "items")
	f.start()

	replica := map[string]string{}
	apply := func() {
		for _, r := range f.read() {
			if data := dataOf(t, r); data.After == nil {
				delete(replica, r.Attribute("subject"))
			} else {
				replica[r.Attribute("subject")] = string(data.After["name"])
			}
		}
	}
	round := 0
	for ; f.source.Progress().Copying; round++ {
		apply()
		require.Equal(t, "0", f.value(`SELECT count(*) FROM pg_stat_activity
			WHERE datname = current_database() AND state LIKE 'idle in%'`), "no transaction outlasts a chunk")

		// Rows change on both sides of the position, and move across it.
		f.exec(fmt.Sprintf(`UPDATE items SET name = 'round %d' WHERE id %% 7 = %[1]d; DELETE FROM items WHERE id %% 50 = %[1]d;
			UPDATE items SET id = -id WHERE id = 390 - %[1]d; UPDATE items SET id = id + 1000 WHERE id = 20 + %[1]d;
			INSERT INTO items VALUES (-1 - %[1]d, 'new'), (2000 + %[1]d, 'new')`, round))
		f.source.Committed(f.position)
		f.open(f.position)
	}
	require.Greater(t, round, 2)

	f.exec("INSERT INTO items VALUES (9999, 'last')")
	wait.For(t, "the last row", func() bool {
		apply()
		return replica["9999"] != ""
	})
	want := map[string]string{}
	for _, row := range f.exec("SELECT id, to_json(name) FROM items") {
		want[row[0]] = row[1]
	}
	require.Equal(t, want, replica)
}

func TestSourceCopySurvivesSchemaChangesAndLostConnections(t *testing.T) {
	f := newSourceFixture(t, api.ModeCopy, itemsTable+"INSERT INTO items SELECT g, g FROM generate_series(1, 300) g", "items")
	f.start()
	seen := len(f.read())

	f.exec("ALTER TABLE items ALTER name TYPE int USING name::int")
	records := f.read()
	require.Equal(t, fmt.Sprint(seen+1), string(dataOf(t, records[0]).After["name"]))
	seen += len(records)

	f.exec(`ALTER TABLE items ADD extra bool DEFAULT true;
		SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'nekoq%'`)
	f.await("SELECT count(*) = 0 FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'nekoq%'")
	require.Equal(t, fmt.Sprintf(`{"key":{"id":%d},"before":null,"after":{"id":%[1]d,"name":%[1]d,"extra":true}}`, seen+1), string(f.read()[0].Data))
}

func TestSourceBoundsBatchesAndRecordsInBytes(t *testing.T) {
	const fill = "INSERT INTO items SELECT g, repeat('x', CASE g WHEN 3 THEN 9 << 20 ELSE 1 << 20 END) FROM generate_series(1, 11) g"
	for _, mode := range []string{api.ModeCopy, api.ModeFollow} {
		t.Run(mode, func(t *testing.T) {
			f := newSourceFixture(t, mode, itemsTable, "items")
			f.start()
			f.exec(fill)

			for seen := 0; seen < 11; {
				size := 0
				for _, r := range f.take(1) {
					require.Less(t, size, api.MaxBatchBytes)
					size += r.Size()
					seen++
					require.Equal(t, fmt.Sprint(seen), r.Attribute("subject"))
					if seen == 3 {
						require.ErrorContains(t, r.Err, "the limit is 8388608")
					} else {
						require.NoError(t, r.Err)
					}
				}
			}
		})
	}
}

func TestSourceHonoursALowerBatchLimit(t *testing.T) {
	f := newSourceFixture(t, api.ModeCopyAndFollow, itemsTable+"INSERT INTO items SELECT generate_series(1, 20)", "items")
	f.env.BatchRecords = 3 // read checks it
	f.start()
	require.Len(t, f.take(20), 20)

	// The delete and the insert of a key change share a batch.
	f.exec("UPDATE items SET id = -id")
	for range 20 {
		require.Equal(t, []string{"public.items.delete", "public.items.insert"}, attributesOf(f.take(1), "type"))
	}
}

func TestSourceKeepsValuesInCopyAndChanges(t *testing.T) {
	values := []struct{ typ, sql, json string }{
		{"int8", "9007199254740993", "9007199254740993"},
		{"numeric", "-12345678901234567890.1234567890", "-12345678901234567890.1234567890"},
		{"numeric", "'NaN'", `"NaN"`},
		{"float8", "0.1::float8 + 0.2", "0.30000000000000004"},
		{"float8", "1e300", "1e+300"},
		{"float4", "'-Infinity'", `"-Infinity"`},
		{"bool", "true", "true"},
		{"bool", "false", "false"},
		{"bytea", `'\x00ff10'`, `"AP8Q"`},
		{"bytea", "''", `""`},
		{"text", `E'"\\\n\x01é😀'`, `"\"\\\n\u0001é😀"`},
		{"text", "''", `""`},
		{"text", "NULL", "null"},
		{"jsonb", `'{"a":[1.10,null]}'`, `{"a": [1.10, null]}`},
		{"json", `'"x"'`, `"x"`},
		{"timestamptz", "'2026-03-01 00:30:00.123456+01'", `"2026-02-28T23:30:00.123456Z"`},
		{"timestamp", "'2026-03-01 00:30:00'", `"2026-03-01T00:30:00"`},
		{"timestamptz", "'infinity'", `"infinity"`},
		{"timestamp", "'0044-03-15 12:00 BC'", `"0044-03-15 12:00:00 BC"`},
		{"timestamp", "'12026-03-15 12:00'", `"12026-03-15 12:00:00"`},
		{"date", "'2026-03-01'", `"2026-03-01"`},
		{"interval", "'1 day 2 hours'", `"1 day 02:00:00"`},
		{"int[]", "'{1,NULL}'", `"{1,NULL}"`},
		{"mood", "'glad'", `"glad"`},
		{"public.int4", "'one'", `"one"`},
		{"price", "1.5", "1.50"},
		{"amount[]", "'{1}'", `"{1.00}"`},
	}
	columns, row, want := "id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED", "", ""
	for i, v := range values {
		columns += fmt.Sprintf(", c%d %s", i, v.typ)
		row += ", " + v.sql
		want += fmt.Sprintf(`,"c%d":%s`, i, v.json)
	}
	f := newSourceFixture(t, api.ModeCopyAndFollow, `CREATE TYPE mood AS ENUM ('glad'); CREATE TYPE public.int4 AS ENUM ('one');
		CREATE DOMAIN amount AS numeric(9, 2); CREATE DOMAIN price AS amount;
		CREATE TABLE t (`+columns+"); INSERT INTO t VALUES (1, DEFAULT"+row+")", "t")
	database := f.value("SELECT current_database()")
	f.exec("ALTER DATABASE " + database + " SET TimeZone = 'Asia/Tokyo'; ALTER DATABASE " + database + " SET bytea_output = escape")

	f.start()
	f.expect(`public.t.read {"key":{"id":1},"before":null,"after":{"id":1` + want + "}}")
	f.exec("INSERT INTO t VALUES (2, DEFAULT" + row + ")")
	f.expect(`public.t.insert {"key":{"id":2},"before":null,"after":{"id":2` + want + "}}")
}

func TestSourceMarksInvalidTextAsBad(t *testing.T) {
	url := pipelinestest.PostgresDatabase(t)
	name := pipelinestest.PostgresExec(t, url, "SELECT current_database()")[0][0]
	pipelinestest.PostgresExec(t, url, "CREATE DATABASE "+name+"_ascii ENCODING SQL_ASCII TEMPLATE template0")
	const fill = `INSERT INTO items VALUES (%d, E'\xff'), (%[1]d + 1, 'good');`
	f := sourceFixtureAt(t, strings.Replace(url, name, name+"_ascii", 1), api.ModeCopyAndFollow, itemsTable+fmt.Sprintf(fill, 1), "items")
	defer func() { require.NoError(t, Source.Cleanup(t.Context(), f.env)) }()

	f.start()
	records := f.take(2)
	f.exec(fmt.Sprintf(fill, 3))
	records = append(records, f.take(2)...)
	for i := 0; i < 4; i += 2 {
		require.ErrorContains(t, records[i].Err, "column name of public.items is not valid UTF-8")
		require.Equal(t, `"/w=="`, string(dataOf(t, records[i]).After["name"]))
		require.NoError(t, records[i+1].Err)
	}
}
