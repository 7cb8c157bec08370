package state

import (
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
)

// A command is undone when one of its steps is rejected, or when it writes a row that the file
// cannot hold. Nobody knows the latter in advance, so every write leaves a record in a journal,
// which is far cheaper than a copy of the trees for each command.

// undoRow is what one change of an overlay has replaced.
type undoRow struct {
	row
	slot  int32
	place undoPlace
}

type undoPlace uint8

const (
	wasAbsent undoPlace = iota // the tree lacked the key
	wasInTree
	wasHeld
)

// keptJournalRows is the largest journal whose memory is reused by the next command. 1,000 acknowledgements
// in a stream change just over 4,000 rows.
const keptJournalRows = 8192

func (o *overlay) record(slot int, place undoPlace, r row) {
	o.journal = append(o.journal, undoRow{r, int32(slot), place})
}

// resetJournal makes all changes so far final.
func (o *overlay) resetJournal() {
	clear(o.journal)
	if o.journal = o.journal[:0]; cap(o.journal) > keptJournalRows {
		o.journal = nil
	}
}

// rewind reverts the changes after the first n of the journal.
func (o *overlay) rewind(n int) {
	for _, u := range slices.Backward(o.journal[n:]) {
		switch u.place {
		case wasAbsent:
			asBTree(o.trees[u.slot]).Delete(u.row)
		case wasInTree:
			asBTree(o.trees[u.slot]).Set(u.row)
		case wasHeld:
			o.held[u.slot] = u.row
			if u.key != nil { // put takes a held row for that of the greatest key
				o.greatest[u.slot] = u.key
			}
		}
	}
	clear(o.journal[n:])
	o.journal = o.journal[:n]
}

// txMark is a point within a command to which its transaction can return, apart from the indexes.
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
	tx.wrote, tx.stepped = false, false
}

// save returns a function that undoes what the command changes from now on.
func (tx *Tx) save() (undo func()) {
	start := tx.mark()
	indexes := make([]func(), len(tx.m.indexes))
	for i, x := range tx.m.indexes {
		indexes[i] = x.Save()
	}

	return func() {
		tx.rewind(start)
		for i, restore := range indexes {
			restore()
			tx.changed[i] = true
		}
	}
}

// invalidRow is the panic by which Put leaves an applier.
type invalidRow struct{ rejection *errs.Error }

// run applies one command. If it writes an invalid row, its writes are undone and it is rejected,
// on every node alike. Services validate sizes before they propose, so this is rare, and it may
// cost a rebuild of the indexes that the command has used.
func (tx *Tx) run(h *kind, cmd *command.Command) (data []byte, err error) {
	tx.active.resetJournal()
	tx.wrote, tx.stepped, tx.usedIndexes = false, false, 0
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
			if tx.usedIndexes&(1<<i) != 0 {
				x.Rebuild(tx)
				tx.changed[i] = true
			}
		}
		data, err = nil, invalid.rejection
	}()
	return tx.applyAndAudit(h, cmd)
}
