package doors

import (
	"container/heap"

	"nekoq/internal/share"
	"nekoq/services/internal/link"
)

// ledger counts connections by holder, and finds the one to close: the longest idle connection of the largest
// holder. Each change takes logarithmic time, because a leak makes one for each new connection. The zero value is
// ready, and its owner must synchronize access.
type ledger struct {
	byName  map[string]*holder
	holders ranking[*holder] // the largest first
	total   int64
}

// holder is a user or an address, with its connections.
type holder struct {
	name    string
	amount  int64
	entries ranking[*entry] // by idleSince
	index   int
}

// entry is a connection's place in a ledger.
type entry struct {
	conn      evictable
	amount    int64
	holder    *holder // nil while the entry is in no ledger
	idleSince int64   // the connection's lastRead, when the ledger last looked
	index     int
}

// evictable is a connection that can be closed to make room.
type evictable interface {
	// lastRead returns when the client last sent something, on the link.Nano clock.
	lastRead() int64
	// evict closes the socket. Its server then fails to read, and cleans up.
	evict()
}

func (l *ledger) add(e *entry, name string) {
	h := l.byName[name]
	if h == nil {
		if l.byName == nil {
			l.byName = map[string]*holder{}
		}
		h = &holder{name: name}
		l.byName[name] = h
		heap.Push(&l.holders, h)
	}

	e.holder = h
	e.idleSince = e.conn.lastRead()
	heap.Push(&h.entries, e)

	l.total += e.amount
	h.amount += e.amount
	heap.Fix(&l.holders, h.index)
}

// remove reports whether the entry was in the ledger.
func (l *ledger) remove(e *entry) bool {
	h := e.holder
	if h == nil || l.byName[h.name] != h {
		return false
	}
	e.holder = nil
	heap.Remove(&h.entries, e.index)

	l.total -= e.amount
	h.amount -= e.amount
	if len(h.entries) > 0 {
		heap.Fix(&l.holders, h.index)
	} else {
		heap.Remove(&l.holders, h.index)
		delete(l.byName, h.name)
	}
	return true
}

func (l *ledger) held(name string) int64 {
	if h := l.byName[name]; h != nil {
		return h.amount
	}
	return 0
}

// largest returns nil if the ledger is empty.
func (l *ledger) largest() *holder {
	if len(l.holders) == 0 {
		return nil
	}
	return l.holders[0]
}

// largerThan returns the largest holder, if it would still have more than the named one after that one has added
// an amount. So the holder that loses a connection cannot take it back, and equal holders leave each other alone.
func (l *ledger) largerThan(name string, amount int64) *holder {
	if h := l.largest(); h != nil && h.amount > l.held(name)+amount {
		return h
	}
	return nil
}

// usageOf names the three largest holders of some ledgers. They are in the first three levels of each heap.
func usageOf(limit, used int64, ledgers ...*ledger) share.Usage {
	const firstThreeLevels = 1 + 2 + 4

	holdings := map[string]int64{}
	for _, l := range ledgers {
		for _, h := range l.holders[:min(len(l.holders), firstThreeLevels)] {
			holdings[h.name] = h.amount
		}
	}

	usage := share.Measure(share.Limit{Max: limit, Holders: share.User}, holdings)
	usage.Used = used
	return usage
}

// longestIdle returns the connection that has been silent for the longest time. Reads do not take the ledger's
// lock, so an entry moves to its right place only when it comes first.
func (h *holder) longestIdle() *entry {
	start := link.Nano()
	for {
		e := h.entries[0]
		lastRead := e.conn.lastRead()
		if lastRead == e.idleSince || e.idleSince >= start {
			return e
		}
		e.idleSince = lastRead
		heap.Fix(&h.entries, 0)
	}
}

func (h *holder) before(other *holder) bool { return h.amount > other.amount }
func (h *holder) setIndex(i int)            { h.index = i }

func (e *entry) before(other *entry) bool { return e.idleSince < other.idleSince }
func (e *entry) setIndex(i int)           { e.index = i }

// ranked is an item that knows its place in a ranking.
type ranked[T any] interface {
	before(other T) bool
	setIndex(i int)
}

// ranking implements heap.Interface.
type ranking[T ranked[T]] []T

func (r ranking[T]) Len() int           { return len(r) }
func (r ranking[T]) Less(i, j int) bool { return r[i].before(r[j]) }

func (r ranking[T]) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].setIndex(i)
	r[j].setIndex(j)
}

func (r *ranking[T]) Push(item any) {
	item.(T).setIndex(len(*r))
	*r = append(*r, item.(T))
}

func (r *ranking[T]) Pop() any {
	last := len(*r) - 1
	item := (*r)[last]
	clear((*r)[last:])
	*r = (*r)[:last]
	return item
}
