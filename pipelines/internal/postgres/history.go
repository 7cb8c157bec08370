package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"nekoq/pipelines/connector"
)

// logState identifies a server's write-ahead log.
type logState struct {
	System   string
	Timeline uint32
	End      lsn // of what is flushed
}

// The name of a log file begins with its timeline. The control file lags behind after a promotion.
const logStateSQL = `
SELECT json_build_object('System', system_identifier::text, 'End', pg_current_wal_flush_lsn() - '0/0',
	'Timeline', ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int8)
FROM pg_control_system()`

func (s *session) logState(ctx context.Context) (log logState, err error) {
	err = s.object(ctx, &log, logStateSQL)
	return log, err
}

// verifyHistory checks that the server's log contains all that was read up to a position, and returns its timeline.
func verifyHistory(ctx context.Context, db *session, at position) (timeline uint32, err error) {
	log, err := db.logState(ctx)
	if err != nil {
		return 0, err
	}
	if err := verifySystem(db, log.System, at); err != nil {
		return 0, err
	}

	read := max(at.LSN, at.Copied)
	if at.Timeline != 0 && at.Timeline != log.Timeline {
		left, err := switchPoint(ctx, db, at.Timeline, log.Timeline)
		switch {
		case err != nil:
			return 0, fmt.Errorf("read the history of timeline %d: %w", log.Timeline, err)
		case left == 0:
			return 0, db.env.NeedsReset("the server's timeline %d does not descend from timeline %d of the position, "+
				"as after a restore of the database", log.Timeline, at.Timeline)
		case left < read:
			return 0, db.env.NeedsReset("the server left timeline %d at %s, before the position %s, "+
				"so a failover or restore has lost a part of the log that was already read", at.Timeline, left, read)
		}
	}
	if log.End < read {
		return 0, db.env.NeedsReset("the server's log ends at %s, before the position %s, as after a restore of the database", log.End, read)
	}
	return log.Timeline, nil
}

func verifySystem(db *session, system string, at position) error {
	if at.System != "" && system != at.System {
		return cannotResume(db.env, "the server has the system identifier %s, but the position belongs to %s", system, at.System)
	}
	return nil
}

// cannotResume returns a permanent error whose check stays reliable, so a restart may end it once the URL is corrected.
func cannotResume(env connector.Env, format string, args ...any) error {
	return connector.Permanent(errors.New(env.NeedsReset(format, args...).Error()))
}

// switchPoint returns where the current timeline's history leaves an earlier timeline, or 0 if that is not an ancestor.
func switchPoint(ctx context.Context, db *session, earlier, current uint32) (lsn, error) {
	if current < earlier {
		return 0, nil
	}
	conn, err := db.connect(ctx, db.env, true)
	if err != nil {
		return 0, err
	}
	defer disconnect(conn)

	history, err := lastValue(ctx, conn, fmt.Sprintf("TIMELINE_HISTORY %d", current))
	for line := range strings.Lines(history) {
		var timeline, high, low uint32
		if n, _ := fmt.Sscanf(line, "%d %X/%X", &timeline, &high, &low); n == 3 && timeline == earlier {
			return lsn(high)<<32 | lsn(low), nil
		}
	}
	return 0, err
}

// replayCheck detects a server that was restored from a copy of its files, which keeps the timeline, and has since
// written past the position. The restore has also set the slot back. So a stream starts where the slot is, and what it
// repeats must end with the position's last transaction.
type replayCheck struct {
	last     commitID
	end      lsn
	expected bool // whether the stream has yet to repeat the last transaction

	// passed is set once the stream has reached the position. Confirming it earlier would discard the evidence.
	passed atomic.Bool
}

// transaction reports whether a transaction with changes fits the position.
func (c *replayCheck) transaction(commit commitID) bool {
	if commit == c.last {
		c.expected = false
	}
	unread := c.last.LSN < commit.LSN && commit.LSN < c.end
	return !unread && c.reach(commit.LSN+1)
}

// reach reports whether it fits the position that all transactions before an LSN have been sent.
func (c *replayCheck) reach(sent lsn) bool {
	if c.expected {
		return sent <= c.last.LSN
	}
	if sent >= c.end && !c.passed.Load() {
		c.passed.Store(true)
	}
	return true
}
