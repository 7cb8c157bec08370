package sqlsink_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// skipNegative has PostgreSQL skip the writes of rows with a negative n, and the deletes of those with n = 7.
const skipNegative = `CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
		IF TG_OP = ''DELETE'' THEN RETURN CASE WHEN OLD.n <> 7 THEN OLD END; END IF;
		RETURN CASE WHEN NEW.n >= 0 THEN NEW END;
	END';
	CREATE TRIGGER skip BEFORE INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION skip();
	CREATE TRIGGER same BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()`

func TestSkippedChangesAreBadUnlessAccepted(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL, m numeric(4,2))", func(db *target) {
		if db.mysql {
			db.Skip("its triggers cannot skip a row")
		}
		db.write(db.change("t.read", 1, `"n":1`, `"m":1.5`), db.change("t.read", 2, `"n":7`, `"m":2`))
		db.sql(skipNegative)

		// Repeated changes affect no rows either.
		db.write(db.change("t.insert", 1, `"n":1`, `"m":1.5`), db.change("t.delete", 3), db.change("t.update", 2, `"m":3`))
		require.Zero(db, db.sink.Skipped())

		var copied []connector.Record
		for id := 10; id < 50; id++ {
			copied = append(copied, db.change("t.read", id, `"n":1`))
		}
		db.rejects([]int{40}, append(copied, db.change("t.read", 50, `"n":-1`))...)
		db.rejects([]int{0}, db.change("t.truncate", 0))
		db.rejects([]int{0, 1}, db.keyChange("t", 2, 4, `"n":-1`)...)

		changes := []connector.Record{db.change("t.update", 1, `"n":-1`), db.change("t.insert", 3, `"n":3`), db.change("t.delete", 2)}
		require.ErrorContains(db, db.rejects([]int{0, 2}, changes...), "accept: [skipped_rows]")

		db.env.Task.Spec.Accept = []string{api.AcceptSkippedRows}
		db.restart()
		db.write(changes...)
		require.Equal(db, 2, db.sink.Skipped())
		db.has("t", "1,1,1.50 2,7,3.00 3,3,NULL")
	})
}

func TestRowsThatAMySQLTriggerChangesAreBadUnlessAccepted(t *testing.T) {
	t.Parallel()
	db := newTarget(t, engines["mariadb"], `CREATE TABLE t (id int PRIMARY KEY, s varchar(9), own int);
		CREATE TRIGGER i BEFORE INSERT ON t FOR EACH ROW SET NEW.id = ABS(NEW.id), NEW.own = 7;
		CREATE TRIGGER u BEFORE UPDATE ON t FOR EACH ROW SET NEW.s = LOWER(NEW.s)`)
	if !pipelinestest.SharedMariaDB(t).MySQL { // the user needs no privilege for triggers
		name := db.sql("SELECT DATABASE()")
		db.sql(fmt.Sprintf("CREATE USER %s@localhost; GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON %[1]s.* TO %[1]s@localhost", name))
		db.options.URL.Value = strings.Replace(db.url, "root", name, 1)
	}
	db.write(db.change("t.insert", 1, `"s":"A"`), db.change("t.update", 1, `"s":"b"`), db.change("t.insert", 2, `"s":null`))

	const partial = `{"key":{"id":%d},"before":null,"after":{"id":%[1]d,"s":"C"},"unchanged":["own"]}`
	db.rejects([]int{0}, record("public.t.update", partial, 1), record("public.t.update", partial, 9))

	changes := []connector.Record{db.change("t.update", 1, `"s":"C"`), db.change("t.insert", 3, `"s":"D"`), db.change("t.insert", -4, `"s":"e"`)}
	require.ErrorContains(db, db.rejects([]int{0, 2}, changes...), "accept: [skipped_rows]")

	db.env.Task.Spec.Accept = []string{api.AcceptSkippedRows}
	db.restart()
	db.write(changes...)
	require.Regexp(db, "a trigger has changed.*exclude_columns", db.warning.Load())
	db.has("t", "1,c,7 2,NULL,7 3,D,7 4,e,7")
}

func TestRulesAndPoliciesSkipNoDeleteInSilence(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY)", func(db *target) {
		if db.mysql || db.pooled {
			db.Skip("it needs a PostgreSQL session with another role")
		}
		name := db.sql("SELECT current_database()")
		db.sql(`INSERT INTO t VALUES (1); INSERT INTO u VALUES (1); CREATE RULE keep AS ON DELETE TO t DO INSTEAD NOTHING;
			ALTER TABLE u ENABLE ROW LEVEL SECURITY; CREATE POLICY hide ON u USING (id > 1);
			CREATE ROLE ` + name + `; GRANT ALL ON SCHEMA public TO ` + name + `; GRANT ALL ON t, u TO ` + name + `;
			ALTER DATABASE ` + name + ` SET role = ` + name)
		db.rejects([]int{0, 3}, db.change("t.delete", 1), db.change("t.delete", 2), db.change("u.insert", 2), db.change("u.delete", 1))
	})
}

func TestDifferentKeyFailsUnlessAccepted(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (shop int, id int PRIMARY KEY)", func(db *target) {
		row := record("public.t.read", `{"key":{"shop":1,"id":2},"before":null,"after":{"shop":1,"id":2}}`)
		db.fails("accept: [different_key]", row)
		db.has("t", "")

		db.env.Task.Spec.Accept = []string{api.AcceptDifferentKey}
		db.restart()
		db.write(row)
		require.Contains(db, db.warning.Load(), "may overwrite")
	})
}

func TestTableThatIsRestoredAloneFailsUntilItIsRecopied(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int PRIMARY KEY)", func(db *target) {
		db.write(db.change("t.insert", 1))
		db.sql("ALTER TABLE t ADD n int")
		db.restart()
		db.write(db.change("t.insert", 2))

		// MySQL's times of creation have whole seconds.
		instance := choose(db, "SELECT 't'::regclass::oid",
			"SELECT create_time FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 't'")
		before := db.sql(instance)
		wait.For(db, "the table is another one", func() bool {
			db.sql("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, n int)")
			return db.sql(instance) != before
		})
		db.restart()
		err := db.try(db.change("t.insert", 3))
		require.ErrorContains(db, err, "accept: [restored_target]")
		require.True(db, connector.IsPermanent(err))

		db.env.Task.Recopies = []api.TableRecopy{{Table: "t", Revision: 9}}
		db.restart()
		db.write(db.change("t.read", 1))
	})
}

// It is not parallel, because the server must create no other table meanwhile.
func TestOptimizedTableIsNotTakenForARestoredOne(t *testing.T) {
	db := newTarget(t, engines["mariadb"], "CREATE TABLE t (id int PRIMARY KEY)")
	rebuild := func(sql string) {
		const created = "SELECT create_time FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 't'"
		before := db.sql(created)
		wait.For(db, "the table has another time of creation", func() bool { return db.sql(sql+";"+created) != before })
		db.restart()
	}

	db.write(db.change("t.insert", 1))
	db.sql("CREATE TABLE backup LIKE t")
	db.restart()
	db.write(db.change("t.insert", 2))
	rebuild("OPTIMIZE TABLE t")
	db.write(db.change("t.insert", 3))

	rebuild("DROP TABLE t; CREATE TABLE t LIKE backup; OPTIMIZE TABLE t")
	require.ErrorContains(db, db.try(db.change("t.insert", 4)), "accept: [restored_target]")
}

func TestTextKeyThatAnIntegerRespellsFails(t *testing.T) {
	onEachEngine(t, "CREATE TABLE t (id int PRIMARY KEY)", func(db *target) {
		const row = `{"key":{"id":%q},"before":null,"after":{"id":%[1]q}}`
		db.write(record("public.t.read", row, "-10"), record("public.t.read", row, "0"), record("public.t.read", row, "1"))
		for _, id := range []string{"01", "+1", "1.0", "-0", "1 ", "1e0", "\t1", "true"} {
			db.fails("accept: [different_key]", record("public.t.read", row, id))
		}
		db.rejects([]int{0}, record("public.t.read", row, "one"))
	})
}

func TestKeyThatIsLooserThanTheSourcesFails(t *testing.T) {
	onEachEngine(t, "SELECT 1", func(db *target) {
		setup := choose(db, "CREATE EXTENSION citext; CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);", "")
		tables := func(a, b, c string) string {
			return setup + fmt.Sprintf("CREATE TABLE a (id %s PRIMARY KEY); CREATE TABLE b (id %s PRIMARY KEY); CREATE TABLE c (id %s PRIMARY KEY)", a, b, c)
		}
		strict := choose(db, "text", "varchar(9) COLLATE utf8mb4_uca1400_as_ci")
		loose := choose(db, "citext", "varchar(9) COLLATE utf8mb4_general_ci")
		db.sql(tables(loose, loose, choose(db, "text COLLATE ci", "varchar(9) COLLATE utf8mb4_uca1400_ai_cs")))
		db.readFrom(tables(loose, strict, strict), "a", "b", "c")

		db.write(db.keyed("a.read", "a"), db.keyed("a.read", "A"), db.keyed("b.read", "a"), db.keyed("c.read", "a"))
		for _, table := range []string{"b", "c"} {
			db.fails("accept: [different_key]", db.keyed(table+".read", choose(db, "A", "ä")))
		}
	})
}

// keyed returns a change of the row with a text as its id.
func (db *target) keyed(tableAndOp, id string) connector.Record {
	return record(db.schema+"."+tableAndOp, `{"key":{"id":%q},"before":null,"after":{"id":%[1]q}}`, id)
}

// exactText returns a type that keeps any two texts apart.
func (db *target) exactText() string {
	if !db.mysql {
		return "text"
	}
	return "varchar(40) COLLATE " + db.sql("SELECT IF(VERSION() LIKE '%MariaDB%', 'utf8mb4_nopad_bin', 'utf8mb4_0900_bin')")
}

func TestTextKeysInTwoFormatsFailUnlessAccepted(t *testing.T) {
	const tables = "CREATE TABLE t (id %s PRIMARY KEY); CREATE TABLE u (id decimal(4,2) PRIMARY KEY); CREATE TABLE c (id %s PRIMARY KEY)"
	onEachEngine(t, "SELECT 1", func(db *target) {
		db.sql(fmt.Sprintf(tables, "decimal(4,2)", choose(db, "char(2)", "char(2) COLLATE utf8mb4_bin")))
		db.readFrom(fmt.Sprintf(tables, db.exactText(), db.exactText()), "t", "u", "c")
		db.fails("accept: [different_key]", db.keyed("c.read", "a"), db.keyed("c.read", "a "))
		db.rejects([]int{0}, db.keyed("t.read", "one"))
		db.write(db.keyed("t.read", "1.50"), db.keyed("t.read", "12.25"), db.keyed("u.read", "1.50"), db.keyed("u.read", "2"))

		db.restart()
		db.fails(`text "1.5" and`, db.keyed("t.insert", "1.5"), db.keyed("t.insert", "4.00"))
		db.fails(`text "1.5" and`, db.keyed("t.insert", "4.00"), db.keyed("t.insert", "1.5"), db.keyed("t.insert", "05"))
		require.True(db, connector.IsQuoting(db.try(db.keyed("t.insert", "1.5"))))
		db.write(db.keyed("t.insert", "3.00"))

		db.env.Task.Spec.Accept = []string{api.AcceptDifferentKey}
		db.restart()
		db.write(db.keyed("t.insert", "1.5"))
		require.Contains(db, db.warning.Load(), "differ in format")
	})
}

func TestKeysThatACollationMergesFailUnlessAccepted(t *testing.T) {
	t.Parallel()
	db := newTarget(t, engines["mariadb"], "CREATE TABLE t (id varchar(9) COLLATE latin1_bin PRIMARY KEY)")
	db.readFrom("CREATE TABLE t (id "+db.exactText()+" PRIMARY KEY)", "t")
	db.write(db.keyed("t.read", "a"), db.keyed("t.read", "é "), db.keyed("t.read", "é "))
	db.write(db.keyed("t.update", "é "), record(db.schema+".t.delete", `{"key":{"id":"a "},"before":null,"after":null}`))
	db.fails("accept: [different_key]", db.keyed("t.insert", "a "))
	db.fails("accept: [different_key]", db.keyed("t.insert", "b"), db.keyed("t.insert", "é"))
	db.has("t", "a é ")

	db.env.Task.Spec.Accept = []string{api.AcceptDifferentKey}
	db.restart()
	db.write(db.keyed("t.insert", "b"), db.keyed("t.insert", "é"))
	require.Contains(db, db.warning.Load(), "would overwrite")
	db.has("t", "a b é")
}

func TestCheckReportsLooserKeysUnlessAccepted(t *testing.T) {
	const tables = `CREATE TABLE a (id int, n int, PRIMARY KEY (%s)); CREATE TABLE b (id %s PRIMARY KEY);
		CREATE TABLE c (id %s PRIMARY KEY); CREATE TABLE same (id char(2), day date, PRIMARY KEY (id, day))`
	onEachEngine(t, fmt.Sprintf(tables, "id", "date", "char(2)"), func(db *target) {
		db.readFrom(fmt.Sprintf(tables, "id, n", db.exactText(), db.exactText()), "a", "b", "c", "same")
		problems := db.driver.Check(db.ctx, db.env)
		require.Len(db, problems, 3)
		for i, want := range []string{"the key (id, n)", ".b compares more loosely", "id (char"} {
			require.Contains(db, problems[i].Message, want)
		}

		db.env.Task.Spec.Accept = []string{api.AcceptDifferentKey}
		require.Empty(db, db.driver.Check(db.ctx, db.env))
	})
}

func TestPartitionsMayComeAndGoButNotBeReplaced(t *testing.T) {
	onEachEngine(t, "SELECT 1", func(db *target) {
		if db.mysql {
			db.Skip("its partitions are no tables")
		}
		const partition = "DROP TABLE IF EXISTS %s; CREATE TABLE %s PARTITION OF t FOR VALUES IN (%d)"
		db.sql("CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id)")
		for id, name := range []string{"p", "q", "q"} {
			db.sql("DROP TABLE IF EXISTS p;" + fmt.Sprintf(partition, name, name, id))
			db.restart()
			db.write(db.change("t.insert", id))
		}

		db.sql(fmt.Sprintf(partition, "q", "q", 2))
		db.restart()
		require.ErrorContains(db, db.try(db.change("t.insert", 2)), "accept: [restored_target]")
	})
}

func TestKeyWithoutCaseFitsAnyCollationOfTheOtherEngine(t *testing.T) {
	const tables = "CREATE TABLE a (id %s PRIMARY KEY); CREATE TABLE b (id %s PRIMARY KEY); CREATE TABLE c (id %s PRIMARY KEY)"
	onEachEngine(t, "SELECT 1", func(db *target) {
		loose := choose(db, "citext", "char(36) COLLATE utf8mb4_general_ci")
		db.sql(choose(db, "CREATE EXTENSION citext;", "") + fmt.Sprintf(tables, loose, loose, loose))

		own := db.engine
		db.engine = engines[choose(db, "mariadb", "postgres")]
		db.readFrom(fmt.Sprintf(tables, "int", choose(db, "uuid", "date"), choose(db, "text[]", "enum('a','A') COLLATE utf8mb4_bin")), "a", "b", "c")
		db.engine = own

		require.Len(db, db.driver.Check(db.ctx, db.env), 1)
		db.write(db.change("a.read", 1), db.keyed("b.read", "1"))
		db.fails(`takes "A" for "a"`, db.keyed("c.read", "a"), db.keyed("c.read", "A"))
	})
}

func TestTextKeyThatTheTargetBeginsToParseFailsUntilAReset(t *testing.T) {
	onEachEngine(t, "SELECT 1", func(db *target) {
		table := "CREATE TABLE t (id " + db.exactText() + " PRIMARY KEY)"
		db.sql(table)
		db.readFrom(table, "t")
		db.write(db.keyed("t.read", "1"))

		db.sql(choose(db, "ALTER TABLE t ALTER id TYPE numeric USING id::numeric", "ALTER TABLE t MODIFY id decimal(4,2)"))
		db.fails("accept: [different_key]", db.keyed("t.insert", "1.0"))
		db.restart()
		db.fails("nekoq pipeline reset p", db.keyed("t.insert", "1.0"))

		db.env.Task.Epoch++
		db.restart()
		db.write(db.keyed("t.read", "1"), db.keyed("t.read", "2"))
	})
}
