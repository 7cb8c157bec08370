package postgres

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/wait"
)

const partitionedItems = `CREATE TABLE items (id int PRIMARY KEY, name text) PARTITION BY LIST (id);
	CREATE TABLE one PARTITION OF items FOR VALUES IN (1); CREATE TABLE two PARTITION OF items FOR VALUES IN (2);
	INSERT INTO items VALUES (1, 'a');`

func TestSourceNoticesRowsThatChangeWithoutARecord(t *testing.T) {
	t.Parallel()
	const (
		create = "CREATE TABLE three PARTITION OF items FOR VALUES IN (3);"
		like   = "CREATE TABLE three (LIKE items);"
		fill   = "INSERT INTO three VALUES (3);"
		attach = "ALTER TABLE items ATTACH PARTITION three FOR VALUES IN (3);"
		copied = "^items.read 1,items.read 3$"
		none   = "^$"
	)
	// A bar separates transactions.
	for name, c := range map[string]struct{ sql, want string }{
		"drop":                {"DROP TABLE one", "one was dropped or detached"},
		"detach":              {"ALTER TABLE items DETACH PARTITION one", "one was dropped or detached"},
		"short-lived":         {create + fill + "|DROP TABLE three", "dropped or detached"},
		"truncate and refill": {"TRUNCATE one|INSERT INTO items VALUES (1)|ANALYZE one", "one was truncated"},
		"fill and truncate":   {"TRUNCATE items|INSERT INTO items VALUES (2)|TRUNCATE two", "two was truncated"},
		"unlogged for a time": {"ALTER TABLE one SET UNLOGGED|UPDATE one SET name = 'b'|ALTER TABLE one SET LOGGED", "one was truncated"},
		"attach":              {like + fill + "|" + attach, copied},
		"attach at once":      {like + fill + attach, copied},
		"rewrite":             {"ALTER TABLE items ALTER name TYPE text USING upper(name)", "^items.read 1$"},
		"volatile default":    {"ALTER TABLE items ADD n serial", "^items.read 1$"},
		"former default":      {"ALTER TABLE items ADD n float DEFAULT random()|ALTER TABLE items ALTER n DROP DEFAULT", "^items.read 1$"},
		"new partition":       {create + fill + "|DROP TABLE two", none},
		"attach empty":        {like + "|" + attach + "|" + fill, none},
		"vacuum":              {"VACUUM FULL items", none},
		"new column":          {"ALTER TABLE items ADD note text", none},
		"logged truncate":     {"TRUNCATE items; INSERT INTO items VALUES (1)|INSERT INTO items VALUES (2)", none},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newSourceFixture(t, api.ModeCopyAndFollow, partitionedItems, "items")
			f.start()
			f.take(1)
			for sql := range strings.SplitSeq(c.sql, "|") {
				f.exec(sql)
			}

			f.open(f.position)
			unlogged := slices.DeleteFunc(f.settle(), func(r connector.Record) bool { return r.Attribute("time") != "" })
			require.Regexp(t, c.want, strings.Join(summaries(unlogged), ","))
		})
	}
}

// lookAtPartitions reads until the horizon of the only table has passed all transactions so far.
func (f *sourceFixture) lookAtPartitions() []connector.Record {
	f.t.Helper()
	// A session reports its statistics before it leaves this view.
	f.await(`SELECT count(*) = 0 FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
		AND backend_type = 'client backend' AND application_name NOT LIKE '%` + tokenLabel + `%' AND state = 'idle'`)
	xid, err := strconv.ParseUint(f.value("SELECT pg_current_xact_id()::xid"), 10, 32)
	require.NoError(f.t, err)

	records := f.settle()
	return append(records, f.readUntil("the horizon moves", func() bool {
		return precedes(uint32(xid), f.source.(*source).tracker.storage[0].Horizon.Oldest)
	})...)
}

// gaps returns the errors among records.
func gaps(records []connector.Record) string {
	return strings.Join(summaries(slices.DeleteFunc(records, func(r connector.Record) bool { return r.Err == nil })), ",")
}

func TestSourceTellsLostPartitionsFromMaintenance(t *testing.T) {
	t.Parallel()
	const (
		reload    = "TRUNCATE one|INSERT INTO items VALUES (1)|"
		load      = "INSERT INTO items VALUES (3)|"
		update    = "UPDATE items SET name = 'b'|"
		empty     = "DELETE FROM one"
		truncated = "one was truncated"
		none      = "^$"
		move      = `INSERT INTO items VALUES (3)|DELETE FROM rest; CREATE TABLE three PARTITION OF items FOR VALUES IN (3);
			INSERT INTO items VALUES (3)`
	)
	// The source looks at the table between the two columns. A bar separates transactions.
	for name, c := range map[string]struct{ before, after, want string }{
		"reload and alter":     {"", reload + "ALTER TABLE one SET (fillfactor = 90)|ANALYZE one", truncated},
		"reload and cluster":   {"", reload + "CLUSTER one USING one_pkey", truncated},
		"reload and vacuum":    {"", reload + "VACUUM (FULL, FREEZE, ANALYZE) one", truncated},
		"reload and update":    {"", reload + update + "VACUUM FULL one", truncated},
		"truncate and vacuum":  {"", update + "TRUNCATE one|VACUUM FULL one", truncated},
		"first load repeated":  {"", load + "TRUNCATE rest|" + load + "VACUUM FULL rest", "rest was truncated"},
		"refill and truncate":  {empty, "INSERT INTO items VALUES (1)|TRUNCATE one", truncated},
		"refill and drop":      {empty, "INSERT INTO items VALUES (1)|DROP TABLE one", "one was dropped"},
		"refill unlogged":      {empty, "ALTER TABLE one SET UNLOGGED|INSERT INTO one VALUES (1)|ALTER TABLE one SET LOGGED", truncated},
		"partly emptied":       {load + "INSERT INTO items VALUES (4)|DELETE FROM rest WHERE id = 3", "DROP TABLE rest", "rest was dropped"},
		"two dropped":          {load, "DROP TABLE one, rest", "one, .*rest were dropped"},
		"first load clustered": {"", load + "CLUSTER rest USING rest_pkey", none},
		"frozen":               {"VACUUM FREEZE one", "INSERT INTO items VALUES (2)|VACUUM FULL items", none},
		"updated earlier":      {update, "INSERT INTO items VALUES (2)|VACUUM FULL items", none},
		"updated meanwhile":    {"", update + "VACUUM FULL items|" + update, none},
		"emptied and vacuumed": {empty, "VACUUM FULL one", none},
		"emptied and dropped":  {empty, "DROP TABLE one", none},
		"shrunk and dropped":   {empty + "|VACUUM one", "DROP TABLE one", none},
		"moved out of default": {move, "VACUUM FULL items", none},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newSourceFixture(t, api.ModeFollow, partitionedItems+"CREATE TABLE rest PARTITION OF items DEFAULT", "items")
			f.start()
			for sql := range strings.SplitSeq(c.before, "|") {
				f.exec(sql)
			}
			require.Empty(t, gaps(f.lookAtPartitions()))

			f.close()
			for sql := range strings.SplitSeq(c.after, "|") {
				f.exec(sql)
			}
			f.open(f.position)
			require.Regexp(t, c.want, gaps(f.settle()))
		})
	}
}

func TestSourceTracksAPartitionThatIsFilledAgain(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, partitionedItems, "items")
	f.start()
	for _, sql := range []string{"DELETE FROM items", "INSERT INTO items VALUES (1)"} {
		f.exec(sql)
		require.Empty(t, gaps(f.lookAtPartitions()))
	}

	before := f.position
	f.exec("INSERT INTO items VALUES (2); DROP TABLE one")
	gap := f.take(2)[1]
	require.ErrorContains(t, gap.Err, "one was dropped")
	f.open(before)
	require.Equal(t, gap, f.take(2)[1])
}

func TestSourceNoticesAReloadByATransactionThatWasOpen(t *testing.T) {
	t.Parallel()
	// An open transaction holds up the creation of every slot of a server.
	f := sourceFixtureAt(t, ownServer(t), api.ModeFollow, partitionedItems, "items")
	f.start()
	conn := f.connect()
	require.NoError(t, conn.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()").Close())
	require.Empty(t, f.settle())

	require.NoError(t, conn.Exec(t.Context(), "TRUNCATE one; INSERT INTO items VALUES (1); COMMIT").Close())
	f.exec("VACUUM FULL one")
	require.Contains(t, gaps(f.settle()), "one was truncated")
}

func TestSourceFindsEmptiedPartitionsWithoutPrivilegesOnThem(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, partitionedItems, "items")
	f.start()
	f.close()
	role := f.asRole()
	f.exec("ALTER ROLE " + role + " REPLICATION; GRANT SELECT ON items TO " + role)
	f.open(f.position)
	for _, sql := range []string{"DELETE FROM items", "VACUUM one", "DROP TABLE one"} {
		f.exec(sql)
		require.Empty(t, gaps(f.lookAtPartitions()))
	}
}

func TestSourceResumesWithoutAHorizon(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, partitionedItems, "items")
	at := decodePosition(t, f.start())
	tables, ok := unpackStorage(at.Storage)
	require.True(t, ok)
	tables[0].Horizon = horizon{}
	at.Storage = packStorage(tables)

	f.exec("UPDATE items SET name = 'b'; INSERT INTO items VALUES (2)")
	f.exec("VACUUM FULL items")
	f.open(at.encode())
	require.Empty(t, gaps(f.settle()))
}

func TestStorageLeavesOutNamesThatDoNotFit(t *testing.T) {
	s := &storage{Parts: map[uint32]partStorage{}}
	for oid := range uint32(5000) {
		s.Parts[oid] = partStorage{Name: fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, oid))), File: oid}
	}
	text := packStorage([]*storage{s})
	require.LessOrEqual(t, len(text), maxStorageBytes)

	tables, ok := unpackStorage(text)
	require.True(t, ok)
	require.Equal(t, partStorage{File: 7}, tables[0].Parts[7])
	require.NotEmpty(t, s.Parts[7].Name)
}

func TestSourceRepeatsAGapUntilItIsCommittedOrRecopied(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable+"INSERT INTO items VALUES (1)", "items")
	var warning error
	f.env.OnWarning = func(err error) { warning = err }
	start := f.start()
	f.exec("UPDATE items SET name = 'a'; ALTER TABLE items ALTER name TYPE text USING upper(name)")
	gap := f.take(2)[1]
	require.ErrorContains(t, gap.Err, "the table was rewritten")
	require.IsType(t, connector.Notice{}, gap.Err)

	f.open(start)
	require.Equal(t, gap, f.take(2)[1])
	f.exec("ALTER TABLE items ADD n int DEFAULT 1")
	require.Empty(t, f.settle())
	require.ErrorContains(t, warning, "column n was added with a default")
	f.exec("ALTER TABLE items DROP n, ADD n int")
	require.Empty(t, f.settle())
	require.ErrorContains(t, warning, "a column was dropped")

	// The copy comes after the change from before the rewrite.
	f.position = start
	f.recopy("items")
	require.Equal(t, []string{"items.update 1", "items.read 1"}, summaries(f.settle()))
}

func TestSourceNoticesRenames(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, `CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE DOMAIN moods AS mood[];
		CREATE TABLE items (id int PRIMARY KEY, name text, m moods)`, "items")
	f.start()
	f.exec("ALTER TYPE mood ADD VALUE 'low' BEFORE 'sad'; ALTER TABLE items ALTER name SET DEFAULT '', ADD n int")
	require.Empty(t, f.settle())

	f.exec("ALTER TABLE items RENAME n TO count")
	require.ErrorContains(t, f.take(1)[0].Err, "renamed to count")

	f.close()
	before := f.position
	f.exec("ALTER TYPE mood RENAME VALUE 'low' TO 'blue'")
	f.open(before)
	require.ErrorContains(t, f.take(1)[0].Err, "an enum label of column m was renamed")

	f.env.Task.Spec.Accept = []string{api.AcceptRenames}
	f.open(before)
	require.Empty(t, f.settle())
}

func TestSourceHandlesPartitionsWithAnotherReplicaIdentity(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, `CREATE TABLE items (id int PRIMARY KEY, name text NOT NULL) PARTITION BY LIST (id);
		ALTER TABLE items REPLICA IDENTITY FULL`, "items")
	start := f.start()
	f.exec("CREATE TABLE rest PARTITION OF items DEFAULT; INSERT INTO items VALUES (1, " + largeText + "); UPDATE items SET id = 2")
	require.ErrorContains(t, f.failure(), "ALTER TABLE rest REPLICA IDENTITY FULL")

	f.exec("ALTER TABLE rest REPLICA IDENTITY FULL")
	f.open(start)
	records := f.take(3)
	require.NotContains(t, dataOf(t, records[1]).Before, "name")
	require.Equal(t, dataOf(t, records[0]).After["name"], dataOf(t, records[2]).After["name"])

	f.exec("UPDATE items SET name = 'a'")
	f.take(1)
	f.exec(`CREATE UNIQUE INDEX named ON rest (name); ALTER TABLE rest REPLICA IDENTITY USING INDEX named;
		DELETE FROM items; ALTER TABLE rest REPLICA IDENTITY FULL`)
	records = f.take(2)
	require.ErrorIs(t, records[0].Err, errKeyless)
	require.ErrorContains(t, records[1].Err, "replica identity without the primary key")
}

// In a busy database, each look at the catalog changes the position, which the runtime then stores.
func TestSourceFollowsEvenIfALookIsDueAtEveryRead(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, partitionedItems, "items")
	f.start()
	f.exec("INSERT INTO items VALUES (2)")

	wait.For(t, "the row arrives", func() bool {
		f.exec("SELECT pg_current_xact_id()")
		f.source.(*source).tracker.looked = time.Time{}
		return len(f.read()) > 0
	})
}
