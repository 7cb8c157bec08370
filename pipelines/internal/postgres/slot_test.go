package postgres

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

func TestSourceNeedsAResetIfChangesMayBeLost(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	publication := "nekoq_" + f.env.Task.ID
	for reason, damage := range map[string]func(*position){
		"is missing": func(*position) { f.exec(f.slotColumn("pg_drop_replication_slot(slot_name)")) },
		"ahead of the position": func(*position) {
			f.exec("INSERT INTO items VALUES (1)")
			f.exec(f.slotColumn("pg_replication_slot_advance(slot_name, pg_current_wal_lsn())"))
		},
		"before the position": func(p *position) { p.LSN += 1 << 40 },
		"system identifier":   func(p *position) { p.System = "1" },
		"does not fit":        func(p *position) { p.Plan, p.Copy = nil, &copyPosition{Table: 1} },
		"was dropped, so": func(*position) {
			f.exec("DROP PUBLICATION " + publication + "; CREATE PUBLICATION " + publication + " FOR TABLE items WITH (publish_via_partition_root)")
		},
		"lacks changes of table public.items": func(p *position) {
			p.Storage = ""
			f.exec("ALTER PUBLICATION " + publication + " DROP TABLE items")
		},
		"row filter":       func(*position) { f.exec("ALTER PUBLICATION " + publication + " SET TABLE items WHERE (id > 5)") },
		"does not descend": func(p *position) { p.Timeline++ },
		"log ends":         func(p *position) { p.Copied = p.LSN + 1<<40 },
		"were changed": func(*position) {
			f.exec("ALTER PUBLICATION " + publication + " SET (publish = 'insert')")
			f.exec("ALTER PUBLICATION " + publication + " SET (publish = 'insert, update, delete, truncate')")
		},
		"options of publication": func(*position) { f.exec("ALTER PUBLICATION " + publication + " SET (publish = 'insert')") },
	} {
		f.env.Task.Epoch++
		p := decodePosition(t, f.start())
		f.close()
		damage(&p)
		requireReset(t, f.tryOpen(p.encode()), reason)
	}
}

func TestSourceNoticesAReplacedTable(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	start := f.start()

	// Renaming can be undone.
	f.exec("ALTER TABLE items RENAME TO old; INSERT INTO old VALUES (1)")
	err := f.failure()
	require.ErrorContains(t, err, "table public.items does not exist")
	require.False(t, connector.IsPermanent(err))
	f.exec("ALTER TABLE old RENAME TO items")
	f.open(start)
	f.expect(insertedItem(1))

	f.exec("DROP TABLE items;" + itemsTable)
	require.ErrorContains(t, f.take(1)[0].Err, "dropped and created again")
	f.exec("INSERT INTO items VALUES (2)")
	f.expect(insertedItem(2))
}

func TestSourceTakesTheSlotFromAnOldConnection(t *testing.T) {
	old := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	start := old.start()
	old.exec("INSERT INTO items VALUES (1)")
	old.expect(insertedItem(1))

	next := &sourceFixture{t: t, url: old.url, env: old.env}
	defer next.close()
	next.open(start)
	next.expect(insertedItem(1))
	require.Error(t, old.failure())

	// The old runtime cannot take the slot back, with or without its position.
	for _, position := range [][]byte{start, nil} {
		_, err := Source.Open(t.Context(), old.env, position)
		require.ErrorIs(t, err, connector.ErrFenced)
	}
	next.exec("INSERT INTO items VALUES (2)")
	next.expect(insertedItem(2))
}

func TestSourceReusesTheSlotOfAnUnfinishedStart(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	start := f.start()
	f.exec("INSERT INTO items VALUES (1)")
	require.Equal(t, start, f.start())
	f.expect(insertedItem(1))
}

func TestSourceResetAndCleanup(t *testing.T) {
	old := newSourceFixture(t, api.ModeFollow, itemsTable+"CREATE TABLE other (id int PRIMARY KEY)", "other")
	old.start()
	old.exec("INSERT INTO other VALUES (1)")
	old.take(1)

	next := sourceFixtureAt(t, old.url, api.ModeFollow, "INSERT INTO items VALUES (1)", "items")
	next.env.Task.ID, next.env.Task.Epoch, next.env.Task.Token = old.env.Task.ID, 10, 10
	next.start()
	created := fmt.Sprintf("nekoq_%s nekoq_%[1]s_10", old.env.Task.ID)
	require.Equal(t, created, next.created())

	// The earlier epoch touches neither the slot nor the publication.
	requireReset(t, old.tryOpen(nil), "belongs to a later reset")
	db := &session{env: old.env}
	defer db.close()
	require.ErrorIs(t, newSlot(db).publish(t.Context(), []*sourceTable{{name: tableName{Schema: "public", Table: "other"}}}), connector.ErrFenced)
	next.exec("INSERT INTO other VALUES (2); INSERT INTO items VALUES (2)")
	next.expect(insertedItem(2))

	wait.For(t, "a late slot of the earlier epoch is created", func() bool {
		// The source ends this connection if it sees the slot while that is being created.
		_, err := pipelinestest.PostgresQuery(next.url, "SELECT pg_create_logical_replication_slot('"+old.slotName()+"', 'pgoutput')")
		return err == nil
	})
	wait.For(t, "a late slot of the earlier epoch is dropped", func() bool { return next.created() == created })

	probe := next.env
	probe.Task.Token = 0
	retained, err := Source.Retained(t.Context(), probe)
	require.NoError(t, err)
	require.Positive(t, retained)
	for range 2 {
		require.NoError(t, Source.Cleanup(t.Context(), probe))
		require.Empty(t, next.created())
	}

	next.asRole()
	next.exec("SELECT pg_create_logical_replication_slot('" + next.slotName() + "', 'pgoutput')")
	err = Source.Cleanup(t.Context(), probe)
	require.ErrorContains(t, err, "until you run: ")
	_, fix, _ := strings.Cut(err.Error(), "until you run: ")
	next.exec(fix)
	require.Empty(t, next.created())
}

func TestSourceRejectsTablesBeforePublishing(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, itemsTable+`CREATE TABLE keyless (n int); CREATE VIEW seen AS SELECT 1;
		CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); CREATE UNLOGGED TABLE unlogged (id int PRIMARY KEY);
		CREATE TABLE computed (n int, id int GENERATED ALWAYS AS (n) STORED PRIMARY KEY);
		CREATE TABLE indexed (id int PRIMARY KEY, n int NOT NULL UNIQUE); ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_n_key;
		CREATE TABLE root (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF root DEFAULT;
		ALTER TABLE leaf REPLICA IDENTITY NOTHING;
		CREATE TABLE whole (id int PRIMARY KEY, n int GENERATED ALWAYS AS (id) STORED); ALTER TABLE whole REPLICA IDENTITY FULL`)
	cases := map[string]string{
		"keyless":         "has no primary key",
		"seen":            "is not an ordinary",
		"deferred":        "deferrable primary key",
		"unlogged":        "SET LOGGED",
		"computed":        "generated column in its primary key",
		"indexed":         "ALTER TABLE indexed REPLICA IDENTITY DEFAULT",
		"root":            "ALTER TABLE leaf REPLICA IDENTITY DEFAULT",
		"missing":         "does not exist",
		`"items""; DROP"`: "does not exist",
	}
	if f.value("SELECT current_setting('server_version_num')::int >= 180000") == "t" {
		cases["whole"] = "updates would fail"
	}

	for table, want := range cases {
		f.env.Task.Spec.Source.Postgres.Tables = []string{"items", table}
		problems := Source.Check(t.Context(), f.env)
		require.Len(t, problems, 1, table)
		require.Equal(t, "source.postgres.tables[1]", problems[0].Field)
		require.Contains(t, problems[0].Message+problems[0].Fix, want)

		err := f.tryOpen(nil)
		require.ErrorContains(t, err, want)
		require.False(t, connector.IsPermanent(err))
	}
	for want, tables := range map[string][]string{"also listed": {"root", "leaf"}, "is not a table name": {"items; DROP x"}} {
		f.env.Task.Spec.Source.Postgres.Tables = tables
		require.Contains(t, fmt.Sprint(Source.Check(t.Context(), f.env)), want)
	}
	require.Empty(t, f.created())
}

func TestSourceCheckNamesFixesThatWork(t *testing.T) {
	f := newSourceFixture(t, api.ModeCopyAndFollow, `CREATE SCHEMA shop; CREATE TABLE shop.items (id int PRIMARY KEY);
		ALTER TABLE shop.items ENABLE ROW LEVEL SECURITY; INSERT INTO shop.items VALUES (1)`, "shop.items")
	f.asRole()

	var messages []string
	for range 2 {
		for _, p := range Source.Check(t.Context(), f.env) {
			messages = append(messages, p.Message)
			f.exec(strings.TrimPrefix(p.Fix, "As the owner: "))
		}
	}
	require.Regexp(t, "may not use replication.*cannot be read.*does not own.*row-level security", strings.Join(messages, " "))
	require.Empty(t, Source.Check(t.Context(), f.env))

	f.start()
	f.take(1)
	f.exec("INSERT INTO shop.items VALUES (2)")
	f.expect(`shop.items.insert {"key":{"id":2},"before":null,"after":{"id":2}}`)
}

func TestSourceCheckNamesServerSettings(t *testing.T) {
	t.Parallel()
	f := sourceFixtureAt(t, ownServer(t, "wal_level=replica", "max_replication_slots=0", "max_wal_senders=0"), api.ModeFollow, itemsTable, "items")

	require.Regexp(t, "wal_level = logical.*max_replication_slots.*max_wal_senders", fmt.Sprint(Source.Check(t.Context(), f.env)))
	require.ErrorContains(t, f.tryOpen(nil), "wal_level is replica")
	require.Empty(t, f.created())

	f.env.Task.Spec.Mode = api.ModeCopy
	require.Empty(t, Source.Check(t.Context(), f.env))
}
