package mysql

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

func record(eventType, data string) connector.Record {
	return connector.NewKind("/test", eventType, connector.JSONType).Record("1", "", []byte(data))
}

func plain(data ...string) (records []connector.Record) {
	for _, d := range data {
		records = append(records, record("row", d))
	}
	return records
}

func (db *database) openSink(env connector.Env) connector.TransactionalSink {
	db.Helper()
	opened, err := Sink.Open(db.ctx, env)
	db.must(err)
	db.Cleanup(func() { _ = opened.Close() })
	s := opened.(connector.TransactionalSink)
	_, err = s.Resume(db.ctx)
	db.must(err)
	return s
}

var positions atomic.Int64

func batchOf(records ...connector.Record) connector.Batch {
	return connector.Batch{Records: records, Position: fmt.Append([]byte{0xff}, positions.Add(1))}
}

func (db *database) write(s connector.Sink, records ...connector.Record) {
	db.Helper()
	if n, err := s.Write(db.ctx, batchOf(records...)); err != nil || n != len(records) {
		db.Fatalf("wrote %d of %d records: %v", n, len(records), err)
	}
}

func (db *database) reject(s connector.Sink, records ...connector.Record) connector.Rejected {
	db.Helper()
	n, err := s.Write(db.ctx, batchOf(records...))
	rejected, ok := errors.AsType[connector.Rejected](err)
	if n != 0 || !ok {
		db.Fatalf("wrote %d records with the error %v, want a rejection of %.100s", n, err, records[0].Data)
	}
	return rejected
}

// verify returns the keys that differ between the records and the sink.
func (db *database) verify(env connector.Env, records []connector.Record) string {
	db.Helper()
	in, err := Sink.Inspect(db.ctx, env)
	db.must(err)
	defer in.Close()
	entries := map[string]string{}
	db.must(in.Expect(db.ctx, records, func(key string, content []byte) { entries[key] = string(content) }))
	db.must(in.Scan(db.ctx, func(key string, content []byte) {
		if entries[key] == string(content) {
			delete(entries, key)
		} else {
			entries[key] = "differs"
		}
	}))
	return strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(entries)), " "), db.name+".", "")
}

func TestSinkAppliesChangesFromPostgreSQL(t *testing.T) {
	db := newDatabase(t)
	db.exec(`CREATE TABLE orders (id DECIMAL(30) PRIMARY KEY, paid BOOL, at DATETIME(3), flags BIT(4), note TEXT, tags JSON);
		INSERT INTO orders (id) VALUES (7)`)
	const a, b = "100000000000000000000001", "100000000000000000000002"
	change := func(op, id, rest string) connector.Record {
		return record("public.orders."+op, `{"key":{"id":`+id+`},"before":null,`+rest+`}`)
	}
	db.write(db.openSink(db.sinkEnv("")),
		record("public.orders.truncate", `{"key":null,"before":null,"after":null}`),
		change("read", a, `"after":{"id":`+a+`,"note":"old"}`),
		change("insert", a, `"after":{"id":`+a+`,"note":"'); DROP TABLE orders; --"}`),
		change("insert", b, `"after":{"id":`+b+`,"note":"b"}`),
		change("update", a, `"after":{"id":`+a+`,"paid":true,"at":"2024-01-01T01:00:00.5+02:00","flags":"0101","tags":[1]},"unchanged":["note"]`),
		change("update", "8", `"after":{"id":8},"unchanged":["note"]`),
		change("delete", b, `"after":null`),
	)
	db.wantRows("SELECT id, paid, at, flags + 0, note, tags FROM orders", a+",1,2023-12-31 23:00:00.500,5,'); DROP TABLE orders; --,[1]")
}

func TestSinkWritesPlainRows(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, name TEXT NOT NULL, n INT DEFAULT 5)")
	s := db.openSink(db.sinkEnv("t"))
	db.write(s, plain(`{"id":0,"name":"a"}`, `{"ID":"1","name":"b"}`, `{"id":2,"name":"c"}`)...)
	db.write(s, append(plain(`{"id":0,"n":6}`, `{"id":1,"n":7}`), record("row.delete", `{"id":2,"more":1}`))...)
	db.wantRows("SELECT * FROM t", "0,a,6;1,b,7")
}

func TestSinkNeverChangesValues(t *testing.T) {
	db := newDatabase(t)
	db.setGlobal("sql_mode", "''", "DEFAULT")
	db.exec(`CREATE TABLE t (id INT PRIMARY KEY, i TINYINT CHECK (i <> 13), d DECIMAL(5,2), f FLOAT, g DOUBLE, y YEAR, s VARCHAR(2),
		l TEXT CHARSET latin1, e ENUM('a', 'b'), b BINARY(2), day DATE, at DATETIME(1), ts TIMESTAMP NOT NULL DEFAULT '2024-01-01', tm TIME,
		p POINT, j JSON)`)
	fields := []string{
		`"i":128`, `"i":1.5`, `"i":"x"`, `"i":13`, `"i":1e999999999`, `"d":1.005`, `"d":1000`, `"d":"NaN"`, `"f":16777217`, `"f":1e39`,
		`"g":9007199254740993`, `"y":24`, `"y":1900`, `"s":"abc"`, `"s":"ab  "`, `"s":"\ud800"`, `"l":"汉"`, `"e":"c"`, `"e":1`, `"b":"AA=="`, `"b":"!"`,
		`"day":"2024-01-01T10:00:00Z"`, `"day":"2024-02-30"`, `"day":"24-1-1"`, `"at":"2024-01-01T00:00:00.25"`, `"at":"infinity"`,
		`"ts":null`, `"ts":"1960-01-01T00:00:00Z"`, `"tm":"839:00:00"`, `"tm":"00:00:00.5"`, `"p":"AAAA"`, `"unknown":1`, `"i":1,"I":2`,
	}
	if db.server.MySQL {
		fields = append(fields, `"j":[0.12345678901234567890123]`)
	}
	s := db.openSink(db.sinkEnv("t"))
	for _, field := range fields {
		if got := db.reject(s, plain(`{"id":1,`+field+`}`, `{"id":2,`+field+`}`)...); len(got) != 2 {
			t.Errorf("%s: got the rejections %v", field, got)
		}
	}
	db.reject(s, plain(`{"i":1}`)...)
	db.reject(s, plain(`[1]`)...)
	db.wantRows("SELECT COUNT(*) FROM t", "0")
}

func TestRowLargerThanPacketIsRejected(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT)")
	db.setGlobal("max_allowed_packet", "262144", "DEFAULT")
	s := db.openSink(db.sinkEnv("t"))
	row := func(id, size int) string { return fmt.Sprintf(`{"id":%d,"v":"%s"}`, id, strings.Repeat("x", size)) }
	wantError(t, db.reject(s, plain(row(1, 300_000))...), "max_allowed_packet")
	db.write(s, plain(row(1, 150_000), row(2, 150_000))...)
}

func TestWritesAndRestartsDuringCopy(t *testing.T) {
	from, to := newDatabase(t), newDatabase(t)
	const create = "CREATE TABLE t (id INT PRIMARY KEY, v INT)"
	from.exec(create + "; INSERT INTO t SELECT n, 0 FROM " + numbers(100))
	to.exec(create)
	r, s := from.read("", "t"), to.openSink(to.sinkEnv(""))

	for i := 1; r.Progress().Copying; i++ {
		to.write(s, r.batch()...)
		from.exec(fmt.Sprintf(`UPDATE t SET v = v + 1 WHERE id %% 7 = %d; DELETE FROM t WHERE id IN (%[1]d, 90 - %[1]d);
			UPDATE t SET id = -id WHERE id = 100 - %[1]d; UPDATE t SET id = id + 200 WHERE id = 10 + %[1]d`, i))
		r.reopen()
	}
	from.exec("INSERT INTO t VALUES (1000, 0)")
	for to.exec("SELECT id FROM t WHERE id = 1000") == "" {
		to.write(s, r.batch()...)
	}
	to.wantRows("SELECT * FROM t", from.exec("SELECT * FROM t"))
}

func TestInspectNamesDifferences(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, d DECIMAL(5,2), j JSON, at TIMESTAMP(3) NULL, extra INT DEFAULT 1)")
	var records []connector.Record
	for i := range 40 {
		records = append(records, record("row", fmt.Sprintf(`{"j":{"bb":1e2, "a":1},"id":%d,"d":1.5,"at":"2024-01-01T02:00:00+02:00"}`, i)))
	}
	env := db.sinkEnv("t")
	db.write(db.openSink(env), records...)
	db.exec("UPDATE t SET d = 1.51 WHERE id = 1; DELETE FROM t WHERE id = 30; INSERT INTO t (id) VALUES (50)")
	if got := db.verify(env, records); got != "t/1 t/30 t/50" {
		t.Errorf("got the differences %q", got)
	}
	if got := db.verify(env, nil); strings.Count(got, "t/") != 40 {
		t.Errorf("an empty source has the differences %q", got)
	}
}

func TestCheckSink(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE keyless (id INT); CREATE TABLE myisam (id INT PRIMARY KEY) ENGINE=MyISAM")
	env := db.sinkEnv("")
	env.Task.Spec.Source.Postgres = &api.DatabaseSource{Tables: []string{"public.t", "keyless", "myisam", "missing", "names"}}
	db.exec("CREATE TABLE names (name VARCHAR(9) PRIMARY KEY)")
	wantProblems(t, Sink.Check(db.ctx, env), "ADD PRIMARY KEY", "ENGINE=InnoDB", "create the table", "_bin NOT NULL")

	account, url := db.user()
	env = db.sinkEnv("t")
	env.Task.Spec.Sink.MySQL.URL.Value = url + db.name
	db.exec("GRANT SELECT, INSERT, UPDATE ON t TO " + account)
	problems := Sink.Check(db.ctx, env)
	wantProblems(t, problems, "DELETE", "GRANT CREATE")
	for _, p := range problems {
		db.exec(p.Fix)
	}
	wantProblems(t, Sink.Check(db.ctx, env))
	db.wantRows("SHOW TABLES LIKE 'nekoq%'", "")
	db.write(db.openSink(env), plain(`{"id":1}`)...)

	_, err := db.openSink(db.sinkEnv("myisam")).Write(db.ctx, batchOf(plain(`{"id":1}`)...))
	wantError(t, err, "has no transactions")
	db.wantRows("SELECT * FROM myisam", "")
}

func TestCheckSinkFindsQuotedPostgresTables(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE `Order Items` (name VARCHAR(9) PRIMARY KEY); CREATE TABLE `a.\"b` (id INT); CREATE TABLE t (id INT PRIMARY KEY) ENGINE=MyISAM")
	env := db.sinkEnv("")
	env.Task.Spec.Source.Postgres = &api.DatabaseSource{Tables: []string{`"Order Items"`, `sales."a.""b"`, `"My.Schema".T`}}
	wantProblems(t, Sink.Check(db.ctx, env), "ADD PRIMARY KEY", "ENGINE=InnoDB", "_bin NOT NULL")
}

func TestSinkSeesCascadesWithPrivilegesOnlyOnTables(t *testing.T) {
	for _, action := range []string{"CASCADE", "SET NULL"} {
		from, to := newDatabase(t), newDatabase(t)
		schema := `CREATE TABLE a (id INT PRIMARY KEY);
			CREATE TABLE b (id INT PRIMARY KEY, a INT, FOREIGN KEY (a) REFERENCES a (id) ON UPDATE CASCADE ON DELETE ` + action + `);
			INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1, 1), (2, 2), (3, 1)`
		from.exec(schema)
		to.exec(schema + ";" + createPositions)
		account, url := to.user()
		for _, table := range []string{"a", "b", "nekoq_positions"} {
			to.exec("GRANT SELECT, INSERT, UPDATE, DELETE ON " + table + " TO " + account)
		}
		env := to.sinkEnv("")
		env.Task.Spec.Sink.MySQL.URL.Value = url + to.name
		r, s := from.read(api.ModeFollow, "a", "b"), to.openSink(env)

		from.exec("DELETE FROM a WHERE id = 2; UPDATE b SET id = 4 WHERE id = 3")
		to.write(s, r.take(3)...)

		from.exec("UPDATE a SET id = 9")
		records := r.take(2)
		_, err := s.Write(to.ctx, batchOf(records[0]))
		wantError(t, err, "DROP FOREIGN KEY")

		to.write(s, records...)
		to.wantRows("SELECT id, (SELECT COUNT(*) FROM b WHERE a = 9) FROM a", "9,2")
	}
}
