package mysql

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

func TestOnlyCommittedRowsAreDelivered(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT); CREATE TABLE m (id INT PRIMARY KEY) ENGINE=MyISAM")
	r := db.read(api.ModeFollow, "t", "m")

	// With GTIDs, MySQL accepts a write to m only outside a transaction.
	early, late := "", "INSERT INTO m VALUES (1);"
	if db.server.MySQL {
		early, late = late, early
	}

	for _, size := range []int{1, 2 * maxHeldBytes} {
		insert := func(id int) string { return fmt.Sprintf("INSERT INTO t VALUES (%d, REPEAT('x', %d));", id, size) }
		db.exec(early + "BEGIN;" + insert(1) + "SAVEPOINT `é``a`;" + insert(7) + "SAVEPOINT b;" + late + insert(8) +
			"ROLLBACK TO b; SET sql_mode = ANSI_QUOTES; ROLLBACK TO `E``A`; SAVEPOINT b;" + insert(2) +
			"SAVEPOINT b;" + insert(9) + "ROLLBACK TO b;" + insert(3) + "COMMIT")
		r.wantKeys("m.insert:1 t.insert:1 t.insert:2 t.insert:3")

		db.exec("DELETE FROM m;" + early + "BEGIN;" + insert(7) + late + "CREATE TEMPORARY TABLE scratch (n INT); ROLLBACK; DELETE FROM m")
		db.exec("BEGIN; SAVEPOINT a;" + insert(8) + "CREATE TEMPORARY TABLE scratch (n INT); ROLLBACK TO a;" +
			insert(4) + "COMMIT; TRUNCATE t")
		r.wantKeys("m.delete:1 m.insert:1 m.delete:1 t.insert:4 t.truncate:")
	}
}

func TestLargeTransactionIsNotHeld(t *testing.T) {
	var prepared preparedSet
	relevant := func(event) bool { return true }
	for i := range 8 {
		tx := &transaction{xa: xaPrepare, xid: strconv.Itoa(i)}
		for range i {
			tx.hold(make(event, maxHeldBytes/4), relevant)
		}
		if len(tx.held) > 4 {
			t.Errorf("a transaction holds %d events", len(tx.held))
		}
		prepared.apply(tx, relevant)
	}
	if prepared.heldBytes > maxHeldBytes {
		t.Errorf("the prepared transactions hold %d bytes", prepared.heldBytes)
	}
}

func (db *database) prepareXA(xid, sql string) {
	db.Helper()
	id := db.exec(fmt.Sprintf("SET @id = CONNECTION_ID(); XA START %s; %s; XA END %[1]s; XA PREPARE %[1]s; SELECT @id", xid, sql))
	wait.For(db, "the session has let go of its transaction", func() bool {
		return db.exec("SELECT id FROM information_schema.processlist WHERE id = "+id) == ""
	})
}

func TestXAIsDeliveredAtItsCommit(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT)")
	db.prepareXA("'purged'", "INSERT INTO t VALUES (0, '')")
	db.purgeLogs()
	db.prepareXA("'early', 'branch', 7", "INSERT INTO t VALUES (1, '')")
	db.exec("FLUSH BINARY LOGS")
	r := db.read(api.ModeFollow, "t")

	db.prepareXA("'a'", "INSERT INTO t VALUES (9, '')")
	db.exec("XA ROLLBACK 'a'")
	db.prepareXA("'a'", "INSERT INTO t VALUES (2, ''), (3, '')")
	db.prepareXA("'large'", "INSERT INTO t VALUES (4, REPEAT('x', 1 << 17))")
	db.prepareXA("'read'", "SELECT * FROM t")
	_, _ = pipelinestest.MariaDBQuery(db.url, "XA COMMIT 'read'") // MariaDB has rolled it back
	db.exec(`XA START 'b'; INSERT INTO t VALUES (5, ''); XA END 'b'; XA COMMIT 'b' ONE PHASE;
		XA START 'b'; SELECT * FROM t; XA END 'b'; XA PREPARE 'b'; XA COMMIT 'b'; XA COMMIT 'large'; XA COMMIT 'early', 'branch', 7`)
	r.wantKeys("t.insert:5 t.insert:4 t.insert:1")

	db.exec("XA COMMIT 'a'; XA COMMIT 'purged'")
	r.env.BatchRecords = 1
	for _, want := range []string{"t.insert:2", "t.insert:3", "t!"} {
		r.reopen()
		r.wantKeys(want)
	}
}

func TestKeyChangeStaysInOneBatch(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)")
	r := db.read(api.ModeFollow, "t")
	r.env.BatchRecords = 3
	r.reopen()
	db.exec("UPDATE t SET id = -id ORDER BY id")
	r.wantKeys("t.delete:1 t.insert:-1")
	r.wantKeys("t.delete:2 t.insert:-2")
}

func TestMoreTableIDsThanAreCached(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT); CREATE TABLE u LIKE t")
	r := db.read(api.ModeFollow, "t", "u")
	db.exec("INSERT INTO u VALUES (1)")
	r.wantKeys("u.insert:1")

	db.exec(strings.Repeat("INSERT INTO t VALUES (); FLUSH LOCAL TABLES t;", maxTableMaps+1) + "DO 0")
	wantSequence(t, r.take(maxTableMaps+1))
	db.exec("INSERT INTO u VALUES (2)")
	r.wantKeys("u.insert:2")
}
