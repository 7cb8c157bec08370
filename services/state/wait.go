package state

import "container/heap"

// waiter is one WaitApplied call.
type waiter struct {
	index     uint64
	ready     chan struct{}
	heapIndex int // -1 once removed
}

// waiterHeap is a min-heap of waiters, ordered by log index.
type waiterHeap []*waiter

func (h waiterHeap) Len() int           { return len(h) }
func (h waiterHeap) Less(i, j int) bool { return h[i].index < h[j].index }
func (h waiterHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *waiterHeap) Push(x any) {
	w := x.(*waiter)
	w.heapIndex = len(*h)
	*h = append(*h, w)
}

func (h *waiterHeap) Pop() any {
	old := *h
	w := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	w.heapIndex = -1
	return w
}

func (m *Machine) addWaiter(index uint64) *waiter {
	w := &waiter{index: index, ready: make(chan struct{})}
	m.waitMu.Lock()
	heap.Push(&m.waiters, w)
	m.waiterCount.Store(int64(len(m.waiters)))
	m.waitMu.Unlock()
	return w
}

func (m *Machine) removeWaiter(w *waiter) {
	m.waitMu.Lock()
	if w.heapIndex >= 0 {
		heap.Remove(&m.waiters, w.heapIndex)
		m.waiterCount.Store(int64(len(m.waiters)))
	}
	m.waitMu.Unlock()
}

// wakeApplied wakes the waiters for indexes up to index. The caller has already stored the applied
// position, so a waiter that registers too late for this call sees the position instead.
func (m *Machine) wakeApplied(index uint64) {
	if m.waiterCount.Load() == 0 {
		return
	}
	m.waitMu.Lock()
	for len(m.waiters) > 0 && m.waiters[0].index <= index {
		close(heap.Pop(&m.waiters).(*waiter).ready)
	}
	m.waiterCount.Store(int64(len(m.waiters)))
	m.waitMu.Unlock()
}

// broadcast wakes all goroutines that wait for the committer. The caller holds waitMu.
func (m *Machine) broadcast() {
	close(m.progress)
	m.progress = make(chan struct{})
}

// setDurable records that the file holds all changes up to seq.
func (m *Machine) setDurable(seq uint64) {
	m.waitMu.Lock()
	m.durableSeq = max(m.durableSeq, seq)
	m.broadcast()
	m.waitMu.Unlock()
}

// setStorageErr records the outcome of a commit: storage_full or nil. It logs a transition between the
// two, and reports it to Options.OnStorage.
func (m *Machine) setStorageErr(err error) {
	m.waitMu.Lock()
	changed := (m.storageErr == nil) != (err == nil)
	m.storageErr = err
	if err != nil || changed {
		m.broadcast()
	}
	m.waitMu.Unlock()

	if !changed {
		return
	}
	if err != nil {
		m.log.Error("the state file cannot be written; reads continue", "file", m.opts.Path, "error", err)
	} else {
		m.log.Info("the state file is writable again", "file", m.opts.Path)
	}

	if m.opts.OnStorage != nil {
		m.opts.OnStorage(err)
	}
}

// chainRing is a ring buffer of the chain hashes at the most recent log indexes.
type chainRing struct {
	entries [4096]struct{ index, chain uint64 }
	next, n int
}

func (r *chainRing) reset(index, chain uint64) {
	r.next, r.n = 0, 0
	r.add(index, chain)
}

func (r *chainRing) add(index, chain uint64) {
	r.entries[r.next].index, r.entries[r.next].chain = index, chain
	r.next = (r.next + 1) % len(r.entries)
	r.n = min(r.n+1, len(r.entries))
}

// chainAt returns the chain hash at index. Indexes only increase, so it uses binary search.
func (r *chainRing) chainAt(index uint64) (uint64, bool) {
	lo, hi := 0, r.n
	for lo < hi {
		mid := (lo + hi) / 2
		if e := r.entries[(r.next-r.n+mid+len(r.entries))%len(r.entries)]; e.index < index {
			lo = mid + 1
		} else {
			hi = mid
		}
	}

	if lo == r.n {
		return 0, false
	}
	e := r.entries[(r.next-r.n+lo+len(r.entries))%len(r.entries)]
	return e.chain, e.index == index
}
