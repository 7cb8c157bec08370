package pipelinestest

import (
	"crypto/rand"
	"strings"
	"syscall"
	"testing"

	"nekoq/services/testkit/wait"
)

// Standby starts a hot standby from a base backup of p, with settings as in PostgresOptions. It streams through a
// physical slot and sends feedback, so it can synchronize failover slots. It stops when the test ends.
func (p *Postgres) Standby(t testing.TB, settings ...string) *Postgres {
	t.Helper()
	standby := &Postgres{Bin: p.Bin, Slot: "standby_" + strings.ToLower(rand.Text())}
	options := PostgresOptions{Settings: append([]string{"hot_standby_feedback=on"}, settings...)}
	err := standby.start(options, "pg_basebackup", "--dbname", p.URL("postgres"), "--checkpoint=fast", "--no-manifest",
		"--write-recovery-conf", "--create-slot", "--slot", standby.Slot)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(standby.Stop)
	return standby
}

// AwaitReplay waits until a standby has replayed all that its primary has flushed so far.
func (p *Postgres) AwaitReplay(t testing.TB, primary *Postgres) {
	t.Helper()
	lsn := PostgresExec(t, primary.URL("postgres"), "SELECT pg_current_wal_flush_lsn()")[0][0]
	wait.For(t, "the standby has replayed "+lsn, func() bool {
		return PostgresExec(t, p.URL("postgres"), "SELECT pg_last_wal_replay_lsn() >= '"+lsn+"'")[0][0] == "t"
	})
}

// Promote turns a standby into a primary on a new timeline, and waits until it accepts writes.
func (p *Postgres) Promote(t testing.TB) {
	t.Helper()
	if PostgresExec(t, p.URL("postgres"), "SELECT pg_promote()")[0][0] != "t" {
		t.Fatal("the standby was not promoted")
	}
}

// Shutdown ends the server as a switchover does: it waits until the clients of replication have confirmed the whole
// log. The files are removed, but the port stays reserved until Stop.
func (p *Postgres) Shutdown(t testing.TB) {
	t.Helper()
	if err := syscall.Kill(p.PID, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	select {
	case <-p.server.exited:
	case <-wait.Context(t).Done():
		t.Fatal("PostgreSQL did not shut down")
	}
}
