package mysql

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"nekoq/pipelines/internal/change"
)

// xaStep is the part of an XA transaction that a group of events has. The rows are logged with XA PREPARE,
// and the outcome follows under another GTID, at any later time.
type xaStep uint8

const (
	xaPrepare xaStep = iota + 1
	xaCommit
	xaRollback
)

// preparedSet has XA transactions that wait for their outcome. It is only a cache of the binary log, so
// positions do not include it.
type preparedSet struct {
	byXID     map[string]*transaction
	heldBytes int
}

// apply adds a prepared transaction, or removes and returns the one that tx decides.
func (s *preparedSet) apply(tx *transaction, relevant func(event) bool) (decided *transaction) {
	if decided = s.byXID[tx.xid]; decided != nil {
		delete(s.byXID, tx.xid)
		s.heldBytes -= decided.heldBytes
	}
	if tx.xa != xaPrepare {
		return decided
	}

	if s.heldBytes+tx.heldBytes > maxHeldBytes {
		tx.release(relevant)
	}
	if s.byXID == nil {
		s.byXID = map[string]*transaction{}
	}
	s.byXID[tx.xid], s.heldBytes = tx, s.heldBytes+tx.heldBytes
	return nil
}

// deliverXA delivers the rows of an XA transaction at its commit.
func (f *follower) deliverXA(ctx context.Context, tx *transaction) (err error) {
	prepared := f.prepared.apply(tx, f.isRelevant)
	if tx.xa != xaCommit {
		return nil
	}
	if prepared == nil {
		if prepared, err = f.findPrepared(ctx, tx); err != nil {
			return err
		}
	}

	if prepared != nil {
		if err := f.deliver(ctx, prepared); !isLogMissing(err) || f.out.records > 0 {
			return err
		}
	}
	if f.start.Open == tx.gtid {
		return fmt.Errorf("%w: the rest of the XA transaction %s was purged", errUnusableLog, tx.xid)
	}

	bad := fmt.Errorf("the changes of the XA transaction %s are unknown, because its XA PREPARE was purged%s", tx.xid, f.recopyAdvice())
	for _, name := range f.tablesIn(anyName) {
		if err := f.emitFor(ctx, name, change.Update, bad); err != nil {
			return err
		}
	}
	return nil
}

// findPrepared searches the files of the binary log backwards, for a transaction that was prepared before the
// dump began. It returns nil if the log no longer has it.
func (f *follower) findPrepared(ctx context.Context, commit *transaction) (*transaction, error) {
	f.waiting.Store("searching the binary log for the XA PREPARE of " + commit.xid)
	defer f.waiting.Store("")

	var files []logFile
	err := f.session.do(ctx, func(c *conn) (err error) {
		files, err = listLogFiles(ctx, c)
		return err
	})
	if err != nil {
		return nil, err
	}

	for _, file := range slices.Backward(files[:indexOfFile(files, commit.file)+1]) {
		undecided, mentioned, err := f.scanXA(ctx, file.name, commit)
		if err != nil {
			return nil, fmt.Errorf("search %s for the XA transaction %s: %w", file.name, commit.xid, err)
		}
		prepared := undecided.apply(commit, f.isRelevant)
		if file.name == commit.file { // saves a search for each of the others
			for _, other := range undecided.byXID {
				f.prepared.apply(other, f.isRelevant)
			}
		}
		if mentioned {
			return prepared, nil
		}
	}
	return nil, nil
}

// scanXA reads a file up to its end or a commit, and reports whether the commit's XID occurs there.
func (f *follower) scanXA(ctx context.Context, file string, commit *transaction) (undecided preparedSet, mentioned bool, err error) {
	r := logReader{searching: true, onEvent: f.hold, onEnd: func(tx *transaction) error {
		if tx.file != file || tx.gtid == commit.gtid {
			return io.EOF
		}
		if tx.xa != 0 {
			undecided.apply(tx, f.isRelevant)
			mentioned = mentioned || tx.xid == commit.xid
		}
		return nil
	}}
	err = r.readFrom(ctx, f.session.server, file, firstOffset)
	return undecided, mentioned, err
}

// maxCommittedXIDs is the number of XA commits whose completion a chunk waits for.
const maxCommittedXIDs = 64

// noteXA updates committedXIDs, which earlier positions share.
func (p *logPosition) noteXA(tx *transaction) {
	xids := slices.DeleteFunc(slices.Clone(p.committedXIDs), func(xid string) bool { return xid == tx.xid })
	if tx.xa == xaCommit {
		xids = append(xids, tx.xid)
	}
	p.committedXIDs = xids[max(0, len(xids)-maxCommittedXIDs):]
}

// anyPrepared reports whether the server still lists one of the XA transactions as prepared.
func anyPrepared(ctx context.Context, c *conn, xids []string) (bool, error) {
	if len(xids) == 0 {
		return false, nil
	}
	prepared, err := preparedXIDs(ctx, c)
	return slices.ContainsFunc(prepared, func(xid string) bool { return slices.Contains(xids, xid) }), err
}

// preparedXIDs lists the prepared XA transactions as the log spells them.
func preparedXIDs(ctx context.Context, c *conn) (xids []string, err error) {
	rows, err := c.query(ctx, "XA RECOVER")
	for _, row := range rows {
		if len(row) >= 4 {
			length, _ := strconv.ParseUint(row[1], 10, 8)
			data, split := row[3], min(int(length), len(row[3]))
			xids = append(xids, fmt.Sprintf("X'%x',X'%x',%s", data[:split], data[split:], row[0]))
		}
	}
	return xids, err
}
