package sqlsink_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

func TestBadRecordsAreFoundAmongAThousand(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int PRIMARY KEY, n int, CONSTRAINT positive CHECK (n > 0))", func(db *target) {
		db.options.Table = "t"
		var all, good []connector.Record
		bad := map[int]string{
			0: `[]`, 333: `{"id":333,"n":-1}`, 500: `{"id":500,"n":"x"}`, 501: `{"id":501,"m":1}`, 999: `{"id":null,"n":1}`,
		}
		for i := range 1000 {
			if data, ok := bad[i]; ok {
				all = append(all, record("row", "%s", data))
			} else {
				r := record("row", `{"id":%d,"n":1}`, i)
				all, good = append(all, r), append(good, r)
			}
		}

		rejected := db.rejects([]int{0, 333, 500, 501, 999}, all...)
		require.ErrorContains(db, rejected[1].Err, "positive")
		require.ErrorContains(db, rejected[3].Err, `"m"`)
		db.has("t", "")
		require.Empty(db, db.restart())

		db.write(append(good, record("order.delete", `{"id":1,"reason":"none"}`))...)
		require.Equal(db, "994", db.sql("SELECT count(*) FROM t"))
	})
}

func TestRecordsNeedATableOfTheUser(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		rejected := db.rejects([]int{0, 1}, record("row", `{"id":1}`), db.change("nekoq_positions.truncate", 0))
		require.ErrorContains(db, rejected, choose(db, "sink.postgres.table", "sink.mysql.table"))

		rejected = db.rejects([]int{1, 2}, db.change("t.insert", 1), db.change("u.insert", 1), db.change("u.delete", 1))
		require.ErrorContains(db, rejected, "u does not exist")
		db.has("t", "")

		db.sql("ALTER TABLE t RENAME TO u")
		db.write(db.change("u.insert", 1))
	})
}

func TestColumnsThatARecordLacksKeepTheirValues(t *testing.T) {
	onEachEngine(t, `CREATE TABLE t (id int PRIMARY KEY, n int, owner text NOT NULL); INSERT INTO t VALUES (1, 0, 'a'), (2, 0, 'b');
		CREATE TABLE u (id int PRIMARY KEY, n int, most int DEFAULT 1, CHECK (n <= most));
		INSERT INTO u VALUES (1, 0, 9)`, func(db *target) {
		c := db.change
		db.write(c("t.update", 1, `"n":1`), c("t.read", 2, `"n":2`), c("t.read", 2), c("u.update", 1, `"n":5`), c("u.update", 2, `"n":1`))
		db.rejects([]int{1}, c("t.update", 1, `"n":7`), c("t.update", 3, `"n":7`))
		db.has("t", "1,1,a 2,2,b")
		db.has("u", "1,5,9 2,1,1")

		const partial = `{"key":{"id":%d},"before":null,"after":{"n":8},"unchanged":["id","owner"]}`
		db.write(record("public.t.update", partial, 1))
		require.Nil(db, db.warning.Load())
		db.write(record("public.t.update", partial, 3))
		require.Contains(db, db.warning.Load(), "skipped an update")
		db.has("t", "1,8,a 2,2,b")
	})
}

func TestAlteredTablesAreReadAgain(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int PRIMARY KEY, n decimal(5,2))", func(db *target) {
		c := db.change
		db.write(c("t.insert", 1, `"n":1.5`))
		db.sql("ALTER TABLE t ADD m int UNIQUE")
		db.write(c("t.insert", 2, `"n":1.5`, `"m":1`))
		db.sql(choose(db, "ALTER TABLE t ALTER n TYPE decimal(5,1)", "ALTER TABLE t MODIFY n decimal(5,1)"))
		db.rejects([]int{0}, c("t.insert", 3, `"n":1.55`, `"m":2`))

		// Rows are matched by their primary key only.
		db.rejects([]int{0}, c("t.insert", 3, `"m":1`), c("t.insert", 4, `"m":4`))
		db.write(c("t.update", 2, `"m":2`), c("t.update", 1, `"m":1`))
		db.has("t", "1,1.5,1 2,1.5,2")

		db.env.Task.Spec.Accept = []string{api.AcceptRestoredTarget}
		db.restart()
		db.write(c("t.insert", 5))
		db.sql("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, n decimal(5,0))")
		db.rejects([]int{0}, c("t.insert", 1, `"n":1.5`))
	})
}

func TestTruncateSparesTheRowsOfOtherTables(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		db.options.Table = "t"
		for _, tables := range [][]string{{"eu", "us"}, {"*"}} {
			db.env.Task.Spec.Source.Postgres = &api.DatabaseSource{Tables: tables}
			db.restart()
			require.ErrorContains(db, db.rejects([]int{0}, db.change("eu.truncate", 0)), "filter out the type public.eu.truncate")
		}

		// Behind a queue, only the records say which tables there are. Another task must know them too.
		otherShard := db.change("eu.insert", 2)
		otherShard.SetAttribute("source", "/other")
		for _, other := range []connector.Record{db.change("us.insert", 2), otherShard} {
			db.env.Task.Spec.Source = api.Source{Queue: "changes"}
			db.env.Task.Epoch++
			db.restart()
			db.write(db.change("eu.insert", 1), db.change("eu.truncate", 0))
			db.rejects([]int{1}, other, db.change("eu.truncate", 0))
			db.write(other)

			db.env.Task.Index++
			db.restart()
			db.rejects([]int{0}, db.change("eu.truncate", 0))
			db.has("t", "2")
		}
	})
}

func TestEquallyNamedTablesAreNotMerged(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		db.env.Task.Spec.Source.MySQL = &api.DatabaseSource{URL: api.Credential{Value: "mysql://u@db/eu"}, Tables: []string{"t", "us.t"}}
		db.schema = "eu"
		db.write(db.change("t.insert", 1))

		db.schema = "us"
		db.restart()
		db.fails("both eu.t and us.t", db.change("t.truncate", 0))
		db.fails("both eu.t and us.t", db.change("t.delete", 1))
		db.has("t", "1")
	})
}

const family = `CREATE TABLE parent (id int PRIMARY KEY, n int CHECK (n >= 0), note text);
	CREATE TABLE child (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES parent (id) ON UPDATE CASCADE ON DELETE CASCADE);`

func TestKeyChangeKeepsOtherColumnsAndChildRows(t *testing.T) {
	onEachEngine(t, family+`INSERT INTO parent VALUES (1, 0, 'kept'); INSERT INTO child VALUES (1, 1);
		CREATE TABLE t (id int PRIMARY KEY, note text);
		INSERT INTO t VALUES (1, 'kept'), (2, NULL), (3, NULL), (7, NULL)`, func(db *target) {
		db.write(slices.Concat(db.keyChange("parent", 1, 2, `"n":1`), db.keyChange("parent", 2, 3, `"n":2`))...)
		db.rejects([]int{0, 1}, db.keyChange("parent", 3, 4, `"n":-1`)...)
		db.fails("would delete or change rows", db.keyChange("parent", 3, 4)[0], db.change("parent.insert", 5))
		db.has("parent", "3,2,kept")
		db.has("child", "1,3")

		// After a copy, the new key may be taken or the old one missing.
		db.write(slices.Concat(db.keyChange("t", 1, 9), db.keyChange("t", 2, 3), db.keyChange("t", 4, 5),
			db.keyChange("t", 7, 8, `"note":"x"`))...)
		db.has("t", "3,NULL 5,NULL 8,x 9,kept")
	})
}

func TestTablesThatReferToEachOtherAreTruncated(t *testing.T) {
	onEachEngine(t, `CREATE TABLE a (id int PRIMARY KEY, b int);
		CREATE TABLE b (id int PRIMARY KEY, a int, FOREIGN KEY (a) REFERENCES a (id));
		INSERT INTO a VALUES (1, 1); INSERT INTO b VALUES (1, 1); ALTER TABLE a ADD FOREIGN KEY (b) REFERENCES b (id)`, func(db *target) {
		c := db.change
		db.rejects([]int{0}, c("a.truncate", 0))
		db.rejects([]int{2}, c("a.truncate", 0), c("b.truncate", 0), c("b.insert", 2, `"a":1`))
		db.write(c("a.truncate", 0), c("b.truncate", 0), c("a.insert", 2))
		db.has("a", "2,NULL")
		db.has("b", "")
	})
}

func TestReplicaWithForeignKeysEndsUpEqual(t *testing.T) {
	onEachEngine(t, family, func(db *target) {
		db.readFrom(family, "child", "parent")
		c := db.change

		// Between the copies of the two tables, the source deletes parent 2 and renumbers parent 3. Then it deletes parent 1.
		db.write(c("child.read", 1, `"p":1`), c("child.read", 2, `"p":2`), c("child.read", 3, `"p":3`))
		db.write(c("parent.read", 1), c("parent.read", 4))
		db.write(append(db.keyChange("parent", 3, 4), c("parent.delete", 2), c("parent.delete", 1))...)
		if !db.mysql { // the binary log lacks the effects of foreign keys
			db.write(c("child.update", 3, `"p":4`), c("child.delete", 2), c("child.delete", 1))
		}
		db.has("child", "3,4")

		db.write(c("parent.truncate", 0))
		db.has("child", "3,4")
	})
}

func TestForeignKeysOfTheTargetAloneApply(t *testing.T) {
	onEachEngine(t, family, func(db *target) {
		db.readFrom("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, p int)", "child", "parent")
		db.rejects([]int{0}, db.change("child.insert", 1, `"p":1`))

		db.readFrom(family, "child")
		db.restart()
		db.rejects([]int{0}, db.change("child.insert", 1, `"p":1`))

		db.readFrom(family, "parent")
		db.restart()
		db.sql("INSERT INTO parent (id) VALUES (1); INSERT INTO child VALUES (1, 1)")
		db.write(db.change("parent.delete", 1))
		db.has("child", "")
	})
}

func TestAnotherKeyThanTheSourcesIsReported(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int, n int, m int, PRIMARY KEY (n, id))", func(db *target) {
		const row = `{"key":{%s},"before":null,"after":{"id":1,"n":2,"m":3}}`
		db.env.Task.Spec.Accept = []string{api.AcceptDifferentKey}
		same := record("public.t.insert", row, `"id":1,"n":2`)
		db.write(same, db.change("t.truncate", 0))
		require.Nil(db, db.warning.Load())

		for names, key := range map[string]string{"id": `"id":1`, "id, m": `"id":1,"m":3`, "id, n, m": `"id":1,"n":2,"m":3`} {
			db.restart()
			db.write(same, record("public.t.insert", row, key))
			require.Contains(db, db.warning.Load(), "have the key ("+names+")")
		}
	})
}
