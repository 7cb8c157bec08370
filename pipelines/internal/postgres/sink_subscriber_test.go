package postgres

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/pipelinestest"
)

func keyChangeRecords(table string, from, to int, fields string) []connector.Record {
	pair := []connector.Record{changeRecord(table+".delete", from, ""), changeRecord(table+".insert", to, fields)}
	change.MarkKeyChange(&pair[0])
	pair[1].SetAttribute("id", pair[0].Attribute("id")+".1")
	return pair
}

func TestSinkReachesPartitionsButNotInheritingTables(t *testing.T) {
	f := newSinkFixture(t, "", `CREATE TABLE t (id int PRIMARY KEY, n int, note text); CREATE TABLE heir () INHERITS (t);
		CREATE TABLE p (LIKE t INCLUDING ALL) PARTITION BY LIST (id);
		CREATE TABLE low PARTITION OF p (note NOT NULL) FOR VALUES IN (1, 2); CREATE TABLE high PARTITION OF p DEFAULT;
		INSERT INTO t VALUES (1, 0, 'a'), (2, 0, 'b'); INSERT INTO p TABLE t; INSERT INTO heir VALUES (1, 0), (2, 0), (9, 0)`)
	for table, rows := range map[string]string{"t": "TABLE ONLY t", "p": "TABLE p"} {
		partial := typedRecord("public."+table+".update", `{"key":{"id":1},"after":{"id":1,"n":1},"unchanged":["note"]}`)
		require.NoError(t, f.write(partial, changeRecord(table+".update", 2, `"n":1`), changeRecord(table+".delete", 2, "")))
		require.NoError(t, f.write(keyChangeRecords(table, 1, 9, `"n":2`)...))
		require.Equal(t, "9,2,a", f.sql(rows))

		require.NoError(t, f.write(changeRecord(table+".truncate", 0, "")))
		require.Empty(t, f.sql(rows))
	}
	require.Equal(t, "1,0 2,0 9,0", f.sql("SELECT id, n FROM heir ORDER BY id"))
}

func TestSinkChangesIdentityColumns(t *testing.T) {
	f := newSinkFixture(t, "", `CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
		n int GENERATED ALWAYS AS IDENTITY, note text); INSERT INTO t (note) VALUES ('kept')`)
	require.NoError(t, f.write(changeRecord("t.update", 1, `"n":5`)))
	require.Equal(t, "1,5,kept", f.sql("TABLE t"))
	require.NoError(t, f.write(keyChangeRecords("t", 1, 2, `"n":6`)...))
	require.Equal(t, "2,6,kept", f.sql("TABLE t"))

	f.sql("CREATE TABLE child (t int REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (2)")
	require.ErrorContains(t, f.write(keyChangeRecords("t", 2, 3, `"n":6`)...), "child_t_fkey")
	require.ErrorContains(t, f.write(changeRecord("t.update", 2, `"n":7`)), "child_t_fkey")
	require.Equal(t, "2", f.sql("TABLE child"))
}

func TestSinkSkipsOnlyTriggersWhoseEffectsArrive(t *testing.T) {
	const schema = `CREATE TABLE same (id int PRIMARY KEY, n int); CREATE TABLE own (LIKE same INCLUDING ALL);
		CREATE TABLE audited (LIKE same INCLUDING ALL); CREATE TABLE log (n int);
		CREATE FUNCTION bump() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n = NEW.n + 1; RETURN NEW; END';
		CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (NEW.n); RETURN NEW; END';
		CREATE TRIGGER bump BEFORE INSERT ON same FOR EACH ROW EXECUTE FUNCTION bump();
		CREATE TRIGGER audit AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION audit();`
	f := newSinkFixture(t, "", schema+"CREATE TRIGGER bump BEFORE INSERT ON own FOR EACH ROW EXECUTE FUNCTION bump()")
	source := pipelinestest.PostgresDatabase(t)
	pipelinestest.PostgresExec(t, source, schema)
	f.env.Task.Spec.Source.Postgres = &api.DatabaseSource{URL: api.Credential{Value: source}, Tables: []string{"same", "own", "audited"}}

	f.useRole()
	problems := Sink.Check(t.Context(), f.env)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Message, "public.same")
	f.sql(problems[0].Fix)
	require.Empty(t, Sink.Check(t.Context(), f.env))

	c := changeRecord
	f.env.Task.Spec.Accept = []string{api.AcceptSkippedRows}
	require.NoError(t, f.write(c("same.insert", 1, `"n":10`), c("own.insert", 1, `"n":20`), c("audited.insert", 1, `"n":30`)))
	require.Equal(t, "10,21,30", f.sql("SELECT same.n, own.n, log.n FROM same, own, log"))
}
