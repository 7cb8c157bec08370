package state

import (
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
)

// A command is undone when one of its steps is rejected, or when it writes a row that the file cannot
// hold. The latter cannot be predicted, so every write is recorded in an undo journal. That is far
// cheaper than copying the trees for each command.

// undoRow holds the row that one change to an overlay replaced.
type undoRow struct {
	row
	slot    int32
	existed bool // otherwise only the key is set
}

// maxRetainedJournalRows is the largest journal capacity that is reused by the next command. It covers
// 1,000 acknowledgements in a stream, which change just over 4,000 rows.
const maxRetainedJournalRows = 8192

// resetJournal makes all changes so far final.
func (o *overlay) resetJournal() {
	clear(o.journal)
	if o.journal = o.journal[:0]; cap(o.journal) > maxRetainedJournalRows {
		o.journal = nil
	}
}

// rewind reverts the changes after the first n of the journal.
func (o *overlay) rewind(n int) {
	for _, u := range slices.Backward(o.journal[n:]) {
		if u.existed {
			o.trees[u.slot].set(u.row)
		} else {
			o.trees[u.slot].remove(u.key)
		}
	}
	clear(o.journal[n:])
	o.journal = o.journal[:n]
}

// txMark is a savepoint within a command. It does not cover the indexes.
type txMark struct {
	rows, events    int
	bytes           int64
	revision, chain uint64
}

func (tx *Tx) mark() txMark {
	return txMark{len(tx.active.journal), len(tx.events), tx.active.bytes, tx.m.meta.revision, tx.m.meta.chain}
}

func (tx *Tx) rewind(to txMark) {
	tx.active.rewind(to.rows)
	tx.active.bytes = to.bytes
	tx.m.meta.revision, tx.m.meta.chain = to.revision, to.chain

	clear(tx.events[to.events:])
	clear(tx.notes)
	tx.events, tx.notes = tx.events[:to.events], tx.notes[:0]
	tx.wrote, tx.stepsWrote = false, false
}

// save returns a function that undoes what the command changes from now on.
func (tx *Tx) save() (undo func()) {
	start := tx.mark()
	indexes := make([]func(), len(tx.m.indexes))
	for i, x := range tx.m.indexes {
		if x != nil {
			indexes[i] = x.Save()
		}
	}

	return func() {
		tx.rewind(start)
		for i, restore := range indexes {
			if restore == nil { // a Draft had not built this index yet
				tx.m.indexes[i] = nil
				continue
			}
			restore()
			tx.dirtyIndexes[i] = true
		}
	}
}

// invalidRow is the panic value with which Put aborts an applier.
type invalidRow struct{ rejection *errs.Error }

// run applies one command. If the command writes an invalid row, every node undoes and rejects it, and
// rebuilds the indexes that it has used. That cost is acceptable because the case is rare: services
// validate sizes before they propose.
func (tx *Tx) run(h *kind, cmd *command.Command) (data []byte, err error) {
	tx.active.resetJournal()
	tx.wrote, tx.stepsWrote, tx.usedIndexes = false, false, 0
	start := tx.mark()

	defer func() {
		p := recover()
		if p == nil {
			return
		}
		invalid, ok := p.(invalidRow)
		if !ok {
			panic(p)
		}

		tx.rewind(start)
		for i, x := range tx.m.indexes {
			if x != nil && tx.usedIndexes&(1<<i) != 0 {
				x.Rebuild(tx)
				tx.dirtyIndexes[i] = true
			}
		}
		data, err = nil, invalid.rejection
	}()
	return tx.applyAndAudit(h, cmd)
}
