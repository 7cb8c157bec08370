package mysql

import (
	"fmt"
	"strings"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// replica joins a source to a sink, batch by batch.
type replica struct {
	*reader
	to   *database
	sink connector.Sink
}

func newReplica(t *testing.T, schema, rows string, tables ...string) replica {
	from, to := newDatabase(t), newDatabase(t)
	schema += "; CREATE TABLE marker (id INT PRIMARY KEY)"
	from.exec(schema + ";" + rows)
	to.exec(schema)

	r, env := from.read("", append(tables, "marker")...), to.sinkEnv("")
	env.Task.Spec.Source = r.env.Task.Spec.Source
	return replica{r, to, to.openSink(env)}
}

// copyWhile calls a function after each batch of the copy.
func (r replica) copyWhile(between func()) {
	for r.Progress().Copying {
		r.to.write(r.sink, r.batch()...)
		between()
	}
}

func (r replica) wantSame(query string) {
	r.db.Helper()
	r.db.exec("INSERT INTO marker SELECT COUNT(*) FROM marker")
	for count := "SELECT COUNT(*) FROM marker"; r.to.exec(count) != r.db.exec(count); {
		r.to.write(r.sink, r.batch()...)
	}
	r.to.wantRows(query, r.db.exec(query))
}

const (
	petSchema = `CREATE TABLE owners (id INT PRIMARY KEY);
		CREATE TABLE pets (id INT PRIMARY KEY, owner INT, FOREIGN KEY (owner) REFERENCES owners (id) ON UPDATE CASCADE ON DELETE CASCADE)`
	petRows = "INSERT INTO owners VALUES (1), (2), (3), (4); INSERT INTO pets VALUES (10, 1), (20, 2), (30, 3), (40, 4)"
	allPets = "SELECT * FROM pets ORDER BY id"
)

func TestEarlierCascadesSpareCopiedRows(t *testing.T) {
	const reuseKey = "DELETE FROM owners WHERE id = 1; UPDATE owners SET id = id - 1 ORDER BY id;"
	r := newReplica(t, petSchema, petRows, "owners", "pets")
	r.db.exec(reuseKey + "FLUSH BINARY LOGS")
	r.copyWhile(r.reopen)
	r.wantSame(allPets)

	r.db.exec("XA START 'pets';" + reuseKey + "XA END 'pets'; XA PREPARE 'pets'; XA COMMIT 'pets'")
	r.recopy("pets")
	r.copyWhile(func() {})
	r.wantSame(allPets)
}

func TestCopyEndsUnderConstantCascades(t *testing.T) {
	r := newReplica(t, petSchema, petRows, "owners", "pets")
	r.db.exec("INSERT INTO pets SELECT pets.id + a.id * 100 + b.id * 1000, owner FROM pets, owners a, owners b")
	r.copyWhile(func() { r.db.exec("UPDATE owners SET id = id + 1 ORDER BY id DESC") })
	r.wantSame(allPets)
}

func TestCascadesReachGrandchildrenDuringACopy(t *testing.T) {
	r := newReplica(t,
		petSchema+"; CREATE TABLE toys (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES pets (id) ON DELETE CASCADE)",
		petRows+"; INSERT INTO toys SELECT id FROM pets", "toys", "pets", "owners")
	r.copyWhile(func() { r.db.exec("DELETE FROM owners WHERE id < 4 ORDER BY id LIMIT 1") })
	r.wantSame("SELECT * FROM toys ORDER BY id")
}

func TestCopyWarnsOfCascadesIntoItsKey(t *testing.T) {
	r := newReplica(t,
		petSchema+"; CREATE TABLE toys (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES pets (id) ON UPDATE CASCADE)",
		petRows+"; INSERT INTO toys SELECT id FROM pets", "owners", "pets", "toys")
	var warning error
	r.env.Task.Spec.Accept = []string{api.AcceptCascades}
	r.env.BatchRecords, r.env.OnWarning = 2, func(err error) { warning = err }
	r.reopen()
	r.take(10) // up to the second toy

	warning = nil
	r.db.exec("INSERT INTO owners VALUES (8); UPDATE owners SET id = 9 WHERE id = 8; UPDATE pets SET id = 5 WHERE id = 40")
	r.wantKeys("owners.insert:8 owners.delete:8 owners.insert:9")
	r.db.must(warning)
	r.copyWhile(func() {})
	wantError(t, warning, "nekoq pipeline recopy shop "+r.db.name+".toys")
}

func TestCopyStopsAtCascadesThatMayMissRows(t *testing.T) {
	for name, c := range map[string]struct{ schema, rows, harmless, risky string }{
		"through a cycle": {
			"CREATE TABLE t (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES t (id) ON DELETE CASCADE)",
			"INSERT INTO t VALUES (9, NULL), (8, 9), (1, 8), (2, NULL), (3, NULL), (4, NULL), (5, NULL), (6, NULL)",
			"UPDATE t SET up = 2 WHERE id = 3", "DELETE FROM t WHERE id = 9",
		},
		"from a unique column into the key": {
			"CREATE TABLE t (id INT PRIMARY KEY, code INT NOT NULL UNIQUE, n INT);" +
				"CREATE TABLE u (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t (code) ON UPDATE CASCADE)",
			"INSERT INTO t (id, code) VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6); INSERT INTO u SELECT code FROM t",
			"UPDATE t SET n = 1 WHERE id = 1", "UPDATE t SET code = 0 WHERE id = 6",
		},
	} {
		t.Run(name, func(t *testing.T) {
			db := newDatabase(t)
			db.exec(c.schema + ";" + c.rows)
			r := db.read("", "*")
			r.env.BatchRecords = 1
			r.reopen()
			r.take(1 + 6*(strings.Count(c.schema, "CREATE")-1)) // up to the first row of the last table

			db.exec(c.harmless)
			r.take(2)
			db.exec(c.risky)
			var err error
			for err == nil && r.Progress().Copying {
				_, err = r.next()
			}
			wantError(t, err, "accept: [cascades]")
		})
	}
}

func TestRenamedColumnIsABadRecordUnlessAccepted(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, a INT)")
	r := db.read(api.ModeFollow, "t")
	db.exec("ALTER TABLE t RENAME COLUMN a TO b")
	r.wantBad("accept: [renames]")

	r.env.Task.Spec.Accept = []string{api.AcceptRenames}
	r.reopen()
	db.exec("ALTER TABLE t CHANGE b c INT; INSERT INTO t VALUES (1, 1)")
	r.wantKeys("t.insert:1")
}

func TestRecopyClearsTheEarlierRenamesOfItsTable(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, a INT); CREATE TABLE u LIKE t")
	r := db.read(api.ModeFollow, "t", "u")
	db.exec("ALTER TABLE t RENAME COLUMN a TO b; ALTER TABLE u RENAME COLUMN a TO b")

	r.env.Task.Recopies = []api.TableRecopy{{Table: "t", Revision: 9}}
	r.reopen()
	r.batch() // the position that has taken the request
	db.exec("ALTER TABLE t RENAME COLUMN b TO c")
	r.reopen()
	r.wantKeys("u! t!")
}

func TestBarrierDoubtsRecentXACommits(t *testing.T) {
	logged, err := (&logPosition{Flavor: "mariadb", GTIDs: "0-1-9"}).seen()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		offset          uint32
		xid             string
		admitted, stale bool
	}{{99, "done", true, false}, {99, "listed", true, true}, {100, "done", true, true}, {200, "listed", false, false}} {
		t.Run(fmt.Sprint(c.xid, c.offset), func(t *testing.T) {
			b := barrier{logged: logged, prepared: []string{"listed"}}
			b.settled, b.snapshot = anchor{File: "log", End: 100}, anchor{File: "log", End: 200}
			got := b.admit(&transaction{file: "log", offset: c.offset, xa: xaCommit, xid: c.xid})
			if got != c.admitted || b.stale != c.stale {
				t.Errorf("got admitted %t and stale %t, want %t and %t", got, b.stale, c.admitted, c.stale)
			}
		})
	}
}
