package mysql

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

func (db *database) loggedGTIDs() string {
	return db.exec("SELECT @@global." + map[bool]string{false: "gtid_binlog_pos", true: "gtid_executed"}[db.server.MySQL])
}

func TestPositionsWithoutPlanResume(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u LIKE t; INSERT INTO t VALUES (1); INSERT INTO u VALUES (1), (2)")
	r := db.read("", "t", "u")
	start := fmt.Sprintf(`{"flavor":%q,"gtids":%q`, map[bool]string{false: "mariadb", true: "mysql"}[db.server.MySQL], db.loggedGTIDs())
	db.exec("INSERT INTO t VALUES (2), (3)")

	r.position = []byte(start + `,"copy":{"table":1,"key":"id int  false","after":["MQ=="]}}`)
	r.reopen()
	id := r.wantKeys("u.read:2 t.insert:2 t.insert:3")[2].Attribute("id")

	r.position = []byte(start + `,"open":"` + strings.TrimSuffix(id, ":2") + `","records":1}`)
	r.reopen()
	r.wantKeys("t.insert:3")
}

func TestRestoredServerThatReusesGTIDsNeedsReset(t *testing.T) {
	db := newDatabase(t)
	restore := func() {
		wait.For(t, "the log is reset", func() bool {
			db.kill("command LIKE 'Binlog Dump%'")
			_, err := pipelinestest.MariaDBQuery(db.url,
				map[bool]string{false: "RESET MASTER", true: "RESET BINARY LOGS AND GTIDS"}[db.server.MySQL])
			return err == nil
		})
	}
	db.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	restore()
	following := db.read(api.ModeFollow, "t")
	db.exec("INSERT INTO t VALUES (1)")
	following.wantKeys("t.insert:1")
	db.must(following.Close())
	db.exec("FLUSH BINARY LOGS")
	copying := db.read("", "t")

	restore()
	db.exec("INSERT INTO t VALUES (2); INSERT INTO t VALUES (3)")
	db.kill("db = DATABASE()")
	_, err := copying.next()
	wantReset(t, err, "as after a restore")
	_, err = Source.Open(db.ctx, following.env, following.position)
	wantReset(t, err, "as after a restore")
}

func TestBlockedSinkLetsGoOfAServerThatShutsDown(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	r := db.read(api.ModeFollow, "t")
	var refusing atomic.Bool
	dial := r.env.Dial
	r.env.BatchRecords, r.env.Dial = 1, func(ctx context.Context, network, address string) (net.Conn, error) {
		if refusing.Load() {
			return nil, errors.New("connection refused")
		}
		return dial(ctx, network, address)
	}
	r.reopen()
	db.exec("INSERT INTO t VALUES (1), (2), (3)")
	r.wantKeys("t.insert:1")

	refusing.Store(true)
	db.kill("db = DATABASE() AND command NOT LIKE 'Binlog Dump%'")
	wait.For(t, "the dump has ended", func() bool {
		db.exec("UPDATE t SET id = -id") // the server notices a closed connection when it writes
		return db.exec("SELECT id FROM information_schema.processlist WHERE db = DATABASE() AND command LIKE 'Binlog Dump%'") == ""
	})
}
