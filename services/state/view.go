package state

import (
	"context"
	"sync/atomic"
)

// Reader is the read interface of Tx and View. Returned slices must not be modified. Those from a Tx are
// valid until the applier returns, and those from a View until it is released.
type Reader interface {
	Get(t TableID, key []byte) (value []byte, ok bool)
	// Scan calls fn for start <= key < end in key order until it returns false.
	// start nil means from the beginning, end nil to the end of the table.
	Scan(t TableID, start, end []byte, fn func(key, value []byte) bool)
	// ScanReverse is Scan from the greatest key down.
	ScanReverse(t TableID, start, end []byte, fn func(key, value []byte) bool)
	// Cursor returns an iterator over the same range as Scan. In a Tx it does not see later writes.
	Cursor(t TableID, start, end []byte) *Cursor
	// Revision returns the store revision that the reader sees. In a Tx that is the revision of the last
	// finished command; see Tx.Next.
	Revision() uint64
	// Time returns the replicated clock in Unix nanoseconds.
	Time() int64
	// ClusterVersion returns the replicated cluster version.
	ClusterVersion() uint32
}

// IndexReader is a Reader that also has the in-memory indexes. Tx and View implement it.
type IndexReader interface {
	Reader
	// PeekIndex returns the named index for reading, or nil if it is not declared. A View returns the
	// result of Index.Freeze.
	PeekIndex(name string) any
}

// generation is a published state. It is immutable except for its reference count. The machine holds a
// reference to the newest generation, and each view to the generation that it reads.
type generation struct {
	stack
	reg       *Registry
	meta      meta
	version   uint32
	indexes   []any
	draft     bool
	refs      atomic.Int64
	openViews *atomic.Int64 // the machine's count of open views
}

// acquire takes a reference. It returns false if the last reference was already released.
func (g *generation) acquire() bool {
	for {
		n := g.refs.Load()
		if n == 0 {
			return false
		}
		if g.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (g *generation) release() {
	if g.refs.Add(-1) == 0 {
		g.base.release()
	}
}

// View is an immutable, consistent read view. It is cheap (no copy), safe for
// concurrent use, and must be released: an unreleased view keeps pages of the
// file from being reused. Using it after Release panics.
type View struct {
	g      atomic.Pointer[generation]
	cancel *scanCancel
}

// scanCancel stops a view's scans when a context ends.
type scanCancel struct {
	ctx         context.Context
	interrupted atomic.Bool
}

// Until makes the view's scans and cursors stop early when ctx ends. Call it before using the view. A
// stopped scan looks like a complete one, so the results are valid only if Cut returns nil afterwards.
func (v *View) Until(ctx context.Context) { v.cancel = &scanCancel{ctx: ctx} }

// Cut returns the context's error if the context passed to Until has interrupted a scan, and nil otherwise.
func (v *View) Cut() error {
	if v.cancel == nil || !v.cancel.interrupted.Load() {
		return nil
	}
	return v.cancel.ctx.Err()
}

// shouldStop reports whether the context has ended, and if so records the interruption for Cut.
func (e *scanCancel) shouldStop() bool {
	if e.ctx.Err() == nil {
		return false
	}
	e.interrupted.Store(true)
	return true
}

func (v *View) gen() *generation {
	g := v.g.Load()
	if g == nil {
		panic("state: view used after its release")
	}
	return g
}

// Get returns the value of key.
func (v *View) Get(t TableID, key []byte) ([]byte, bool) {
	g := v.gen()
	return g.get(g.reg.slot(t), key)
}

// Scan calls fn for start <= key < end in key order until it returns false.
func (v *View) Scan(t TableID, start, end []byte, fn func(k, v []byte) bool) {
	var m merge
	m.open(v.layers(t), start, end, false /* reverse */)
	m.scan(fn)
}

// ScanReverse is Scan from the greatest key down.
func (v *View) ScanReverse(t TableID, start, end []byte, fn func(k, v []byte) bool) {
	var m merge
	m.open(v.layers(t), start, end, true /* reverse */)
	m.scan(fn)
}

// Cursor returns an iterator over start <= key < end. The caller must close it.
func (v *View) Cursor(t TableID, start, end []byte) *Cursor {
	return newCursor(v.layers(t), start, end)
}

func (v *View) layers(t TableID) tableLayers {
	g := v.gen()
	slot := g.reg.slot(t)
	return tableLayers{active: g.active[slot], flushing: g.flushing[slot], base: g.base, slot: slot, cancel: v.cancel}
}

// Revision returns the view's store revision.
func (v *View) Revision() uint64 { return v.gen().meta.revision }

// Time returns the replicated clock in Unix nanoseconds.
func (v *View) Time() int64 { return v.gen().meta.time }

// ClusterVersion returns the replicated cluster version.
func (v *View) ClusterVersion() uint32 { return v.gen().version }

// Index returns the last log index that the view includes.
func (v *View) Index() uint64 { return v.gen().meta.index }

// Frozen returns the view's immutable copy of the named index, as made by Index.Freeze.
func (v *View) Frozen(index string) any {
	g := v.gen()
	return g.indexes[g.reg.index(index)]
}

// PeekIndex implements IndexReader.
func (v *View) PeekIndex(name string) any {
	g := v.gen()
	if i := g.reg.findIndex(name); i >= 0 {
		return g.indexes[i]
	}
	return nil
}

// Release ends the view. Further calls do nothing.
func (v *View) Release() {
	if g := v.g.Swap(nil); g != nil {
		g.openViews.Add(-1)
		g.release()
	}
}
