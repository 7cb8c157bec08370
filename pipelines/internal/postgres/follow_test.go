package postgres

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/services/testkit/wait"
)

const itemsTable = "CREATE TABLE items (id int PRIMARY KEY, name text);"

func insertedItem(id int) string {
	return fmt.Sprintf(`public.items.insert {"key":{"id":%d},"before":null,"after":{"id":%[1]d,"name":null}}`, id)
}

func TestSourceFollowsChanges(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, itemsTable+`INSERT INTO items VALUES (0); CREATE TABLE heir () INHERITS (items);
		CREATE SCHEMA "Sh op"; CREATE TABLE "Sh op"."a"".b" (x text, y int, v int, PRIMARY KEY (x, y));
		ALTER TABLE "Sh op"."a"".b" REPLICA IDENTITY FULL`, "Items", `"Sh op"."a"".b"`)
	start := f.start()

	f.exec("BEGIN; INSERT INTO items VALUES (9); ROLLBACK")
	f.exec(`INSERT INTO heir VALUES (8); INSERT INTO items VALUES (1); UPDATE items SET name = 'a' WHERE id IN (1, 8); DELETE FROM items WHERE id = 1;
		INSERT INTO "Sh op"."a"".b" VALUES ('a/b', 2, 3); UPDATE "Sh op"."a"".b" SET v = 4; TRUNCATE items, "Sh op"."a"".b"`)
	want := []string{
		insertedItem(1),
		`public.items.update {"key":{"id":1},"before":null,"after":{"id":1,"name":"a"}}`,
		`public.items.delete {"key":{"id":1},"before":{"id":1},"after":null}`,
		`Sh op.a"%2Eb.insert {"key":{"x":"a/b","y":2},"before":null,"after":{"x":"a/b","y":2,"v":3}}`,
		`Sh op.a"%2Eb.update {"key":{"x":"a/b","y":2},"before":{"x":"a/b","y":2,"v":3},"after":{"x":"a/b","y":2,"v":4}}`,
		`public.items.truncate {"key":null,"before":null,"after":null}`,
		`Sh op.a"%2Eb.truncate {"key":null,"before":null,"after":null}`,
	}
	first := f.expect(want...)
	require.Equal(t, []string{"1", "1", "1", "a%2Fb/2", "a%2Fb/2", "", ""}, attributesOf(first, "subject"))
	require.Equal(t, "/pipelines/shop", first[0].Attribute("source"))
	committed, err := time.Parse(time.RFC3339Nano, first[0].Attribute("time"))
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), committed, time.Hour)

	ids := attributesOf(first, "id")
	f.open(start)
	require.Equal(t, ids, attributesOf(f.expect(want...), "id"))
	slices.Sort(ids)
	require.Len(t, slices.Compact(ids), len(want))
}

func TestSourceAdvancesTheSlotWhenOnlyOtherTablesAreWritten(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable+"CREATE TABLE other (n int)", "items")
	f.start()

	end := f.value("INSERT INTO other SELECT generate_series(1, 1000); SELECT pg_current_wal_insert_lsn() - '0/0'")
	target, _ := strconv.ParseUint(end, 10, 64)
	wait.For(t, "a position after the other table's rows", func() bool {
		require.Empty(t, f.read())
		return uint64(decodePosition(t, f.position).LSN) >= target
	})
	f.source.Committed(f.position)
	f.await(f.slotColumn("confirmed_flush_lsn - '0/0' >= " + end))
}

func TestSourceConfirmsOnlyWhatIsCommitted(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	f.start()
	f.exec("INSERT INTO items VALUES (1)")
	f.expect(insertedItem(1))
	committed := f.position
	f.exec("INSERT INTO items VALUES (2)")
	f.expect(insertedItem(2))

	f.source.Committed(committed)
	f.await(f.slotColumn(fmt.Sprintf("confirmed_flush_lsn = '%s'", decodePosition(t, committed).LSN)))
	require.Positive(t, f.source.Progress().Lag)
	wait.For(t, "retained bytes", func() bool { return f.source.Progress().RetainedBytes > 0 })

	f.open(committed)
	f.expect(insertedItem(2))
	f.source.Committed(f.position)
	require.Zero(t, f.source.Progress().Lag)
}

func TestSourceResumesInsideACopyTransaction(t *testing.T) {
	const rows = 3500
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	f.start()

	var want []string
	for i := range rows {
		want = append(want, strconv.Itoa(i))
	}
	_, err := f.connect().CopyFrom(t.Context(), strings.NewReader(strings.Join(want, "\n")), "COPY items (id) FROM STDIN")
	require.NoError(t, err)
	f.exec("INSERT INTO items VALUES (-1)")
	want = append(want, "-1")

	var got []string
	for len(got) < len(want) {
		got = append(got, attributesOf(f.take(1), "subject")...)
		f.source.Committed(f.position)
		f.open(f.position)
	}
	require.Equal(t, want, got)
}

func TestSourceListsUnchangedLargeColumns(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, "CREATE TABLE docs (id int PRIMARY KEY, n int, body text); INSERT INTO docs VALUES (1, 0, "+largeText+")", "docs")
	f.start()

	f.exec("UPDATE docs SET n = 1")
	f.expect(`public.docs.update {"key":{"id":1},"before":null,"after":{"id":1,"n":1},"unchanged":["body"]}`)

	// The whole old row has the value.
	f.exec("ALTER TABLE docs REPLICA IDENTITY FULL; UPDATE docs SET n = 2")
	data := dataOf(t, f.take(1)[0])
	require.Empty(t, data.Unchanged)
	require.Equal(t, strconv.Quote(f.value("SELECT body FROM docs")), string(data.After["body"]))
}

func TestSourceTurnsAKeyChangeIntoDeleteAndInsert(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, "CREATE TABLE docs (id int PRIMARY KEY, body text); INSERT INTO docs VALUES (1, "+largeText+")", "docs")
	f.start()

	f.exec("UPDATE docs SET id = 2")
	f.expect(
		`public.docs.delete {"key":{"id":1},"before":{"id":1},"after":null}`,
		`public.docs.insert {"key":{"id":2},"before":null,"after":{"id":2,"body":"`+f.value("SELECT body FROM docs")+`"}}`,
	)

	f.exec("UPDATE docs SET id = 3; DELETE FROM docs")
	f.expect(
		`public.docs.delete {"key":{"id":2},"before":{"id":2},"after":null}`,
		`public.docs.insert {"key":{"id":3},"before":null,"after":{"id":3},"unchanged":["body"]}`,
		`public.docs.delete {"key":{"id":3},"before":{"id":3},"after":null}`,
	)

	f.exec("INSERT INTO docs VALUES (4, " + largeText + "); UPDATE docs SET id = 5; ALTER TABLE docs DROP body")
	require.ErrorIs(t, f.take(3)[2].Err, errColumnGone)

	f.exec("UPDATE docs SET id = 6; DELETE FROM docs")
	records := f.take(3)
	require.True(t, change.IsKeyChange(&records[0]))
	require.False(t, change.IsKeyChange(&records[2]))
}

func TestSourceSendsStatusWhileNotBeingRead(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	f.exec("ALTER DATABASE " + f.value("SELECT current_database()") + " SET wal_sender_timeout = '1s'")
	f.start()
	f.exec("INSERT INTO items VALUES (0)")

	// A machine that stalls for the timeout loses the connection, and gets another attempt.
	wait.For(t, "a connection outlives the timeout", func() bool {
		f.open(f.position)
		f.exec("UPDATE items SET name = 'x' WHERE id = 0")
		if _, err := f.tryRead(); err != nil {
			return false
		}

		// More than the sockets hold, so that the server blocks as well.
		since := f.value("INSERT INTO items SELECT g, repeat('x', 1 << 20) FROM generate_series(1, 16) g ON CONFLICT DO NOTHING; SELECT now()")
		replied := fmt.Sprintf("SELECT (SELECT reply_time > '%s'::timestamptz + '1.5s' FROM pg_stat_replication WHERE pid = (%s))", since, f.slotColumn("active_pid"))
		var state string
		wait.For(t, "a late status, or the end of the connection", func() bool {
			state = f.value(replied)
			return state == "t" || f.value(f.slotColumn("active")) == "f"
		})
		return state == "t"
	})
}

func TestSourceMemoryStaysFlatInAHugeTransaction(t *testing.T) {
	const rows, rowBytes = 20_000, 4000
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	f.start()
	f.exec(fmt.Sprintf("INSERT INTO items SELECT g, repeat('x', %d) FROM generate_series(1, %d) g", rowBytes, rows))

	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	for seen := 0; seen < rows; {
		for goal := min(rows, seen+rows/4); seen < goal; {
			seen += len(f.take(1))
		}
		require.Less(t, heap()-before, int64(4*api.MaxBatchBytes), "after %d rows", seen)
	}
}

func TestSourceFollowsSchemaChanges(t *testing.T) {
	for _, identity := range []string{"DEFAULT", "FULL", "USING INDEX items_pkey"} {
		t.Run(identity, func(t *testing.T) {
			f := newSourceFixture(t, api.ModeFollow, itemsTable+"ALTER TABLE items REPLICA IDENTITY "+identity, "items")
			start := f.start()

			// Each change has the columns of its own time, although the catalog is ahead.
			f.exec(`INSERT INTO items VALUES (1);
				ALTER TABLE items ADD price text; INSERT INTO items VALUES (2, 'b', '1.50');
				ALTER TABLE items DROP name, ALTER price TYPE numeric USING price::numeric; INSERT INTO items VALUES (3, 2.50);
				ALTER TABLE items RENAME id TO number; INSERT INTO items VALUES (4, 1)`)
			want := []string{
				insertedItem(1),
				`public.items.insert {"key":{"id":2},"before":null,"after":{"id":2,"name":"b","price":"1.50"}}`,
				`public.items.insert {"key":{"id":3},"before":null,"after":{"id":3,"price":2.50}}`,
				`public.items.insert {"key":{"number":4},"before":null,"after":{"number":4,"price":1}}`,
			}
			f.expect(want...)
			f.open(start)
			f.expect(want...)
		})
	}
}

func TestSourceReadsPartitionsAsTheirTable(t *testing.T) {
	f := newSourceFixture(t, api.ModeCopyAndFollow, `CREATE TABLE items (id int PRIMARY KEY, name text) PARTITION BY RANGE (id);
		CREATE TABLE low (name text, id int NOT NULL); ALTER TABLE items ATTACH PARTITION low FOR VALUES FROM (0) TO (10);
		INSERT INTO items VALUES (1)`, "items")
	f.start()
	f.expect(`public.items.read {"key":{"id":1},"before":null,"after":{"id":1,"name":null}}`)

	f.exec("CREATE TABLE high PARTITION OF items FOR VALUES FROM (10) TO (20); INSERT INTO low (id) VALUES (2); UPDATE items SET id = 11 WHERE id = 1; TRUNCATE items")
	f.expect(
		insertedItem(2),
		`public.items.delete {"key":{"id":1},"before":{"id":1},"after":null}`,
		insertedItem(11),
		`public.items.truncate {"key":null,"before":null,"after":null}`,
	)
}

func TestSourceReadCanBeCancelled(t *testing.T) {
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	source, err := Source.Open(t.Context(), f.env, f.start())
	require.NoError(t, err)
	f.close()
	f.source = source
	f.exec("INSERT INTO items VALUES (1)")
	f.expect(insertedItem(1))

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	for err == nil {
		_, err = source.Read(ctx)
	}
	require.Error(t, ctx.Err())
	require.False(t, connector.IsPermanent(err))

	f.exec("INSERT INTO items VALUES (2)")
	f.expect(insertedItem(2))
}

func TestDecoderRejectsMalformedMessages(t *testing.T) {
	row := "w" + strings.Repeat("\x00", 24) + "U\x00\x00\x00\x01" + "K\x00\x01t\x00\x00\x00\x011" + "N\x00\x01t\x00\x00\x00\x012"
	for size := range len(row) + 1 {
		d := newDecoder(&tracker{db: &session{}}, logPosition{}, &replayCheck{})
		columns := []layoutColumn{{"id", asNumber, true}}
		d.relations[1] = &relation{layout: newLayout("shop", tableName{Schema: "public", Table: "items"}, columns), logged: columns, kept: []int{0}}
		err := d.decode(t.Context(), []byte(row[:size]))
		if size < len(row) {
			require.ErrorIs(t, err, errMalformed, "%d bytes", size)
			require.Empty(t, d.pending)
		} else {
			require.NoError(t, err)
			require.Len(t, d.pending, 2)
		}
	}
}
