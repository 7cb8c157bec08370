package postgres

import (
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
)

// sinkFixture is a database with one pipeline that writes to it.
type sinkFixture struct {
	t       *testing.T
	url     string
	env     connector.Env
	sink    connector.Sink
	batches int
}

func newSinkFixture(t *testing.T, table, schema string) *sinkFixture {
	t.Helper()
	f := &sinkFixture{t: t, url: pipelinestest.PostgresDatabase(t)}
	f.sql(schema)
	f.env = connector.Env{
		Task: api.Task{Pipeline: "p", ID: "0123456789ab", Epoch: 1, Token: 1},
		Dial: new(net.Dialer).DialContext, Logger: slog.New(slog.DiscardHandler),
	}
	f.env.Task.Spec.Sink.Postgres = &api.DatabaseSink{URL: api.Credential{Value: f.url}, Table: table}
	return f
}

// sql returns rows as "a,b c,d".
func (f *sinkFixture) sql(sql string) string {
	f.t.Helper()
	var rows []string
	for _, row := range pipelinestest.PostgresExec(f.t, f.url, sql) {
		rows = append(rows, strings.Join(row, ","))
	}
	return strings.Join(rows, " ")
}

func (f *sinkFixture) write(records ...connector.Record) (err error) {
	f.t.Helper()
	if f.sink == nil {
		f.sink, err = Sink.Open(f.t.Context(), f.env)
		require.NoError(f.t, err)
		f.t.Cleanup(func() { _ = f.sink.Close() })
		_, err = f.sink.(connector.TransactionalSink).Resume(f.t.Context())
		require.NoError(f.t, err)
	}
	f.batches++
	n, err := f.sink.Write(f.t.Context(), sinkBatch(strconv.Itoa(f.batches), records...))
	require.Equal(f.t, err == nil, n == len(records))
	return err
}

func (f *sinkFixture) rejects(records ...connector.Record) (indexes []int, rejected connector.Rejected) {
	f.t.Helper()
	require.ErrorAs(f.t, f.write(records...), &rejected)
	for _, r := range rejected {
		indexes = append(indexes, r.Index)
	}
	return indexes, rejected
}

func sinkBatch(position string, records ...connector.Record) connector.Batch {
	return connector.Batch{Position: []byte(position), Records: records}
}

func typedRecord(eventType, data string) connector.Record {
	return connector.NewKind("/test", eventType, connector.JSONType).Record("r", "", []byte(data))
}

func plainRecord(format string, args ...any) connector.Record {
	return typedRecord("row", fmt.Sprintf(format, args...))
}

// changeRecord returns a change of the row with an id, such as "t.insert" with `"n":1`.
func changeRecord(tableAndOp string, id int, fields string) connector.Record {
	key, after := fmt.Sprintf(`{"id":%d}`, id), fmt.Sprintf(`{"id":%d,%s}`, id, fields)
	switch {
	case strings.HasSuffix(tableAndOp, ".truncate"):
		key, after = "null", "null"
	case strings.HasSuffix(tableAndOp, ".delete"):
		after = "null"
	}
	return typedRecord("public."+tableAndOp, `{"key":`+key+`,"before":null,"after":`+after+`}`)
}

func TestSinkKeepsTheMeaningOfTheOrder(t *testing.T) {
	f := newSinkFixture(t, "", `CREATE TABLE a (id int PRIMARY KEY, n int UNIQUE); CREATE TABLE b (id int PRIMARY KEY, n int);
		CREATE TABLE parent (id int PRIMARY KEY, n int); CREATE TABLE child (id int PRIMARY KEY, n int REFERENCES parent);
		CREATE TABLE late (id int PRIMARY KEY, n int REFERENCES parent DEFERRABLE)`)
	c := changeRecord
	require.NoError(t, f.write(
		c("a.insert", 1, `"n":1`), c("b.insert", 1, `"n":1`), c("a.insert", 2, `"n":2`), c("b.delete", 1, ""),
		c("a.update", 1, `"n":0`), c("a.update", 2, `"n":1`), c("b.insert", 1, `"n":5`), c("a.update", 1, `"n":2`),
		c("late.insert", 1, `"n":2`), c("parent.insert", 1, `"n":0`), c("child.insert", 1, `"n":1`), c("parent.insert", 2, `"n":0`),
		c("child.update", 1, `"n":2`), c("parent.delete", 1, ""),
	))
	require.Equal(t, "1,2 2,1 1,5 2,0 1,2", f.sql("(TABLE a ORDER BY id) UNION ALL TABLE b UNION ALL TABLE parent UNION ALL TABLE child"))

	// A deferred constraint rejects only the row that still violates it at the end.
	bad, _ := f.rejects(c("parent.insert", 3, `"n":0`), c("late.insert", 2, `"n":3`), c("late.insert", 3, `"n":99`))
	require.Equal(t, []int{2}, bad)

	require.NoError(t, f.write(
		c("b.insert", 2, `"n":2`), c("b.truncate", 0, ""), c("b.insert", 3, `"n":3`),
		c("parent.truncate", 0, ""), c("child.truncate", 0, ""), c("late.truncate", 0, ""),
	))
	require.Equal(t, "3,3", f.sql("TABLE b UNION ALL TABLE parent UNION ALL TABLE child"))
}

func TestSinkKeepsUnchangedColumns(t *testing.T) {
	f := newSinkFixture(t, "", `CREATE TABLE "a.b" (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int, body text NOT NULL,
		twice int GENERATED ALWAYS AS (2 * n) STORED)`)
	update := func(id int) connector.Record {
		return typedRecord("public.a%2Eb.update", fmt.Sprintf(`{"key":{"id":%d},"before":null,"after":{"id":%[1]d,"n":2},"unchanged":["body"]}`, id))
	}
	require.NoError(t, f.write(changeRecord("a%2Eb.insert", 7, `"n":1,"body":"large","twice":2`), update(7), update(8)))
	require.Equal(t, "7,2,large,4", f.sql(`TABLE "a.b"`))
}

func TestSinkKeepsValues(t *testing.T) {
	f := newSinkFixture(t, "t", `CREATE TABLE t (id int PRIMARY KEY, big bigint, d numeric, "s"";--" text, empty text, b bytea,
		j jsonb, none jsonb, required json NOT NULL, at timestamptz, tags text[], nums int[], c char(3), bits bit(3), ok bool)`)
	batch := func(from, n int) (records []connector.Record) {
		for id := range n {
			records = append(records, plainRecord(`{"id":%d,"big":9007199254740993,"d":0.12345678901234567890123,"s\";--":"\\N\t'\r\n\\.\n","empty":"",`+
				`"b":"AP9c","j":{"a":"\\"},"none":null,"required":null,"at":"2026-01-01T02:00:00.123456+02:00",`+
				`"tags":["a\"b",null,"NULL"],"nums":"{{1},{2}}","c":"abc","bits":"101","ok":true}`, from+id))
		}
		return records
	}

	f.sql("ALTER TABLE t ADD statement text DEFAULT split_part(current_query(), ' ', 1)")

	// By an upsert, by COPY, and by an upsert after COPY has met existing rows.
	require.NoError(t, f.write(batch(0, 1)...))
	require.NoError(t, f.write(batch(1, minCopyRows)...))
	require.NoError(t, f.write(batch(minCopyRows, minCopyRows)...))
	require.Equal(t, "COPY INSERT", f.sql("SELECT DISTINCT statement FROM t ORDER BY 1"))

	f.sql("ALTER TABLE t DROP id")
	require.Equal(t, "9007199254740993,0.12345678901234567890123,\\N\t'\r\n\\.\n,,"+`\x00ff5c,{"a": "\\"},NULL,null,2026-01-01 00:00:00.123456+00,`+
		`{"a\"b",NULL,"NULL"},{{1},{2}},abc,101,t,64`,
		f.sql(`SET TimeZone = UTC; SELECT big, d, "s"";--", empty, b, j, none, required::text, at, tags, nums, c, bits, ok, count(*)
			FROM t GROUP BY 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14`))
}

func TestSinkRejectsValuesThatDoNotFit(t *testing.T) {
	f := newSinkFixture(t, "t", "CREATE DOMAIN code AS varchar(2); CREATE DOMAIN price AS numeric(5,2); CREATE TABLE t ()")
	var good, bad []connector.Record
	for i, test := range [][3]string{
		{"numeric(5,2)", "1.2300", "1.234"},
		{"numeric(5,2)", "123e-2", "1e-3"},
		{"numeric(5,2)", `"NaN"`, "1234"},
		{"price", "1.23", "1.234"},
		{"numeric(5,2)[]", "[1.23]", `"{1.234}"`},
		{"int", "1", "1.5"},
		{"float8", "0.10000000000000001", "9007199254740993"},
		{"float4", "1.2345678", "16777217"},
		{"varchar(2)", `"éé"`, `"ab "`},
		{"code", `"ab"`, `"abc"`},
		{"char(2)", `"ab"`, `"abc"`},
		{"bit(2)", `"10"`, `"101"`},
		{"text", `"a"`, `"\u0000"`},
		{"bytea", `""`, `"a"`},
		{"date", `"2026-01-01T00:00:00Z"`, `"2026-01-01T00:10:00Z"`},
		{"timestamp", `"2026-01-01T10:00:00Z"`, `"2026-01-01T10:00:00+02:00"`},
		{"timestamptz(0)", `"2026-01-01T10:00:00.000Z"`, `"2026-01-01T10:00:00.5Z"`},
		{"timestamptz", `"2026-01-01T10:00:00.123456Z"`, `"2026-01-01T10:00:00.1234567Z"`},
	} {
		f.sql(fmt.Sprintf("ALTER TABLE t ADD c%d %s", i, test[0]))
		good, bad = append(good, plainRecord(`{"c%d":%s}`, i, test[1])), append(bad, plainRecord(`{"c%d":%s}`, i, test[2]))
	}
	require.NoError(t, f.write(good...))
	indexes, _ := f.rejects(bad...)
	require.Len(t, indexes, len(bad))
}

func TestSinkCheckNamesWhatToFix(t *testing.T) {
	f := newSinkFixture(t, "", "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE keyless (n int); REVOKE CREATE ON SCHEMA public FROM public")
	role := f.sql("SELECT 'writer_' || current_database()")
	f.sql("CREATE ROLE " + role + " LOGIN; GRANT ALL ON keyless TO " + role)
	spec := &f.env.Task.Spec
	spec.Sink.Postgres.URL.Value = strings.Replace(f.url, "postgres@", role+"@", 1)
	spec.Source.Postgres = &api.DatabaseSource{Tables: []string{"t", "keyless", "missing"}}

	problems := Sink.Check(t.Context(), f.env)
	require.Len(t, problems, 4)
	require.Contains(t, problems[2].Message, "public.keyless needs a primary key")
	require.Contains(t, problems[3].Message, "public.missing does not exist")

	f.sql(problems[0].Fix)
	err := f.write(changeRecord("t.insert", 1, `"n":1`))
	require.ErrorContains(t, err, "permission denied")
	require.NotErrorAs(t, err, &connector.Rejected{})

	f.sql(problems[1].Fix)
	spec.Source.Postgres.Tables = []string{"t"}
	require.Empty(t, Sink.Check(t.Context(), f.env))
	require.NoError(t, f.write(changeRecord("t.insert", 1, `"n":1`)))
}

// useRole makes the sink connect as a new role that has all privileges on the tables, and no others.
func (f *sinkFixture) useRole() {
	f.t.Helper()
	role := f.sql("SELECT 'writer_' || current_database()")
	f.sql(createPositions + "; CREATE ROLE " + role + " LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO " + role)
	f.env.Task.Spec.Sink.Postgres.URL.Value = strings.Replace(f.url, "postgres@", role+"@", 1)
}

func TestSinkCheckFindsSequenceOfSerialColumn(t *testing.T) {
	f := newSinkFixture(t, "t", `CREATE TABLE t ("Id" serial PRIMARY KEY, other int GENERATED ALWAYS AS IDENTITY, n int DEFAULT 1)`)
	f.useRole()

	problems := Sink.Check(t.Context(), f.env)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Message, `public."t_Id_seq"`)

	f.sql(problems[0].Fix)
	require.Empty(t, Sink.Check(t.Context(), f.env))
}

func TestSinkInspectorComparesThroughColumnTypes(t *testing.T) {
	f := newSinkFixture(t, "", `CREATE TABLE t (id int PRIMARY KEY, d numeric(5,2), j jsonb, added timestamptz DEFAULT now());
		CREATE TABLE empty (id int PRIMARY KEY); INSERT INTO empty VALUES (9)`)
	f.env.Task.Spec.Source.Postgres = &api.DatabaseSource{Tables: []string{"t", "empty"}}
	records := []connector.Record{
		changeRecord("t.read", 1, `"j":{"b":1,"a":2},"d":1.5`), changeRecord("t.read", 2, `"d":2,"j":null`), changeRecord("t.read", 3, `"d":"x"`),
	}
	require.NoError(t, f.write(records[:2]...))
	f.sql("UPDATE t SET j = '1' WHERE id = 2")

	in, err := Sink.Inspect(t.Context(), f.env)
	require.NoError(t, err)
	defer in.Close()
	want, got := map[string]string{}, map[string]string{}
	require.NoError(t, in.Expect(t.Context(), records, func(key string, content []byte) { want[key] = string(content) }))
	require.NoError(t, in.Scan(t.Context(), func(key string, content []byte) { got[key] = string(content) }))

	require.Len(t, want, 3)
	require.Len(t, got, 3)
	require.Contains(t, got["public.t/1"], "1.5")
	require.Equal(t, want["public.t/1"], got["public.t/1"])
	require.NotEqual(t, want["public.t/2"], got["public.t/2"])
	require.Contains(t, got, "public.empty/9")
}

func TestSinkWritesMySQLTablesToPublic(t *testing.T) {
	f := newSinkFixture(t, "", `CREATE TABLE "A.b" (id int PRIMARY KEY)`)
	f.env.Task.Spec.Source.MySQL = &api.DatabaseSource{URL: api.Credential{Value: "mysql://user@host/shop"}, Tables: []string{"`A.b`"}}
	require.Empty(t, Sink.Check(t.Context(), f.env))

	const data = `{"key":{"id":1},"after":{"id":1}}`
	require.NoError(t, f.write(typedRecord("shop.A%2Eb.insert", data)))
	require.Equal(t, "1", f.sql(`TABLE "A.b"`))
}
