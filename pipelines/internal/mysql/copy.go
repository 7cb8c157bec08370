package mysql

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// chunkRetry is how long a chunk waits for the server, and how long the log then has the source to itself.
var chunkRetry = time.Second

// copier is the state of the source's copy.
//
// A chunk is read once all changes that were returned before it are visible, so it never overwrites a newer
// change. It may be ahead of the log, whose whole rows then lead to the same state again.
type copier struct {
	cursor cursor
	// visible has the GTIDs of the last position whose transactions were found to be visible.
	visible string
	// nextChunk is when the log's turn ends. It is zero while the copy has the turn.
	nextChunk time.Time
}

// copyChunk reads the next chunk, or else notes what the copy waits for.
func (s *source) copyChunk(ctx context.Context) (records []connector.Record, read bool, err error) {
	name := s.tables[s.position.Plan.Current()].tableName
	var obstacle error
	err = s.session.do(ctx, func(c *conn) (err error) {
		if obstacle, err = s.beginChunk(ctx, c); err != nil {
			return err
		}
		if obstacle != nil {
			_, err = c.exec(ctx, "ROLLBACK")
		} else {
			records, err = s.readChunk(ctx, c)
		}
		return err
	})
	if err != nil {
		return nil, false, err
	}

	if obstacle == nil {
		s.nextChunk = time.Now()
		s.waiting.Store("")
		return records, true, nil
	}
	if isMissing(obstacle) && !s.selection.Names(name.setName()) {
		if err := s.review(ctx, nil); err != nil || s.unannounced {
			return nil, false, err
		}
	}
	if s.follower.Load() == nil && obstacle != errInvisible && errorCode(obstacle) != protocol.ER_LOCK_WAIT_TIMEOUT {
		return nil, false, obstacle // no changes are held up by a failure
	}
	s.nextChunk = time.Now().Add(chunkRetry)
	s.waiting.Store(fmt.Sprintf("waiting to copy %s: %v", name, obstacle))
	return nil, false, nil
}

var errInvisible = errors.New("transactions are logged but not committed yet, as when the server waits for a replica")

// beginChunk starts a transaction in which the current table keeps its definition.
func (s *source) beginChunk(ctx context.Context, c *conn) (obstacle, err error) {
	if visible, err := s.awaitVisible(ctx, c); !visible {
		return errInvisible, err
	}
	for _, sql := range []string{
		"SET lock_wait_timeout = 1", "SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "START TRANSACTION READ ONLY",
	} {
		if _, err := c.exec(ctx, sql); err != nil {
			return nil, err
		}
	}

	i := s.position.Plan.Current()
	t, err := describe(ctx, c, s.tables[i].tableName, s.tables[i])
	if c.broken {
		return nil, err
	} else if err != nil {
		return err, nil
	}
	if problem, found := s.selection.problem(t); found {
		return problemError(problem), nil
	}
	s.tables[i] = t
	return nil, nil
}

// awaitVisible waits a short time until queries see the transactions of the position.
func (s *source) awaitVisible(ctx context.Context, c *conn) (bool, error) {
	gtids := s.position.GTIDs + s.position.Open
	for deadline := time.Now().Add(chunkRetry); s.visible != gtids; {
		switch visible, err := s.position.isVisible(ctx, c); {
		case err != nil:
			return false, err
		case visible:
			s.visible = gtids
		case time.Now().After(deadline):
			return false, nil
		default:
			time.Sleep(10 * time.Millisecond)
		}
	}
	return true, nil
}

// readChunk moves the position only if it succeeds.
func (s *source) readChunk(ctx context.Context, c *conn) (records []connector.Record, err error) {
	plan, at := s.position.Plan, *s.position.Copy
	t := s.selection.project(s.tables[plan.Current()])
	if at.After != nil && (at.Key != t.keySignature() || len(at.After) != len(t.key)) {
		return nil, connector.Permanent(fmt.Errorf(
			"the primary key of table %s has changed during its copy; start it over with `nekoq pipeline recopy %s %[1]s`",
			t, s.env.Task.Pipeline))
	}

	s.cursor.table, s.cursor.after = t, at.After
	changes := change.NewTable(s.env.Task.Pipeline, t.schema, t.name, changeColumns(t.columns), t.key)
	s.cursor.limit = min(cmp.Or(s.cursor.limit, firstChunkRows), s.env.MaxRecords())
	done, err := s.cursor.next(ctx, c, &s.encoder, func(row *change.Row, bad error) int {
		digest := sha256.Sum256(fmt.Appendf(nil, "%x", s.cursor.after))
		record := changes.Record(change.Read, fmt.Sprintf("copy:%d:%d:%x", s.env.Task.Epoch, at.Table, digest[:16]), nil, row)
		records = append(records, checked(record, bad))
		return record.Size()
	})
	if err != nil {
		return nil, err
	}
	if _, err := c.exec(ctx, "COMMIT"); err != nil {
		return nil, err
	}

	// The rows may be newer than the position, so a restore of the server must not go back before them.
	if s.env.Task.Spec.Follows() {
		if err := s.position.Anchor.extend(ctx, s.session.server, c); err != nil {
			return nil, err
		}
		if f := s.follower.Load(); f != nil {
			f.buffer.extend(s.position.Anchor)
		}
	}

	s.position.Copy = &copyPosition{Table: at.Table, Key: t.keySignature(), After: s.cursor.after}
	if done {
		s.cursor = cursor{}
		s.position.setPlan(plan.Advance())
	}
	return records, nil
}

// keySignature describes what determines the order of the rows.
func (t *table) keySignature() string {
	var parts []string
	for i, index := range t.key {
		c := &t.columns[index]
		parts = append(parts, fmt.Sprintf("%s %s %s %t", c.name, c.dataType, c.collation, t.descending[i]))
	}
	return strings.Join(parts, ",")
}
