package sqlsink_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/connector"
	"nekoq/services/testkit/wait"
)

const oneTable = "CREATE TABLE t (id int PRIMARY KEY)"

func TestOldRuntimesAreFenced(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		require.Empty(db, db.restart())
		db.write(db.change("t.insert", 1))
		old := db.sink
		require.Equal(db, "1", db.restart())

		_, err := old.Write(db.ctx, db.batch(db.change("t.insert", 2)))
		require.ErrorIs(db, err, connector.ErrFenced)
		_, err = old.Resume(db.ctx)
		require.ErrorIs(db, err, connector.ErrFenced)
		db.write(db.change("t.insert", 3))
		db.has("t", "1 3")

		db.env.Task.Epoch++
		require.Empty(db, db.restart(), "a reset voids the position")
		require.Empty(db, db.restart())
	})
}

func TestRowOfTheReleaseIsResumed(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		db.sql(choose(db,
			`CREATE TABLE nekoq_positions (pipeline_id text, task integer, name text NOT NULL, epoch bigint NOT NULL,
				token numeric(20) NOT NULL, position bytea, PRIMARY KEY (pipeline_id, task));
			INSERT INTO nekoq_positions VALUES ('0123456789ab', 0, 'p', 1, 1, '\x0700ff')`,
			`CREATE TABLE nekoq_positions (pipeline_id VARCHAR(32), task INT, name VARCHAR(63) NOT NULL, epoch BIGINT UNSIGNED NOT NULL,
				token BIGINT UNSIGNED NOT NULL, position MEDIUMBLOB NOT NULL, PRIMARY KEY (pipeline_id, task));
			INSERT INTO nekoq_positions VALUES ('0123456789ab', 0, 'p', 1, 1, x'0700ff')`))
		require.Equal(db, "\x07\x00\xff", db.restart())
		db.has("nekoq_positions", "0123456789ab,0,p,1,2,"+choose(db, `\x0700ff`, "\x07\x00\xff"))
	})
}

func TestRestoredTargetTakesNoBatch(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		for _, restore := range []string{
			"UPDATE nekoq_positions SET position = 'older'", "UPDATE nekoq_positions SET epoch = 0, token = 0",
			"DELETE FROM nekoq_positions", "DROP TABLE nekoq_positions",
		} {
			db.restart()
			last := db.batch()
			_, err := db.sink.Write(db.ctx, last)
			require.NoError(db, err)

			db.sql(restore)
			require.Error(db, db.try(db.change("t.insert", 1)), restore)
			require.ErrorIs(db, db.try(db.change("t.insert", 1)), connector.ErrRestored, restore)
			_, err = db.sink.Write(db.ctx, last)
			require.ErrorIs(db, err, connector.ErrRestored, "the check of an idle task after %s", restore)
		}
		db.has("t", "")

		// A standby that lacks only the last token has lost nothing.
		db.restart()
		db.sql("UPDATE nekoq_positions SET token = 1")
		db.write(db.change("t.insert", 1))
	})
}

// commitHook sends a COMMIT through a function, once.
type commitHook struct {
	net.Conn
	hook *atomic.Pointer[func(net.Conn, []byte) error]
}

func (c commitHook) Write(b []byte) (int, error) {
	if bytes.HasSuffix(b, []byte("COMMIT")) || bytes.Contains(b, []byte("COMMIT\x00")) {
		if hook := c.hook.Swap(nil); hook != nil {
			return len(b), (*hook)(c.Conn, b)
		}
	}
	return c.Conn.Write(b)
}

// interceptCommit restarts the sink, whose next commit goes to a function.
func (db *target) interceptCommit(hook func(net.Conn, []byte) error) {
	var armed atomic.Pointer[func(net.Conn, []byte) error]
	db.env.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		return commitHook{c, &armed}, err
	}
	db.restart()
	armed.Store(&hook)
}

// freezeCommit writes a record in the background, and keeps its transaction open until thaw is called.
func (db *target) freezeCommit(r connector.Record) (thaw func() error) {
	frozen, thawed, result := make(chan struct{}), make(chan struct{}), make(chan error)
	db.interceptCommit(func(c net.Conn, packet []byte) error {
		close(frozen)
		<-thawed
		_, err := c.Write(packet)
		return err
	})
	sink, b := db.sink, db.batch(r)
	go func() {
		_, err := sink.Write(db.ctx, b)
		result <- err
	}()

	thaw = sync.OnceValue(func() error {
		close(thawed)
		return <-result
	})
	db.Cleanup(func() { _ = thaw() })
	wait.Receive(db, "the commit", frozen)
	return thaw
}

func TestLostCommitResponseWritesOnce(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		db.interceptCommit(func(c net.Conn, packet []byte) error {
			_, _ = c.Write(packet)
			wait.For(db, "the commit", func() bool { return db.sql("SELECT id FROM t") == "1" })
			db.sql("UPDATE t SET id = 2") // a repetition would insert the row again
			_ = c.Close()
			return net.ErrClosed
		})
		db.write(db.change("t.insert", 1))
		db.write(db.change("t.insert", 3))
		db.has("t", "2 3")
	})
}

func TestFrozenRuntimeDoesNotBlockItsSuccessor(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		if db.mysql { // the server ends the session, which takes a whole lease unless this trigger shortens it
			db.sql(`CREATE TRIGGER hurry BEFORE INSERT ON t FOR EACH ROW
				SET @@wait_timeout = IF(NEW.id = 1, @@wait_timeout DIV 7, @@wait_timeout)`)
		}
		thaw := db.freezeCommit(db.change("t.insert", 1))
		require.Empty(db, db.restart())
		db.write(db.change("t.insert", 2))
		require.ErrorIs(db, thaw(), connector.ErrFenced)
		db.has("t", "2")
	})
}

func TestWaitForALockIsReported(t *testing.T) {
	onEachEngine(t, oneTable, func(db *target) {
		db.env.Task.ID = "ba9876543210"
		db.restart()
		blocked, b := db.sink, db.batch(db.change("t.update", 1))
		db.env.Task.ID = "0123456789ab"
		db.env.OnWaiting = nil
		thaw := db.freezeCommit(db.change("t.insert", 1))

		result := make(chan error, 1)
		go func() {
			_, err := blocked.Write(db.ctx, b)
			result <- err
		}()
		want := choose(db, `"nekoq sink 0123456789ab/0/3") holds`, "a lock")
		wait.For(db, "the reason", func() bool { return strings.Contains(fmt.Sprint(db.waiting.Load()), want) })

		require.NoError(db, thaw())
		require.NoError(db, wait.Receive(db, "the blocked batch", result))
		require.Empty(db, db.waiting.Load())
	})
}
