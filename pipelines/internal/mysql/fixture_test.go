package mysql

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) {
	idleInterval, stallInterval, chunkRetry = 10*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
	maxHeldBytes = 64 << 10
	os.Exit(m.Run())
}

// database is an empty database on the shared server. A test that changes global settings or purges the
// binary log must not run in parallel.
type database struct {
	*testing.T
	ctx       context.Context
	server    *pipelinestest.MariaDB
	url, name string
}

func newDatabase(t *testing.T) *database {
	server := pipelinestest.SharedMariaDB(t)
	db := &database{T: t, ctx: wait.Context(t), server: server, url: server.Database(t)}
	db.name = db.exec("SELECT DATABASE()")
	return db
}

// exec returns the rows of the last statement as "a,b;c,d".
func (db *database) exec(sql string) string {
	db.Helper()
	var rows []string
	for _, row := range pipelinestest.MariaDBExec(db, db.url, sql) {
		rows = append(rows, strings.Join(row, ","))
	}
	return strings.Join(rows, ";")
}

func (db *database) wantRows(sql, want string) {
	db.Helper()
	if got := db.exec(sql); got != want {
		db.Fatalf("%s:\n got %.2000s\nwant %.2000s", sql, got, want)
	}
}

func (db *database) setGlobal(name, value, restore string) {
	db.exec("SET GLOBAL " + name + " = " + value)
	db.Cleanup(func() { db.exec("SET GLOBAL " + name + " = " + restore) })
}

// user creates an account without privileges, and returns it with its URL.
func (db *database) user() (account, url string) {
	db.exec("DROP USER IF EXISTS ''@localhost; CREATE USER " + db.name + " IDENTIFIED BY 'p@ss word'")
	return db.name, "mysql://" + db.name + ":p%40ss%20word@" + db.server.Addr + "/"
}

func (db *database) must(err error) {
	db.Helper()
	if err != nil {
		db.Fatal(err)
	}
}

func newEnv(spec api.Spec) connector.Env {
	return connector.Env{
		Task:   api.Task{Pipeline: "shop", ID: "0123456789ab", Epoch: 1, Token: 1, Spec: spec},
		Dial:   new(net.Dialer).DialContext,
		Logger: slog.New(slog.DiscardHandler),
	}
}

func (db *database) sourceEnv(mode string, tables ...string) connector.Env {
	return newEnv(api.Spec{Mode: mode, Source: api.Source{MySQL: &api.DatabaseSource{URL: api.Credential{Value: db.url}, Tables: tables}}})
}

func (db *database) sinkEnv(table string) connector.Env {
	return newEnv(api.Spec{Sink: api.Sink{MySQL: &api.DatabaseSink{URL: api.Credential{Value: db.url}, Table: table}}})
}

// reader is a source with the position of its last batch.
type reader struct {
	connector.Source
	db       *database
	env      connector.Env
	position []byte
}

func (db *database) read(mode string, tables ...string) *reader {
	db.Helper()
	r := &reader{db: db, env: db.sourceEnv(mode, tables...)}
	r.reopen()
	db.Cleanup(func() { _ = r.Close() })
	if records := r.batch(); len(records) > 0 {
		db.Fatalf("the starting position came with %d records", len(records))
	}
	return r
}

func (r *reader) reopen() {
	r.db.Helper()
	if r.Source != nil {
		r.db.must(r.Close())
	}
	source, err := Source.Open(r.db.ctx, r.env, r.position)
	r.db.must(err)
	r.Source = source
}

func (r *reader) next() ([]connector.Record, error) {
	r.db.Helper()
	b, err := r.Read(r.db.ctx)
	if err != nil {
		return nil, err
	}
	size := 0
	for i := range len(b.Records) - 1 {
		size += b.Records[i].Size()
	}
	if len(b.Position) == 0 || len(b.Records) > api.MaxBatchRecords || size > api.MaxBatchBytes {
		r.db.Fatalf("a batch has %d records, %d bytes before its last, and the position %q", len(b.Records), size, b.Position)
	}
	r.position = b.Position
	return b.Records, nil
}

func (r *reader) batch() []connector.Record {
	r.db.Helper()
	records, err := r.next()
	r.db.must(err)
	return records
}

func (r *reader) take(n int) (records []connector.Record) {
	r.db.Helper()
	for len(records) < n {
		records = append(records, r.batch()...)
	}
	if len(records) > n {
		r.db.Fatalf("got %d records, want %d: the last is %.300s", len(records), n, records[len(records)-1].Data)
	}
	return records
}

// copyAll reads until the end, and opens the source again after each batch.
func (r *reader) copyAll() (all []connector.Record) {
	r.db.Helper()
	for ; ; r.reopen() {
		records, err := r.next()
		if errors.Is(err, io.EOF) {
			return all
		}
		r.db.must(err)
		all = append(all, records...)
	}
}

// want takes records, each given as "TABLE.OPERATION DATA".
func (r *reader) want(changes ...string) {
	r.db.Helper()
	for i, record := range r.take(len(changes)) {
		got := strings.TrimPrefix(record.Attribute("type"), r.db.name+".") + " " + string(record.Data)
		if got != changes[i] || record.Err != nil {
			r.db.Fatalf("record %d (error %v):\n got %s\nwant %s", i, record.Err, got, changes[i])
		}
	}
}

// wantKeys takes records, each given as "TABLE.OPERATION:KEY", or as "TABLE!" if it is bad.
func (r *reader) wantKeys(want string) []connector.Record {
	r.db.Helper()
	records := r.take(len(strings.Fields(want)))
	var got []string
	for _, record := range records {
		name := strings.TrimPrefix(record.Attribute("type"), r.db.name+".")
		if record.Err != nil {
			got = append(got, name[:strings.LastIndexByte(name, '.')]+"!")
		} else {
			got = append(got, name+":"+record.Attribute("subject"))
		}
	}
	if strings.Join(got, " ") != want {
		r.db.Fatalf("got the records %s, want %s", got, want)
	}
	return records
}

// wantBad takes one bad record.
func (r *reader) wantBad(reason string) {
	r.db.Helper()
	wantError(r.db.T, r.take(1)[0].Err, reason)
}

// wantReset reads until the source fails permanently.
func (r *reader) wantReset(reason string) {
	r.db.Helper()
	for {
		if _, err := r.next(); err != nil {
			wantReset(r.db.T, err, reason)
			return
		}
	}
}

func wantReset(t *testing.T, err error, reason string) {
	t.Helper()
	wantError(t, err, reason)
	wantError(t, err, "nekoq pipeline reset shop")
	if !connector.IsPermanent(err) {
		t.Fatalf("the error is not permanent: %v", err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
}

func wantProblems(t *testing.T, problems []api.Problem, texts ...string) {
	t.Helper()
	if len(problems) != len(texts) {
		t.Fatalf("got the problems %q, want %q", problems, texts)
	}
	for i, p := range problems {
		if !strings.Contains(p.Field+": "+p.Message+": "+p.Fix, texts[i]) {
			t.Errorf("got the problem %q, want one with %q", p, texts[i])
		}
	}
}
