package table

import (
	"fmt"

	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/state"
)

// The line that follows the numbers that a restore has skipped has this kind, name and action.
const skipKind, skipName, skipAction = "system", "audit", "skip"

// skipLines continues the log above the numbers of the lost state. An exporter keeps the number of its last
// line, and would otherwise miss the new lines up to there.
func skipLines(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}

	last, err := statetable.Furthest(tx, r, func(s state.Reader) (uint64, error) {
		extent, err := Measure(s)
		return extent.Last, err
	})
	if err != nil {
		return err
	}

	t := tx.Index(indexTail).(*tail)
	skippedFrom := t.next
	t.next = resume.Revision(max(last.Value, t.next), last.Time, r.Now)
	t.startBlock(tx)
	t.add(tx, &Line{
		Revision: tx.Next(), Time: tx.Time() / 1e6, Actor: "internal:restore", Kind: skipKind, Name: skipName, Action: skipAction,
		Detail: fmt.Sprintf("entries %d to %d", skippedFrom, t.next-1),
	})
	t.flush(tx)
	return nil
}

// followsRestore reports whether a restore has started the block, and so may have skipped numbers before it.
func (b *Block) followsRestore() bool {
	first := &b.Lines[0]
	return first.Kind == skipKind && first.Name == skipName && first.Action == skipAction
}
