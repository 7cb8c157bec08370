package sqlsink_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

const lowerUUID, upperUUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"

// caseless returns a type that ignores case.
func (db *target) caseless() string {
	db.sql(choose(db, "CREATE EXTENSION citext", "SELECT 1"))
	return choose(db, "citext", "varchar(9) COLLATE utf8mb4_general_ci")
}

func TestKeysFromAQueueThatMergeFailUnlessAccepted(t *testing.T) {
	type keys struct{ column, first, other, merging string }
	onEachEngine(t, "SELECT 1", func(db *target) {
		cases := append(choose(db, []keys{
			{"uuid", lowerUUID, "b" + lowerUUID[1:], upperUUID},
			{"inet", "10.0.0.1", "::1", "10.0.0.1/32"},
			{"macaddr", "08:00:2b:01:02:03", "08:00:2b:01:02:04", "0800.2b01.0203"},
			{"interval", "1 day", "01:00:00", "24:00:00"},
			{"boolean", "t", "f", "yes"},
			{"int[]", "{1,2}", "{}", "{1, 2}"},
			{"date", "infinity", "2024-01-02", "Infinity"},
		}, []keys{
			{"set('b','a')", "b,a", "a", "a,b"},
			{"bit(4)", "01", "10", "1"},
		}),
			keys{db.caseless(), "a", "B", "A"},
			keys{"char(3)", "a", "bc", "a "},
			keys{"decimal(4,2)", "1.5", "2", "1.50"},
			keys{"time(3)", "01:02:03", "01:02:03.5", "01:02:03.0"},
		)
		if db.mysql && db.sql("SELECT VERSION() LIKE '%MariaDB%'") == "1" {
			cases = append(cases, keys{"inet6", "::1", "1:0:2:3:4:5:6:a", "::01"}, keys{"inet4", "10.0.0.1", "10.0.0.100", "10.00.0.01"})
		}

		var merging []connector.Record
		for i, c := range cases {
			db.Log(c.column)
			db.sql(fmt.Sprintf("CREATE TABLE t%d (id %s PRIMARY KEY)", i, c.column))
			insert := func(key string) connector.Record { return db.keyed(fmt.Sprintf("t%d.insert", i), key) }
			db.fails("accept: [different_key]", insert(c.merging), insert(c.first))
			db.write(insert(c.first), insert(c.other), insert(c.first))
			db.fails("accept: [different_key]", insert(c.merging))
			merging = append(merging, insert(c.merging))
		}

		db.env.Task.Spec.Accept = []string{api.AcceptDifferentKey}
		db.restart()
		for _, r := range merging {
			db.warning.Store("")
			db.write(r)
			require.Contains(db, db.warning.Load(), "overwrite each other")
		}
	})
}

func TestChangeOfOneKeySparesTheRowOfAnother(t *testing.T) {
	onEachEngine(t, "SELECT 1", func(db *target) {
		db.sql("CREATE TABLE t (id " + db.caseless() + " PRIMARY KEY, own int)")
		move := func(from, to string) []connector.Record {
			pair := db.keyChange("t", 0, 0)
			pair[0].Data, pair[1].Data = fmt.Appendf(nil, `{"key":{"id":%q}}`, from), db.keyed("t.insert", to).Data
			return pair
		}
		db.write(db.keyed("t.insert", "a"), db.keyed("t.insert", "b"))
		db.write(move("a", "A")...)
		db.fails(`takes "B" for "b"`, move("A", "B")...)

		deletion := record("public.t.delete", `{"key":{"id":"B"}}`)
		if db.mysql {
			db.write(deletion)
		} else {
			db.fails(`takes "B" for "b"`, deletion)
			db.fails(`takes "B" for "b"`, move("B", "c")...)
		}
		db.has("t", "A,NULL b,NULL")
	})
}

func TestKeysThatAStepHasReshapedAreChecked(t *testing.T) {
	onEachEngine(t, "SELECT 1", func(db *target) {
		db.sql("CREATE TABLE t (id " + db.caseless() + " PRIMARY KEY)")
		db.readFrom("CREATE TABLE t (id int PRIMARY KEY)", "t")
		db.options.Table, db.env.Task.Spec.Steps = "t", make([]api.Step, 1)
		db.write(db.keyed("t.insert", "a"))
		db.fails(`takes "A" for "a"`, db.keyed("t.insert", "A"))

		row := record("row", `{"id":"A"}`)
		row.Origin = new(db.change("t.insert", 1))
		row.Origin.SetAttribute("dataschema", "nekoq:row")
		db.fails(`takes "A" for "a"`, row)

		// An object that never was a change has only the target's key.
		db.restart()
		db.write(record("row", `{"id":"A"}`))
	})
}

func TestTextKeysAreComparedWithThoseOfTheSourcesEarlierType(t *testing.T) {
	const table = "CREATE TABLE t (id %s PRIMARY KEY)"
	onEachEngine(t, fmt.Sprintf(table, "time(3)"), func(db *target) {
		db.readFrom(fmt.Sprintf(table, "time(3)"), "t")
		db.write(db.keyed("t.read", "01:02:03.123"), db.keyed("t.read", "01:02:03.100"))

		db.readFrom(fmt.Sprintf(table, db.exactText()), "t")
		db.restart()
		db.fails("accept: [different_key]", db.keyed("t.insert", "01:02:03.1"))
		db.write(db.keyed("t.insert", "01:02:03.200"))
	})
}

func TestTasksShareTheFormatsOfTheirKeys(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id decimal(4,2) PRIMARY KEY)", func(db *target) {
		db.write(db.keyed("t.insert", "1.25"))
		first := db.sink

		db.env.Task.Index++
		db.restart()
		db.write(db.keyed("t.insert", "1.50"))
		db.sink = first
		db.fails("accept: [different_key]", db.keyed("t.insert", "1.5"))
	})
}

func TestPaddedKeyFindsItsRow(t *testing.T) {
	onEachEngine(t, "SELECT 1", func(db *target) {
		char := choose(db, "char(3)", strings.Replace(db.exactText(), "varchar(40)", "char(3)", 1))
		db.sql("CREATE TABLE t (id " + char + " PRIMARY KEY, n int)")
		db.write(db.keyed("t.read", "US "), db.keyed("t.read", "DE "), db.keyed("t.read", "   "))
		db.write(
			record("public.t.delete", `{"key":{"id":"US "},"before":null,"after":null}`),
			record("public.t.delete", `{"key":{"id":"   "},"before":null,"after":null}`),
			record("public.t.update", `{"key":{"id":"DE "},"before":null,"after":{"id":"DE ","n":1}}`))
		require.Equal(db, "DE,1", db.sql("SELECT rtrim(id), n FROM t"))
	})
}
