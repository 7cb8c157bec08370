package mysql

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// setTables restarts the source with other tables, as applying the pipeline does.
func (r *reader) setTables(tables ...string) {
	r.db.must(r.Close())
	source := r.env.Task.Spec.Source.MySQL
	if r.env.Task.InitialTables == nil {
		r.env.Task.InitialTables = source.Tables
	}
	source.Tables = tables
	r.reopen()
}

func (r *reader) recopy(table string) {
	r.env.Task.Recopies = append(r.env.Task.Recopies, api.TableRecopy{Table: table, Revision: uint64(len(r.env.Task.Recopies) + 1)})
	r.reopen()
}

// whenWaiting calls f once the source says what it waits for.
func (r *reader) whenWaiting(reason string, f func()) {
	var done sync.WaitGroup
	source := r.Source
	done.Go(func() {
		wait.For(r.db, reason, func() bool { return strings.Contains(source.Progress().Waiting, reason) })
		f()
	})
	r.db.Cleanup(done.Wait)
}

func TestPatternsPickUpTables(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t1 (id INT PRIMARY KEY); CREATE TABLE other LIKE t1; INSERT INTO other VALUES (2); CREATE VIEW tv AS SELECT 1")
	r := db.read(api.ModeFollow, "t*")
	db.exec("DROP TABLE IF EXISTS t2; RENAME TABLE other TO t2")
	r.wantKeys("t2.read:2")
	if !db.server.MySQL {
		db.exec("CREATE SEQUENCE ts; DO NEXTVAL(ts)")
	}

	db.exec("CREATE TABLE t3 (id INT); INSERT INTO t3 VALUES (3); INSERT INTO t1 VALUES (1)")
	r.wantKeys("t3! t1.insert:1")
	r.reopen()
	r.whenWaiting("has no primary key", func() { db.exec("ALTER TABLE t3 ADD PRIMARY KEY (id)") })
	r.wantKeys("t3.read:3")

	// The plan loses the table before the log reaches the statement.
	db.must(r.Close())
	db.exec("DROP TABLE IF EXISTS t2")
	r.reopen()
	r.batch()
	r.reopen()
	r.wantKeys("t2!")
}

func TestTablesChangeInsideATransaction(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b LIKE a; CREATE TABLE t LIKE a")
	r := db.read(api.ModeFollow, "a", "t")
	r.env.BatchRecords = 1
	r.reopen()
	db.exec(`BEGIN; INSERT a VALUES (1); INSERT b VALUES (1), (2); INSERT t VALUES (1), (2);
		INSERT a VALUES (2); INSERT t VALUES (3); COMMIT;
		BEGIN; INSERT b VALUES (3); INSERT t VALUES (4), (5); COMMIT`)
	r.wantKeys("a.insert:1 t.insert:1")
	r.setTables("b", "t")
	r.wantKeys("t.insert:2")
	r.reopen()
	r.wantKeys("t.insert:3 b.insert:3")
	r.setTables("t")
	r.wantKeys("t.insert:4 t.insert:5")
}

func TestLaterCopiesTakeTurnsWithChanges(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u LIKE t; INSERT INTO t VALUES (1); INSERT INTO u VALUES (1), (2), (3)")
	r := db.read("", "t")
	first := r.wantKeys("t.read:1")[0]
	r.recopy("t")
	if again := r.wantKeys("t.read:1")[0]; again.Attribute("id") == first.Attribute("id") {
		t.Error("a recopied row has its earlier ID")
	}

	r.env.BatchRecords = 1
	r.setTables("u", "t")
	r.wantKeys("u.read:1")
	db.exec("INSERT INTO t VALUES (2), (3)")
	wait.For(t, "the change is read", func() bool { return r.Progress().Lag > 0 })
	r.wantKeys("t.insert:2 u.read:2")
	if !r.Progress().Copying {
		t.Error("the copy is not reported")
	}
}

func TestChunkWaitsForLoggedCommit(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1)")
	r := db.read(api.ModeFollow, "t")

	// The server logs the update, and then waits for a replica that it does not have.
	semiSync := "rpl_semi_sync_master_"
	if db.server.MySQL {
		semiSync = "rpl_semi_sync_source_"
		_, _ = pipelinestest.MariaDBQuery(db.url, "INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'") // unless it is there
	}
	var updating sync.WaitGroup
	t.Cleanup(updating.Wait)
	db.setGlobal(semiSync+"wait_point", "AFTER_SYNC", "DEFAULT")
	db.setGlobal(semiSync+"timeout", "600000", "DEFAULT")
	db.setGlobal(semiSync+"enabled", "ON", "OFF")
	updating.Go(func() { db.exec("UPDATE t SET v = 2") })
	r.wantKeys("t.update:1")

	r.recopy("t")
	r.whenWaiting("not committed yet", func() { db.exec("SET GLOBAL " + semiSync + "enabled = OFF") })
	r.want(`t.read {"key":{"id":1},"before":null,"after":{"id":1,"v":2}}`)
}

func TestExcludedColumnsNeverLeave(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (pin TEXT, id INT PRIMARY KEY, v INT); INSERT INTO t VALUES ('secret', 1, 1)")
	r := db.read("", "t")
	source := r.env.Task.Spec.Source.MySQL
	source.ExcludeColumns = []string{"t.id"}
	wantProblems(t, Source.Check(db.ctx, r.env), "primary key")
	source.ExcludeColumns, r.env.Task.Spec.Accept = []string{"t.PIN"}, []string{api.AcceptRenames}
	r.reopen()
	r.want(`t.read {"key":{"id":1},"before":null,"after":{"id":1,"v":1}}`)
	db.exec("UPDATE t SET v = 2")
	r.want(`t.update {"key":{"id":1},"before":{"id":1,"v":1},"after":{"id":1,"v":2}}`)

	earlier := r.position
	db.exec(`SET binlog_format = STATEMENT; UPDATE t SET pin = 'secret 2'; SET binlog_format = ROW; UPDATE t SET v = 3;
		ALTER TABLE t RENAME COLUMN pin TO code; UPDATE t SET v = 4`)
	records := r.wantKeys("t! t.update:1")
	var err error
	for err == nil {
		_, err = r.next()
	}
	wantError(t, err, "matches no column")

	source.ExcludeColumns, r.position = []string{"t.code"}, earlier
	r.reopen()
	for _, record := range append(records, r.wantKeys("t! t! t.update:1")...) {
		if text := fmt.Sprint(string(record.JSON()), record.Err); strings.Contains(text, "secret") {
			t.Errorf("the excluded value is in %s", text)
		}
	}
}
