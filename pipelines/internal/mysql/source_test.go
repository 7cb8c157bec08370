package mysql

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// numbers is a table with the column n from 1 to count, which is at most 10,000.
func numbers(count int) string {
	const digit = "(SELECT 0 d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 UNION SELECT 6 UNION SELECT 7 UNION SELECT 8 UNION SELECT 9)"
	return fmt.Sprintf("(SELECT n FROM (SELECT 1 + a.d + 10*b.d + 100*c.d + 1000*e.d AS n FROM %s a, %[1]s b, %[1]s c, %[1]s e) x WHERE n <= %d) numbers", digit, count)
}

func TestCopyThenFollow(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v TEXT); CREATE TABLE `o.d``d` LIKE t; CREATE TABLE other LIKE t; INSERT INTO t VALUES (1, 'a')")
	r := db.read("", "t", db.name+".`o.d``d`")
	if !r.Progress().Copying {
		t.Error("the copy is not reported")
	}
	r.want(`t.read {"key":{"id":1},"before":null,"after":{"id":1,"v":"a"}}`)

	db.exec(`UPDATE t SET v = 'b'; INSERT INTO other VALUES (1, ''); UPDATE t, other SET t.id = 2, other.v = 'x'; DELETE FROM t;
		BEGIN; INSERT INTO t VALUES (9, ''); ROLLBACK;
		TRUNCATE other; /* t */ truncate ` + db.name + " . t; TRUNCATE TABLE `o.d``d`")
	r.want(
		`t.update {"key":{"id":1},"before":{"id":1,"v":"a"},"after":{"id":1,"v":"b"}}`,
		`t.delete {"key":{"id":1},"before":{"id":1,"v":"b"},"after":null}`,
		`t.insert {"key":{"id":2},"before":null,"after":{"id":2,"v":"b"}}`,
		`t.delete {"key":{"id":2},"before":{"id":2,"v":"b"},"after":null}`,
		`t.truncate {"key":null,"before":null,"after":null}`,
		"o%2Ed`d.truncate "+`{"key":null,"before":null,"after":null}`,
	)

	if p := r.Progress(); p.Copying || p.Lag <= 0 {
		t.Errorf("before the commit, the progress is %+v", p)
	}
	r.Committed(r.position)
	if p := r.Progress(); p.Lag != 0 {
		t.Errorf("after the commit, the lag is %v", p.Lag)
	}
}

func TestCopyResumesAtEveryKindOfKey(t *testing.T) {
	for _, c := range []struct{ columns, key, values string }{
		{"a BIGINT UNSIGNED", "a", "18446744073709551615 - n"},
		{"a DECIMAL(30,2)", "a", "1000000000000000000000000 + n / 100"},
		{"a FLOAT", "a", "n / 7"},
		{"a BINARY(2)", "a", "CHAR(200 + n)"},
		{"a BIT(9)", "a", "n * 9"},
		{"a TIMESTAMP(6)", "a", "TIMESTAMP'2024-01-01 00:00:00' + INTERVAL n MICROSECOND"},
		{"a TIME(1)", "a", "SEC_TO_TIME(n / 2 - 15)"},
		{"a VARCHAR(9) CHARSET latin1, b INT", "a, b", "ELT(1 + n % 4, 'a', 'B', 'É', 'z'), n"},
		{"a ENUM('z', 'a', 'm'), b INT", "a, b DESC", "1 + n % 3, n"},
	} {
		t.Run(c.columns, func(t *testing.T) {
			db := newDatabase(t)
			db.exec("CREATE TABLE t (" + c.columns + ", PRIMARY KEY (" + c.key + ")); INSERT INTO t SELECT " + c.values + " FROM " + numbers(40))
			records := db.read(api.ModeCopy, "t").copyAll()
			subjects, ids := map[string]bool{}, map[string]bool{}
			for _, record := range records {
				subjects[record.Attribute("subject")], ids[record.Attribute("id")] = true, true
			}
			if len(records) != 40 || len(subjects) != 40 || len(ids) != 40 {
				t.Fatalf("got %d records with %d keys and %d IDs, want 40", len(records), len(subjects), len(ids))
			}
		})
	}
}

func TestBatchesAreLimitedInBytes(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v MEDIUMTEXT)")
	log := db.read(api.ModeFollow, "t")
	db.exec("INSERT INTO t SELECT n, REPEAT('x', 1 << 20) FROM " + numbers(7) + " ORDER BY n")
	wantSequence(t, log.take(7))
	wantSequence(t, db.read(api.ModeCopy, "t").take(7))
}

func wantSequence(t *testing.T, records []connector.Record) {
	t.Helper()
	for i, record := range records {
		if got := record.Attribute("subject"); got != strconv.Itoa(i+1) || record.Err != nil {
			t.Fatalf("record %d has the key %s and the error %v", i+1, got, record.Err)
		}
	}
}

func TestResumeInsideTransaction(t *testing.T) {
	for _, compressed := range []bool{false, true} {
		t.Run(fmt.Sprint("compressed=", compressed), func(t *testing.T) {
			db := newDatabase(t)
			db.exec("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
			r := db.read(api.ModeFollow, "t")
			settings := ""
			if compressed && db.server.MySQL {
				settings = "SET binlog_transaction_compression = ON; "
			} else if compressed {
				db.setGlobal("log_bin_compress", "ON", "OFF")
			}
			db.exec(settings + "INSERT INTO t SELECT n, REPEAT('x', 300) FROM " + numbers(2500) + " ORDER BY n; INSERT INTO t VALUES (2501, '')")

			// The server keeps a closed replica's connection until a heartbeat fails. With the small
			// batches of a slow machine, a resume after each would use up its connections.
			const maxResumes = 20
			var records []connector.Record
			for resumes := 0; len(records) < 2501 && resumes < maxResumes; resumes++ {
				// The second read is lost, as it is in a crash before the commit.
				records = append(records, r.batch()...)
				committed := r.position
				if len(records) < 2501 {
					r.batch()
				}
				r.position = committed
				r.reopen()
			}
			records = append(records, r.take(2501-len(records))...)
			wantSequence(t, records)
			if _, err := time.Parse(time.RFC3339, records[0].Attribute("time")); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestBlockedReaderHoldsOneBatchAndSurvivesDisconnect(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	r := db.read(api.ModeFollow, "t")
	db.exec("INSERT INTO t SELECT n FROM " + numbers(5000) + " ORDER BY n")
	records := r.batch()

	b := r.Source.(*source).follower.Load().buffer
	wait.For(t, "the buffer is full", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.records) == api.MaxBatchRecords
	})
	db.kill("db = DATABASE()")
	db.exec("INSERT INTO t VALUES (5001)")
	wantSequence(t, append(records, r.take(5001-len(records))...))
}

// kill ends the other connections that match a condition.
func (db *database) kill(condition string) {
	for id := range strings.SplitSeq(db.exec("SELECT id FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND "+condition), ";") {
		_, _ = pipelinestest.MariaDBQuery(db.url, "KILL "+id) // it may have ended already
	}
}

func TestPositionAdvancesWithOtherTables(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE other (id INT)")
	r := db.read(api.ModeFollow, "t")
	db.exec("INSERT INTO other VALUES (1); CREATE TABLE more (id INT)")
	for want := db.loggedGTIDs(); !strings.Contains(string(r.position), `"`+want+`"`); {
		if records := r.batch(); len(records) > 0 {
			t.Fatalf("got the record %s", records[0].Data)
		}
	}

	db.must(r.Close())
	db.purgeLogs()
	db.exec("INSERT INTO t VALUES (1)")
	r.reopen()
	wantSequence(t, r.take(1))
}

func (db *database) purgeLogs() {
	db.exec("FLUSH BINARY LOGS")
	wait.For(db, "the old logs are purged", func() bool {
		db.kill("command LIKE 'Binlog Dump%'")
		logs := strings.Split(db.exec("SHOW BINARY LOGS"), ";")
		last, _, _ := strings.Cut(logs[len(logs)-1], ",")
		db.exec("PURGE BINARY LOGS TO '" + last + "'")
		return len(logs) == 1
	})
}

func TestColumnNamesComeFromTheLog(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT)")
	r := db.read(api.ModeFollow, "t")
	db.exec(`INSERT INTO t VALUES (1, 10, 20); ALTER TABLE t MODIFY b INT FIRST; INSERT INTO t (id, a, b) VALUES (2, 10, 20);
		ALTER TABLE t DROP a, ADD c TEXT; INSERT INTO t (id, b, c) VALUES (3, 20, 'c')`)
	r.reopen()
	r.want(
		`t.insert {"key":{"id":1},"before":null,"after":{"id":1,"a":10,"b":20}}`,
		`t.insert {"key":{"id":2},"before":null,"after":{"b":20,"id":2,"a":10}}`,
		`t.insert {"key":{"id":3},"before":null,"after":{"b":20,"id":3,"c":"c"}}`,
	)
}

func TestLostPositionNeedsReset(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	r := db.read(api.ModeFollow, "t")

	var ahead position
	db.must(json.Unmarshal(r.position, &ahead))
	ahead.Anchor.Server = "another"
	ahead.GTIDs += "000" // multiplies the last sequence number
	_, err := Source.Open(db.ctx, r.env, ahead.encode())
	wantReset(t, err, "behind the pipeline's position")

	db.exec("INSERT INTO t VALUES (1)")
	db.purgeLogs()
	r.wantReset("purged")
}

func TestLogWithoutColumnNamesNeedsReset(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	r := db.read(api.ModeFollow, "t")
	db.setGlobal("binlog_row_metadata", "MINIMAL", "FULL")
	db.exec("INSERT INTO t VALUES (1)")
	_, err := r.next()
	wantError(t, err, `binlog_row_metadata is "MINIMAL"`)

	db.exec("SET GLOBAL binlog_row_metadata = FULL")
	r.reopen()
	r.wantReset("binlog_row_metadata=FULL")
}

func TestIncompleteChangesAreBadRecords(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, v INT, j JSON) PARTITION BY HASH (id) PARTITIONS 2; CREATE TABLE other (id INT PRIMARY KEY)")
	r := db.read(api.ModeFollow, "t")

	db.exec(`INSERT INTO t VALUES (1, 1, JSON_OBJECT('a', 1, 'b', REPEAT('x', 100)))`)
	wantSequence(t, r.take(1))

	db.exec("SET binlog_row_image = MINIMAL; UPDATE t SET v = 2")
	minimal := r.take(1)[0]
	wantError(t, minimal.Err, "binlog_row_image=FULL")
	if subject := minimal.Attribute("subject"); subject != "1" {
		t.Errorf("the subject is %q, want the row's key", subject)
	}
	db.exec("SET binlog_format = STATEMENT; UPDATE other SET id = 2; UPDATE t SET v = 3")
	r.wantBad("binlog_format=ROW")
	file := filepath.Join(t.TempDir(), "rows.tsv")
	db.must(os.WriteFile(file, []byte("2\n"), 0o600))
	if !db.server.MySQL { // MySQL loads no files by default
		db.exec("SET binlog_format = STATEMENT; LOAD DATA INFILE '" + file + "' INTO TABLE t (id)")
		r.wantBad("binlog_format=ROW")
	} else {
		db.exec("SET binlog_row_value_options = PARTIAL_JSON; UPDATE t SET j = JSON_SET(j, '$.a', 2)")
		r.wantBad("binlog_row_value_options")
	}
	db.exec("ALTER TABLE t TRUNCATE PARTITION p1")
	r.wantBad("without logging them")
	db.exec("DROP TABLE other, t")
	r.wantBad("without logging them")
}

func TestTransactionsOfOtherOrigins(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY)")
	r := db.read(api.ModeFollow, "t")
	origin := "SET gtid_domain_id = 7; "
	if strings.HasPrefix(db.server.Version, "8.0") {
		t.Skip("GTIDs have no tags")
	} else if db.server.MySQL {
		origin = "SET gtid_next = 'AUTOMATIC:tag'; "
	}

	var records []connector.Record
	for i, settings := range []string{origin, "", origin, ""} {
		db.exec(fmt.Sprint(settings, "INSERT INTO t VALUES (", i+1, ")"))
		records = append(records, r.take(1)...)
		r.reopen()
	}
	wantSequence(t, records)
}

func TestCheckSource(t *testing.T) {
	db := newDatabase(t)
	db.exec(`CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE keyless (id INT); CREATE VIEW v AS SELECT 1;
		CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE)`)
	wantProblems(t, Source.Check(db.ctx, db.sourceEnv("", "t", "keyless", "v", "t; DROP TABLE t", db.name+".t", "child")),
		"ADD PRIMARY KEY", "only base tables", "create the table", "tables[5]: table "+db.name+".child has a cascading")
	wantProblems(t, Source.Check(db.ctx, db.sourceEnv("", "a.b.c")), "not a table name")

	if !db.server.MySQL {
		db.exec("CREATE TABLE packed (id INT PRIMARY KEY, v TEXT COMPRESSED); CREATE TABLE versioned (id INT PRIMARY KEY) WITH SYSTEM VERSIONING")
		wantProblems(t, Source.Check(db.ctx, db.sourceEnv("", "packed", "versioned")), "storage format", "only base tables")
	}

	_, url := db.user()
	env := db.sourceEnv("", db.name+".t")
	env.Task.Spec.Source.MySQL.URL.Value = url
	db.setGlobal("binlog_row_metadata", "MINIMAL", "FULL")
	db.setGlobal("binlog_row_image", "MINIMAL", "FULL")
	db.setGlobal("binlog_format", "MIXED", "'ROW'")
	problems := Source.Check(db.ctx, env)
	wantProblems(t, problems, "GRANT SELECT", "binlog_format", "binlog_row_image", "binlog_row_metadata", "REPLICATION CLIENT", "REPLICATION SLAVE")
	_, err := Source.Open(db.ctx, env, nil)
	wantError(t, err, "GRANT SELECT")

	// The fixes are all that the source needs.
	for _, p := range problems {
		sql, _, _ := strings.Cut(p.Fix, ", and")
		db.exec(sql)
	}
	wantProblems(t, Source.Check(db.ctx, env))
	r := &reader{db: db, env: env}
	r.reopen()
	defer r.Close()
	db.exec("INSERT INTO t VALUES (1)")
	wantSequence(t, r.take(1))
	wantSequence(t, r.take(1))
}

func TestSourceWarnsOfCascades(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE)")
	for mode, want := range map[string]int{api.ModeFollow: 1, api.ModeCopy: 0} {
		var log strings.Builder
		r := &reader{db: db, env: db.sourceEnv(mode, "t", "child")}
		r.env.OnWarning = func(err error) { log.WriteString(err.Error()) }
		r.reopen()
		db.must(r.Close())
		if strings.Count(log.String(), "has a cascading foreign key") != want {
			t.Errorf("mode %s: got the log %q, want %d warnings", mode, log.String(), want)
		}
	}
}
