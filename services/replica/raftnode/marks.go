package raftnode

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A mark says that a state at index has everything that was committed at a moment of this node's monotonic clock.
type mark struct {
	moment time.Time
	index  uint64
}

// marks ascend in both moment and index. A published list is never modified.
type marks []mark

const (
	// markSpacing keeps frequent reads from copying the list for a gain that nobody would notice.
	markSpacing = 20 * time.Millisecond
	// maxMarks limits the marks that wait for the state. Dropping one can only overstate the lag.
	maxMarks = 256
)

// reachedBy returns the position of the newest mark that a state at index has reached, or -1.
func (list marks) reachedBy(index uint64) int {
	i := len(list) - 1
	for i >= 0 && list[i].index > index {
		i--
	}
	return i
}

// with returns the list after adding m, without the marks that a state at applied has left behind.
func (list marks) with(m mark, applied uint64) marks {
	implies := func(a, b mark) bool { return a.index <= b.index && !a.moment.Before(b.moment) }
	if slices.ContainsFunc(list, func(old mark) bool { return implies(old, m) }) {
		return list
	}

	next := slices.DeleteFunc(slices.Clone(list), func(old mark) bool { return implies(m, old) })
	position, _ := slices.BinarySearchFunc(next, m, func(a, b mark) int { return a.moment.Compare(b.moment) })
	next = slices.Insert(next, position, m)

	next = next[max(next.reachedBy(applied), 0):]
	if len(next) > maxMarks {
		next = slices.Delete(next, len(next)-2, len(next)-1)
	}
	return next
}

// markStore lets reads use the marks without a lock.
type markStore struct {
	mu        sync.Mutex
	published atomic.Pointer[marks]
	committed atomic.Uint64 // the highest index that this node has heard to be committed
}

func (s *markStore) load() marks {
	if list := s.published.Load(); list != nil {
		return *list
	}
	return nil
}

// add records m. A mark without a moment only says that its index is committed.
func (s *markStore) add(m mark, applied uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed.Store(max(s.committed.Load(), m.index))
	if m.moment.IsZero() {
		return
	}

	list := s.load()
	if n := len(list); n > 0 && m.index >= list[n-1].index && m.moment.Sub(list[n-1].moment).Abs() < markSpacing {
		return
	}
	s.published.Store(new(list.with(m, applied)))
}
