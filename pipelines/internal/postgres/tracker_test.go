package postgres

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
)

const otherTable = "CREATE TABLE other (id int PRIMARY KEY);"

func TestSourceFollowsAPattern(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, otherTable, "t_*")
	f.start()
	require.Contains(t, f.source.Progress().Waiting, "no table matches")

	f.exec("CREATE TABLE t_a (id int PRIMARY KEY); CREATE TABLE t_b (id int); INSERT INTO t_a VALUES (1); INSERT INTO t_b VALUES (1)")
	require.Equal(t, []string{"t_a.read 1"}, summaries(f.take(1)))
	require.Contains(t, f.source.Progress().Waiting, "public.t_b has no primary key")
	require.Contains(t, fmt.Sprint(Source.Check(t.Context(), f.env)), "public.t_b has no primary key")
	f.exec("UPDATE t_b SET id = 2; ALTER TABLE t_b ADD PRIMARY KEY (id)")
	require.Equal(t, []string{"t_b.read 2"}, summaries(f.take(1)))
	require.Empty(t, f.source.Progress().Waiting)

	f.exec("INSERT INTO t_a VALUES (2); DROP TABLE t_a")
	f.open(f.position)
	require.Regexp(t, "^.t_a.insert 2 .*it was dropped", fmt.Sprint(summaries(f.take(2))))

	// A table that loses its key leaves the publication, which would make this update fail.
	f.exec("ALTER TABLE t_b DROP CONSTRAINT t_b_pkey")
	require.ErrorContains(t, f.take(1)[0].Err, "can no longer be published")
	f.exec("UPDATE t_b SET id = 3")
}

func TestSourceAddsATableAfterItsWritersHaveEnded(t *testing.T) {
	t.Parallel()
	// A prepared transaction holds up the creation of every slot of a server.
	f := sourceFixtureAt(t, ownServer(t), api.ModeCopyAndFollow, itemsTable+otherTable, "items")
	f.start()
	require.Empty(t, f.read()) // the initial copy
	f.exec("BEGIN; INSERT INTO items VALUES (9); PREPARE TRANSACTION 'undone'")
	f.exec("BEGIN; INSERT INTO other VALUES (1); INSERT INTO items VALUES (2); PREPARE TRANSACTION 'done'")
	f.setTables("other", "items")
	f.exec("INSERT INTO items VALUES (1)")
	f.expect(insertedItem(1))
	require.Contains(t, f.source.Progress().Waiting, "transactions that write to")

	f.source.Committed(f.position)
	f.close()
	f.exec("ROLLBACK PREPARED 'undone'")
	f.exec("COMMIT PREPARED 'done'")
	f.open(f.position)
	require.Equal(t, []string{"items.insert 2", "other.read 1"}, summaries(f.take(2)))
}

func TestSourceLetsTheOwnerAddATable(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeCopyAndFollow, itemsTable+otherTable+"INSERT INTO other VALUES (1)", "items")
	f.start()
	f.close()
	role := f.asRole()
	f.exec("ALTER ROLE " + role + " REPLICATION; GRANT SELECT ON items, other TO " + role)
	f.setTables("items", "other")
	require.Contains(t, f.source.Progress().Waiting, "As the owner")

	f.exec(strings.TrimPrefix(Source.Check(t.Context(), f.env)[0].Fix, "As the owner: "))
	require.Equal(t, []string{"other.read 1"}, summaries(f.take(1)))
}

func TestSourceRemovesATableInsideATransaction(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable+otherTable, "other", "items")
	f.env.BatchRecords = 1
	f.start()
	f.exec("INSERT INTO other VALUES (1); INSERT INTO items VALUES (1); INSERT INTO other VALUES (2); INSERT INTO items VALUES (2)")
	f.take(2)

	f.setTables("items")
	require.Equal(t, []string{"items.insert 2"}, summaries(f.settle()))
	require.Equal(t, [][]string{{"items"}}, f.exec("SELECT tablename FROM pg_publication_tables"))
}

func TestSourceRecopiesBetweenChanges(t *testing.T) {
	t.Parallel()
	const rows = 3000
	f := newSourceFixture(t, api.ModeCopyAndFollow, itemsTable+otherTable+
		"INSERT INTO items SELECT generate_series(1, 2999); INSERT INTO items VALUES (3000, "+largeText+")", "other", "items")
	f.start()
	first := f.take(rows)

	f.env.BatchRecords = 1
	f.recopy("items")
	records := f.take(1)
	require.NotEqual(t, first[0].Attribute("id"), records[0].Attribute("id"))
	f.exec("UPDATE items SET id = id WHERE id = 3000")
	f.awaitSent()
	for records[len(records)-1].Attribute("type") != "public.items.update" {
		records = append(records, f.take(1)...)
	}
	require.True(t, f.source.Progress().Copying)
	require.Empty(t, dataOf(t, records[len(records)-1]).Unchanged)

	f.env.BatchRecords = 0
	f.open(f.position)
	require.Equal(t, summaries(first), summaries(slices.Concat(records[:len(records)-1], f.settle())))
}

func TestSourceExcludesColumns(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeCopyAndFollow, `CREATE TABLE items (secret text DEFAULT 'hunter2', id int PRIMARY KEY, name text);
		ALTER TABLE items REPLICA IDENTITY FULL; INSERT INTO items (id) VALUES (1)`, "items")
	definition := f.env.Task.Spec.Source.Postgres
	definition.ExcludeColumns = []string{"items.id"}
	require.ErrorContains(t, f.tryOpen(nil), "primary key")
	definition.ExcludeColumns = []string{"items.secret"}
	f.start()
	f.expect(`public.items.read {"key":{"id":1},"before":null,"after":{"id":1,"name":null}}`)
	copied := f.position

	const deleted = `public.items.delete {"key":{"id":1},"before":{"id":1,"name":null},"after":null}`
	f.exec("UPDATE items SET id = 2")
	f.expect(deleted, insertedItem(2))
	f.exec("ALTER TABLE items RENAME secret TO hidden; INSERT INTO items (id) VALUES (3)")
	for {
		records, err := f.tryRead()
		require.Empty(t, records)
		if err != nil {
			require.ErrorContains(t, err, "matches no column")
			break
		}
	}

	definition.ExcludeColumns = []string{"items.hidden"}
	f.open(copied)
	f.expect(deleted, insertedItem(2), insertedItem(3))
}

func TestSourceChecksTablesWhileItRuns(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	f.start()
	f.exec("ALTER TABLE items REPLICA IDENTITY NOTHING")
	require.ErrorContains(t, f.failure(), "REPLICA IDENTITY DEFAULT")
}
