package state

import (
	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
)

// A command's writes stay in memory until they are committed to the state file, and a small command can
// write a lot, so the transaction counts bytes. The budgets affect results. They are therefore the same
// on every node, and are enforced from cluster version 2 on.
const (
	// CommandBudget is the number of bytes after which an applier that can continue in the next
	// command stops.
	CommandBudget = 8 << 20
	// MaxAtomicBytes is the limit for work that must take effect in one command. An applier measures
	// such work first, and rejects it above the limit.
	MaxAtomicBytes = 64 << 20

	// rowCost is charged for each written or deleted row, in addition to its key and value.
	rowCost = 128
)

// meter counts the bytes of all commands. Only differences matter.
type meter struct {
	total int64
	start int64 // total when the current applier began
}

// Budgeted reports whether the cluster version enforces the budgets. Until it does, appliers must write
// exactly what older releases write.
func (tx *Tx) Budgeted() bool { return tx.AtLeastVersion(clusterversion.Budgets) }

// Spend charges n bytes that the command decodes or frees. Put and Delete charge their rows
// automatically. n must depend only on the rows and the command, never on the state of an index.
func (tx *Tx) Spend(n int) { tx.meter.total += int64(n) }

// OverBudget reports whether the applier has used up CommandBudget. It is false when an applier starts,
// so an applier that checks it before each item always makes progress.
func (tx *Tx) OverBudget() bool {
	return tx.meter.total-tx.meter.start >= CommandBudget && tx.Budgeted()
}

// checkStepBytes rejects a further step once the steps since start have spent MaxAtomicBytes.
func (tx *Tx) checkStepBytes(start int64) error {
	spent := tx.meter.total - start
	if spent <= MaxAtomicBytes || !tx.Budgeted() {
		return nil
	}
	return errs.New(errs.TooLarge, "the preceding steps change %d bytes, over the limit of %d for one transaction; split the transaction",
		spent, MaxAtomicBytes)
}

// errEntryFull rejects the remaining commands of a log entry once the entry has spent MaxAtomicBytes. An
// entry has up to 1,024 commands, and all of their writes are in memory at once.
var errEntryFull = errs.New(errs.Unavailable,
	"other writes in the same log entry have changed more than %d bytes; nothing was changed, retry", MaxAtomicBytes)

// entryFull reports whether the current entry has used up its budget. start is the meter's total at the
// beginning of the entry.
func (tx *Tx) entryFull(start int64) bool {
	return tx.meter.total-start > MaxAtomicBytes && tx.Budgeted()
}
