package mysql

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"time"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// maxHeldBytes limits the events that wait in memory for the outcome of their transaction. The same limit
// applies to all prepared XA transactions together.
var maxHeldBytes = 4 << 20

// maxSavepoints is the number of a transaction's latest savepoints that are known at least.
const maxSavepoints = 50_000

// transaction is a group of events with one GTID. The server also logs rows that were rolled back, if the
// transaction has touched a temporary or non-transactional table, so nothing is delivered before its end.
type transaction struct {
	gtid      string
	committed time.Time
	format    *logFormat
	file      string
	offset    uint32
	// explicit is set if an event ends the transaction. Otherwise it consists of one statement.
	explicit bool
	xa       xaStep
	xid      string

	length     int // counts table maps, row events and statements
	savepoints []savepoint
	undone     []span // ascending

	held      []event
	heldBytes int
	// released is set if the events are not held, and relevant if any of them then concerns the pipeline.
	released, relevant bool
}

type savepoint struct {
	name   string
	length int
}

// span is a half-open range of a transaction's events.
type span struct{ from, to int }

// control applies a statement that controls the transaction. The server spells these itself.
func (tx *transaction) control(sql string) (handled bool, err error) {
	var argument string
	is := func(prefix string) (found bool) {
		argument, found = strings.CutPrefix(sql, prefix)
		return found
	}

	switch {
	case sql == "BEGIN", is("XA START "):
		tx.explicit = true
	case sql == "COMMIT":
		tx.explicit = false
	case sql == "ROLLBACK":
		tx.explicit = false
		tx.undo(0)
	case is("SAVEPOINT "):
		if len(tx.savepoints) == 2*maxSavepoints { // the log does not show their release
			tx.savepoints = slices.Delete(tx.savepoints, 0, maxSavepoints)
		}
		tx.savepoints = append(tx.savepoints, savepoint{savepointName(argument), tx.length})
	case is("ROLLBACK TO "):
		return true, tx.rollbackTo(savepointName(argument))
	case is("XA END "):
		tx.xid = argument
	case is("XA COMMIT "):
		tx.xid, tx.xa, tx.explicit = argument, xaCommit, false
	case is("XA ROLLBACK "):
		tx.xid, tx.xa, tx.explicit = argument, xaRollback, false
	default:
		return false, nil
	}
	return true, nil
}

// savepointName removes what the server ignores when it compares names: case and accents.
func savepointName(quoted string) string {
	return strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Mn, r) {
			return -1
		}
		return unicode.ToUpper(r)
	}, norm.NFD.String(unquote(quoted)))
}

func (tx *transaction) rollbackTo(name string) error {
	for i, s := range slices.Backward(tx.savepoints) {
		if s.name == name {
			tx.savepoints = tx.savepoints[:i+1]
			tx.undo(s.length)
			return nil
		}
	}
	return fmt.Errorf("%w: the transaction %s rolls back to %.80q, which is not among its last %d savepoints",
		errUnusableLog, tx.gtid, name, maxSavepoints)
}

func (tx *transaction) undo(from int) {
	kept := sort.Search(len(tx.undone), func(i int) bool { return tx.undone[i].from >= from })
	tx.undone = append(tx.undone[:kept], span{from, tx.length})
}

func (tx *transaction) isUndone(index int) bool {
	i := sort.Search(len(tx.undone), func(i int) bool { return tx.undone[i].to > index })
	return i < len(tx.undone) && tx.undone[i].from <= index
}

// hold keeps an event, as long as the transaction is small.
func (tx *transaction) hold(e event, relevant func(event) bool) {
	tx.held, tx.heldBytes = append(tx.held, e), tx.heldBytes+cap(e)
	if tx.released || tx.heldBytes > maxHeldBytes {
		tx.release(relevant)
	}
}

func (tx *transaction) release(relevant func(event) bool) {
	tx.relevant = tx.relevant || slices.ContainsFunc(tx.held, relevant)
	tx.held, tx.heldBytes, tx.released = nil, 0, true
}

// replay passes on the events of a complete transaction, from memory or else from the server.
func (tx *transaction) replay(ctx context.Context, s server, each func(e event, undone bool) error) error {
	for i, e := range tx.held {
		if err := each(e, tx.isUndone(i)); err != nil {
			return err
		}
	}
	if !tx.relevant {
		return nil
	}

	found := false
	r := logReader{searching: true}
	r.onEvent = func(again *transaction, e event) error {
		if again.gtid != tx.gtid || !again.committed.Equal(tx.committed) {
			return nil
		}
		found = true
		return each(e, tx.isUndone(again.length))
	}
	r.onEnd = func(*transaction) error {
		if found {
			return io.EOF
		}
		return nil
	}

	err := r.readFrom(ctx, s, tx.file, tx.offset)
	if isLogMissing(err) && !found { // offsets wrap around at 4 GiB
		err = r.readFrom(ctx, s, tx.file, firstOffset)
	}
	return err
}
