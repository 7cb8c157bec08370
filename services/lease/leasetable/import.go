package leasetable

import (
	"math"

	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/state"
)

// A lease that a migration imports is paused: its holder still renews it at the source, so it has no
// deadline here. Once the migration is open, the expiry commands give each paused lease its full TTL.

// pausedDeadline is the deadline of a paused lease.
const pausedDeadline = math.MaxInt64

// Paused reports whether the lease was imported and its TTL has not started yet.
func (l *Lease) Paused() bool { return l.Deadline == pausedDeadline }

// CheckWritable rejects a change to a user's lease during a migration. Other services' leases stay writable.
func CheckWritable(r state.IndexReader, id uint64) error {
	err := migrationtable.CheckKeysWritable(r)
	if err == nil {
		return nil
	}
	if l, ok := getLease(r, id); ok && l.ofUser() {
		return err
	}
	return nil
}

func (l *Lease) ofUser() bool { return l.Owner == OwnerNone || l.Owner == OwnerWarehouse }

// CheckImport returns an error if id is invalid or belongs to the lease of another service.
func CheckImport(r state.Reader, id uint64) error {
	if id == 0 || id > math.MaxInt64 {
		return errs.Invalid("lease", id, "1 to 9223372036854775807")
	}
	if l, ok := getLease(r, id); ok && l.Owner != OwnerNone {
		return errs.New(errs.FailedPrecond, "lease %d cannot be imported, because a service of NekoQ has a lease with that ID", id)
	}
	return nil
}

// Import creates a paused lease, or pauses an existing one and sets its TTL. The caller has called
// CheckImport and CheckTTL.
func Import(tx *state.Tx, id, ttl uint64) {
	l, ok := getLease(tx, id)
	if !ok {
		l = Lease{ID: id, Granted: tx.Next()}
	}
	l.TTL = ttl
	l.Meta = nil
	l.setDeadline(tx, pausedDeadline)
}

// DeletePaused deletes a lease if it is paused and has no keys.
func DeletePaused(tx *state.Tx, id uint64) {
	if l, ok := getLease(tx, id); ok && l.Paused() && !l.hasKeys(tx) {
		tx.DeleteFound(TableLeases, idKey(id))
		txDeadlines(tx).remove(deadline{pausedDeadline, id})
	}
}

// FirstPaused returns the IDs of up to limit paused leases, and whether there are more.
func FirstPaused(tx *state.Tx, limit int) (ids []uint64, more bool) {
	txDeadlines(tx).tree.Ascend(deadline{at: pausedDeadline}, func(d deadline) bool {
		if more = len(ids) == limit; !more {
			ids = append(ids, d.id)
		}
		return !more
	})
	return ids, more
}

// canResume reports whether there are paused leases whose migration is open.
func (x *deadlines) canResume(r state.IndexReader) bool {
	d, ok := x.tree.Max()
	return ok && d.at == pausedDeadline && migrationtable.CheckKeysWritable(r) == nil
}

// resume starts the TTL of up to MaxExpire paused leases.
func resume(tx *state.Tx) {
	ids, _ := FirstPaused(tx, MaxExpire)
	for _, id := range ids {
		l, _ := getLease(tx, id)
		Retime(tx, l, l.TTL)
	}
}
