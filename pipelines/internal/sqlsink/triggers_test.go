package sqlsink_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// lowerCase changes a value only if s has a capital letter.
const lowerCase = `CREATE FUNCTION lower_case() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
		IF TG_WHEN = ''AFTER'' THEN UPDATE t SET s = lower(s) WHERE s <> lower(s); END IF;
		NEW.s = lower(NEW.s); NEW.n = round(NEW.n, 2); NEW.updated_at = now(); RETURN NEW;
	END';
	CREATE TABLE t (id serial PRIMARY KEY, s text, n numeric, doc json, updated_at timestamptz) PARTITION BY RANGE (id);
	CREATE TABLE part PARTITION OF t DEFAULT;`

func TestRowsThatAPostgresTriggerChangesAreBadUnlessAccepted(t *testing.T) {
	t.Parallel()
	for engine, when := range map[string]string{"postgres": "BEFORE", "pgbouncer": "AFTER"} {
		t.Run(when, func(t *testing.T) {
			db := newTarget(t, engines[engine], lowerCase)
			db.write(db.change("t.insert", 1, `"s":"a"`))
			db.sql("CREATE TRIGGER l " + when + " INSERT OR UPDATE ON part FOR EACH ROW EXECUTE FUNCTION lower_case()")

			var copied []connector.Record
			for id := 10; id < 50; id++ {
				copied = append(copied, db.change("t.read", id, `"s":"a"`))
			}
			db.rejects([]int{40}, append(copied, db.change("t.read", 50, `"s":"A"`))...)
			db.write(db.change("t.insert", 2, `"s":null`, `"n":1.5`, `"doc":{"a": 1}`), db.change("t.update", 2, `"s":"b"`))
			db.write(db.keyChange("t", 2, 3, `"s":"c"`)...)
			db.rejects([]int{0, 1}, db.keyChange("t", 3, 4, `"s":"C"`)...)

			const partial = `{"key":{"id":%d},"before":null,"after":{"id":%[1]d,"s":"C"},"unchanged":["doc"]}`
			db.rejects([]int{0}, record("public.t.update", partial, 1), record("public.t.update", partial, 9))

			changes := []connector.Record{db.change("t.update", 1, `"s":"D"`), db.change("t.insert", 5, `"s":"e"`)}
			require.ErrorContains(db, db.rejects([]int{0}, changes...), "accept: [skipped_rows]")

			db.env.Task.Spec.Accept = []string{api.AcceptSkippedRows}
			db.restart()
			db.write(changes...)
			require.Regexp(db, "a trigger has changed.*exclude_columns", db.warning.Load())
			require.Zero(db, db.sink.Skipped())
			require.Equal(db, "d c e", db.sql("SELECT s FROM t ORDER BY id"))
		})
	}
}

func TestRowWithoutAKeyThatATriggerChangesIsBad(t *testing.T) {
	t.Parallel()
	db := newTarget(t, engines["postgres"], lowerCase+"CREATE TRIGGER l BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION lower_case()")
	db.options.Table = "t"
	const row = `{"s":%q,"n":1.5,"doc":[]}`
	db.write(record("row", row, "a"), record("row", row, "a"))
	db.rejects([]int{1}, record("row", row, "a"), record("row", row, "A"))
}

func TestNewMySQLTriggerChangesNoSetOrFloatInSilence(t *testing.T) {
	t.Parallel()
	db := newTarget(t, engines["mariadb"], "CREATE TABLE t (id int PRIMARY KEY, s set('b','a'), f float(6,2), d double(8,2))")
	row := func(id int) connector.Record { return db.change("t.insert", id, `"s":"a,b,a"`, `"f":1.59`, `"d":1.59`) }
	db.write(row(1))
	db.sql(`CREATE TRIGGER i BEFORE INSERT ON t FOR EACH ROW SET NEW.s = IF(NEW.id = 3, 'a', NEW.s), NEW.f = IF(NEW.id = 4, 1.6, NEW.f);
		CREATE TRIGGER d BEFORE DELETE ON t FOR EACH ROW SET @seen = 1`)
	db.rejects([]int{1, 2}, row(2), row(3), row(4))
	db.write(row(2), db.change("t.delete", 1), db.change("t.truncate", 0))
	db.has("t", "")
}
