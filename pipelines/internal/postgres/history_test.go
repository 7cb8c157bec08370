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

func TestSourceResumesPositionsWithoutAPlan(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeCopyAndFollow, itemsTable+otherTable+"INSERT INTO items VALUES (1), (2)", "other", "items")
	start := decodePosition(t, f.start())
	f.take(2)
	f.exec("INSERT INTO other VALUES (1)")
	f.exec("INSERT INTO other VALUES (2), (3)")
	f.take(3)
	commit := decodePosition(t, f.position).Last.LSN

	const format = `{"system":%q,"publication":%q,"lsn":%d,%s}`
	f.open(fmt.Appendf(nil, format, start.System, start.Publication, start.LSN, `"copy":{"table":1,"columns":["id"],"key":["MQ=="]}`))
	records := f.take(4)
	require.Equal(t, []string{"items.read 2", "other.insert 1", "other.insert 2", "other.insert 3"}, summaries(records))
	require.Contains(t, records[0].Attribute("id"), "-1-r1-")

	f.open(fmt.Appendf(nil, format, start.System, start.Publication, commit, `"rows":1`))
	require.Equal(t, []string{"other.insert 3"}, summaries(f.take(1)))
}

// Nothing is confirmed here, so the slot is behind the position, as it is after a restore.
func TestSourceDetectsAnotherHistoryBeforeThePosition(t *testing.T) {
	t.Parallel()
	f := newSourceFixture(t, api.ModeFollow, itemsTable, "items")
	start := decodePosition(t, f.start())
	f.exec("INSERT INTO items VALUES (1)")
	f.settle()
	p := decodePosition(t, f.position)

	// The server has a transaction that was not read, another one in the same place, or lacks the last one.
	for _, p.Last = range []commitID{start.Last, {p.Last.LSN, 1}, {p.LSN - 8, 1}} {
		f.open(p.encode())
		err := f.failure()
		requireReset(t, err, "other transactions than those that were read")
		require.True(t, connector.NeedsReset(err))
	}
}

func TestSourceFailsOver(t *testing.T) {
	t.Parallel()
	primary := pipelinestest.NewPostgres(t, pipelinestest.PostgresOptions{Newest: true})
	f := sourceFixtureAt(t, primary.URL("postgres"), api.ModeFollow, itemsTable, "items")
	standby, stale := primary.Standby(t), primary.Standby(t)
	url := &f.env.Task.Spec.Source.Postgres.URL.Value
	*url = strings.Replace(f.url, primary.Addr, standby.Addr+","+primary.Addr, 1)

	// A new slot is a failover slot, and an existing one becomes one.
	f.start()
	require.Equal(t, "t", f.value(f.slotColumn("failover")))
	pipelinestest.PostgresExec(t, f.url+"&replication=database", "ALTER_REPLICATION_SLOT "+f.slotName()+" (FAILOVER false)")

	require.Regexp(t, "synchronized_standby_slots is empty.*sync_replication_slots", fmt.Sprint(Source.Check(t.Context(), f.env)))
	f.exec("SELECT pg_create_physical_replication_slot('unused')")
	f.configure("synchronized_standby_slots", "unused")
	wait.For(t, "the status names the slot", func() bool { return strings.Contains(f.source.Progress().Waiting, "unused") })
	f.configure("synchronized_standby_slots", standby.Slot)
	(&sourceFixture{t: t, url: standby.URL("postgres")}).configure("sync_replication_slots", "on")
	f.readUntil("the standby has the slot", func() bool {
		f.source.Committed(f.position)
		f.exec("SELECT pg_log_standby_snapshot()")
		return len(Source.Check(t.Context(), f.env)) == 0
	})

	// The primary shuts down although the source is not being read, and has not confirmed these changes.
	stale.Promote(t)
	f.exec("INSERT INTO items VALUES (1)")
	f.expect(insertedItem(1))
	f.exec("INSERT INTO items VALUES (2)")
	primary.Shutdown(t)
	require.Contains(t, f.source.Progress().Waiting, "the connection to the server has ended")
	require.False(t, connector.IsPermanent(f.failure()))

	standby.Promote(t)
	_, err := f.source.(*source).db.query(t.Context(), "SELECT")
	require.ErrorIs(t, err, errOtherServer)
	before := f.position
	f.url = standby.URL("postgres")
	f.exec("INSERT INTO items VALUES (3)")
	f.open(before)
	f.expect(insertedItem(2), insertedItem(3))
	require.EqualValues(t, 2, decodePosition(t, f.position).Timeline)

	// The other standby lacks a change that was read, and has written past the position.
	f.close()
	f.url, *url = stale.URL("postgres"), stale.URL("postgres")
	f.exec("INSERT INTO items SELECT generate_series(10, 5000)")
	requireReset(t, f.tryOpen(before), "left timeline 1")
}
