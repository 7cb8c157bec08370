package mysql

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/connector"
)

// position is stored as JSON.
type position struct {
	// Flavor is the format of the GTIDs. It is empty in mode copy, which has none.
	Flavor string `json:"flavor,omitempty"`
	// GTIDs are the transactions that were read completely, or that preceded the pipeline.
	GTIDs string `json:"gtids,omitempty"`
	// Open is the GTID of a transaction whose first Records records were read.
	Open    string `json:"open,omitempty"`
	Records uint64 `json:"records,omitempty"`
	// Copy is set until the copy is complete.
	Copy *copyPosition `json:"copy,omitempty"`
}

type copyPosition struct {
	Table int      `json:"table"`           // index in the definition
	Key   string   `json:"key,omitempty"`   // the primary key's columns with their types
	After [][]byte `json:"after,omitempty"` // see cursor
}

func (p position) encode() []byte {
	b, _ := json.Marshal(p) // cannot fail for these types
	return b
}

// needsReset returns the error for a position from which the source cannot continue.
func needsReset(env connector.Env, format string, args ...any) error {
	return connector.Permanent(fmt.Errorf("%w; start over with `nekoq pipeline reset %s`", fmt.Errorf(format, args...), env.Task.Pipeline))
}

func (c *conn) flavor() string {
	if c.mariaDB {
		return protocol.MariaDBFlavor
	}
	return protocol.MySQLFlavor
}

// loggedGTIDs returns the transactions that the server has written to its binary log.
func loggedGTIDs(ctx context.Context, c *conn) (string, error) {
	sql := "SELECT @@global.gtid_executed"
	if c.mariaDB {
		sql = "SELECT @@global.gtid_binlog_pos"
	}
	row, err := c.queryRow(ctx, 1, sql)
	if err != nil {
		return "", err
	}
	return row[0], nil
}

// visibleGTIDs returns transactions whose changes every later query sees. MariaDB advances
// gtid_binlog_pos before a commit is visible, so there it waits until a snapshot has reached the end of the
// log. BINLOG_GTID_POS would read a whole file, and fails on an event above max_allowed_packet.
func visibleGTIDs(ctx context.Context, c *conn) (string, error) {
	gtids, err := loggedGTIDs(ctx, c)
	if err != nil || !c.mariaDB {
		return gtids, err
	}
	end, err := c.queryRow(ctx, 2, "SHOW MASTER STATUS")
	if err != nil {
		return "", err
	}

	for range 1000 {
		snapshot, err := snapshotStatus(ctx, c)
		if err != nil {
			return "", err
		}
		file, offset := snapshot["binlog_snapshot_file"], snapshot["binlog_snapshot_position"]
		if cmp.Or(compareNumbered(file, end[0]), compareNumbered(offset, end[1])) >= 0 {
			return gtids, nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return "", fmt.Errorf("the transactions up to %s are logged but not committed yet, as when the server waits for a replica", gtids)
}

func snapshotStatus(ctx context.Context, c *conn) (map[string]string, error) {
	for _, sql := range []string{"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION WITH CONSISTENT SNAPSHOT"} {
		if _, err := c.exec(ctx, sql); err != nil {
			return nil, err
		}
	}
	status, err := showMap(ctx, c, "SHOW STATUS LIKE 'binlog_snapshot_%'")
	if err == nil {
		_, err = c.exec(ctx, "COMMIT")
	}
	return status, err
}

// compareNumbered compares strings that differ only in a trailing number.
func compareNumbered(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

// checkPosition returns the position's GTIDs if the server has all of its transactions.
func checkPosition(ctx context.Context, env connector.Env, c *conn, p position) (protocol.GTIDSet, error) {
	if p.Flavor != c.flavor() {
		return nil, needsReset(env, "the position is not one in the binary log of a %s server", c.flavor())
	}
	done, err := protocol.ParseGTIDSet(p.Flavor, p.GTIDs)
	if err != nil {
		return nil, needsReset(env, "the position is invalid: %w", err)
	}
	seen := done.Clone()
	if p.Open != "" {
		if err := seen.Update(p.Open); err != nil {
			return nil, needsReset(env, "the position is invalid: %w", err)
		}
	}

	text, err := loggedGTIDs(ctx, c)
	if err != nil {
		return nil, err
	}
	logged, err := protocol.ParseGTIDSet(p.Flavor, text)
	if err != nil {
		return nil, err
	}
	if !logged.Contain(seen) {
		return nil, needsReset(env,
			"the server is at %.200q, behind the pipeline's position %.200q, as after a restore or a failover", logged, seen)
	}
	return done, nil
}
