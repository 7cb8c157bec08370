package leasetable

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tidwall/btree"

	"nekoq/services/state"
)

// IndexDeadlines names the in-memory index of leases by deadline. It takes about 25 bytes per lease and
// is rebuilt at every start. Storing it would add a row write to every grant and every end of a lease.
const IndexDeadlines = "lease_deadlines"

// deadline is an index entry: a lease's deadline in lease-clock milliseconds, and its ID.
type deadline struct{ at, id uint64 }

func (d deadline) compare(e deadline) int {
	return cmp.Or(cmp.Compare(d.at, e.at), cmp.Compare(d.id, e.id))
}

// deadlines is the state.Index of all leases, ordered by deadline.
type deadlines struct{ tree *btree.BTreeG[deadline] }

// deadlineDegree limits a node to 63 entries (1 KiB). A change copies each node on its path that is
// shared with a view.
const deadlineDegree = 32

func newDeadlines() state.Index {
	less := func(a, b deadline) bool { return a.at < b.at || (a.at == b.at && a.id < b.id) }
	return &deadlines{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: deadlineDegree})}
}

// Rebuild reads all leases. It panics on a damaged row, so that loading the state file fails.
func (x *deadlines) Rebuild(r state.Reader) {
	var all []deadline
	r.Scan(TableLeases, nil, nil, func(k, v []byte) bool {
		l, err := decodeLease(binary.BigEndian.Uint64(k), v)
		if err != nil {
			panic(err)
		}
		all = append(all, deadline{l.Deadline, l.ID})
		return true
	})
	slices.SortFunc(all, deadline.compare)
	x.tree.Clear()
	for _, d := range all {
		x.tree.Load(d)
	}
}

// Change does nothing, because a new row does not contain the previous deadline. Code that changes a
// deadline must update the index itself.
func (x *deadlines) Change(state.TableID, []byte, []byte) {}

// Freeze returns a copy-on-write snapshot.
func (x *deadlines) Freeze() any { return &deadlines{x.tree.Copy()} }

// Save returns a function that restores the current content.
func (x *deadlines) Save() func() {
	before := x.tree.Copy()
	return func() { x.tree = before }
}

func (x *deadlines) add(d deadline)    { x.tree.Set(d) }
func (x *deadlines) remove(d deadline) { x.tree.Delete(d) }

// firstDue returns up to limit of the earliest deadlines at or before now, and whether more are due.
func (x *deadlines) firstDue(now, limit uint64) (due []deadline, more bool) {
	for d := range x.tree.Scan {
		if d.at > now || uint64(len(due)) == limit {
			return due, d.at <= now
		}
		due = append(due, d)
	}
	return due, false
}

// removeFirst removes the n earliest deadlines.
func (x *deadlines) removeFirst(n int) {
	for range n {
		x.tree.PopMin()
	}
}

// txDeadlines returns the mutable index for an applier.
func txDeadlines(tx *state.Tx) *deadlines { return tx.Index(IndexDeadlines).(*deadlines) }

// viewDeadlines returns the view's immutable copy of the index.
func viewDeadlines(v *state.View) *deadlines { return v.Frozen(IndexDeadlines).(*deadlines) }

// Any reports whether any lease exists. The lease clock must advance only in that case.
func Any(v *state.View) bool { return viewDeadlines(v).tree.Len() > 0 }

// Due reports whether any lease has reached its deadline, or is paused although its migration is open.
func Due(v *state.View) bool {
	d, ok := viewDeadlines(v).tree.Min()
	_, now := Clock(v)
	return (ok && d.at <= now) || viewDeadlines(v).canResume(v)
}
