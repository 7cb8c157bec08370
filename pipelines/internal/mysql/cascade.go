package mysql

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// cascadingParents returns the tables of the pipeline whose changes set off actions of foreign keys in a table.
func (s *source) cascadingParents(t *table) (parents []tableName) {
	if !s.env.Task.Spec.Follows() {
		return nil
	}
	for _, r := range t.foreignKeys {
		if (r.onDelete != "" || r.onUpdate != "") && s.selection.reads(r.parent) {
			parents = append(parents, s.selection.fold(r.parent))
		}
	}
	return parents
}

// parentsFirst orders tables for their copy, since a cascade in the target passes only through rows that are there.
func (s *source) parentsFirst(tables []*table) (ordered []*table) {
	unvisited := map[tableName]*table{}
	for _, t := range tables {
		unvisited[s.selection.fold(t.tableName)] = t
	}

	var visit func(tableName)
	visit = func(name tableName) {
		if t := unvisited[name]; t != nil {
			delete(unvisited, name)
			for _, parent := range s.cascadingParents(t) {
				visit(parent)
			}
			ordered = append(ordered, t)
		}
	}
	for _, t := range tables {
		visit(s.selection.fold(t.tableName))
	}
	return ordered
}

// keyOrigins returns the tables whose changes of keys can cascade into a table's primary key.
func (s *source) keyOrigins(t *table, found []tableName) []tableName {
	inKey := func(name string) bool { return slices.Contains(t.key, t.find(unquote(name))) }
	for _, r := range t.foreignKeys {
		parent := s.selection.fold(r.parent)
		if r.onUpdate == "" || slices.Contains(found, parent) || !slices.ContainsFunc(quotedName.FindAllString(r.columns, -1), inKey) {
			continue
		}
		if i := slices.IndexFunc(s.tables, func(t *table) bool { return s.selection.fold(t.tableName) == parent }); i >= 0 {
			found = s.keyOrigins(s.tables[i], append(found, parent))
		}
	}
	return found
}

// warnOfMovedRows looks for a change whose cascade can move rows behind the cursor of the copy. Starting that over
// would never end under constant writes.
func (s *source) warnOfMovedRows(changes []connector.Record) {
	if s.position.Copy == nil || s.position.Copy.After == nil {
		return
	}
	t := s.tables[s.position.Plan.Current()]
	origins := s.keyOrigins(t, nil)

	var parser change.Parser
	for i := 0; i < len(changes) && len(origins) > 0; i++ {
		if !change.IsKeyChange(&changes[i]) {
			continue
		}
		if c, err := parser.Parse(&changes[i]); err == nil && slices.Contains(origins, s.selection.fold(tableName{c.Schema, c.Table})) {
			s.env.Warn(fmt.Errorf("the copy of table %s may lack rows, because a changed key of %s has cascaded into its primary key: "+
				"run `nekoq pipeline recopy %s %[1]s`", t, c.Table, s.env.Task.Pipeline))
			return
		}
	}
}

// barrier stops the changes at the snapshot of a chunk. The log may lack the effects of cascades, so the target runs them
// itself. They must meet the chunk's rows if they came after the snapshot, and must not if they came before it.
//
// The zero barrier stops all transactions, while the snapshot is being taken.
type barrier struct {
	// logged has the transactions to wait for. In MariaDB, some of them may come after the snapshot.
	logged protocol.GTIDSet
	// snapshot is the exact place in the log, which only MariaDB tells.
	snapshot anchor
	// That place does not wait for XA COMMIT. One is certain to be visible only if it was logged before settled,
	// and its transaction was no longer among prepared.
	settled  anchor
	prepared []string

	hit   bool // whether a transaction waits at the barrier
	stale bool // whether a transaction has passed that the snapshot may lack
}

// admit reports whether a transaction comes before the snapshot.
func (b *barrier) admit(tx *transaction) bool {
	switch {
	case b.logged == nil:
		return false
	case b.snapshot.File == "":
		gtid, err := protocol.ParseMysqlGTIDSet(tx.gtid)
		b.hit = err != nil || !b.logged.Contain(gtid)
	case b.snapshot.reachedBy(tx.file, uint64(tx.offset)):
		b.hit = true
	case tx.xa == xaCommit && (b.settled.reachedBy(tx.file, uint64(tx.offset)) || slices.Contains(b.prepared, tx.xid)):
		b.stale = true
	}
	return !b.hit
}

// beginAtBarrier starts a transaction, and returns the place of its snapshot. In MySQL, the snapshot may also have
// what was committed in the moment between the two statements.
func beginAtBarrier(ctx context.Context, c *conn) (b *barrier, err error) {
	b = &barrier{}
	if !c.mariaDB {
		if b.logged, err = loggedGTIDs(ctx, c); err != nil {
			return nil, err
		}
		return b, beginSnapshot(ctx, c)
	}

	if b.settled, err = snapshotPlace(ctx, c); err != nil {
		return nil, err
	}
	if b.prepared, err = preparedXIDs(ctx, c); err != nil {
		return nil, err
	}
	if err := beginSnapshot(ctx, c); err != nil {
		return nil, err
	}
	if b.snapshot, err = snapshotPlace(ctx, c); err != nil {
		return nil, err
	}
	b.logged, err = loggedGTIDs(ctx, c)
	return b, err
}

func beginSnapshot(ctx context.Context, c *conn) error {
	return begin(ctx, c, "REPEATABLE READ", "READ ONLY, WITH CONSISTENT SNAPSHOT")
}

func begin(ctx context.Context, c *conn, isolation, options string) error {
	_, err := c.exec(ctx, "SET TRANSACTION ISOLATION LEVEL "+isolation)
	if err == nil {
		_, err = c.exec(ctx, "START TRANSACTION "+options)
	}
	return err
}

// snapshotPlace returns where MariaDB's log ended at the transaction's snapshot or, without one, at the last commit.
func snapshotPlace(ctx context.Context, c *conn) (anchor, error) {
	status, err := showMap(ctx, c, "SHOW STATUS LIKE 'binlog_snapshot_%'")
	if err != nil {
		return anchor{}, err
	}
	end, err := strconv.ParseUint(status["binlog_snapshot_position"], 10, 64)
	if err != nil {
		return anchor{}, fmt.Errorf("read binlog_snapshot_position: %w", err)
	}
	return anchor{File: status["binlog_snapshot_file"], End: end}, nil
}
