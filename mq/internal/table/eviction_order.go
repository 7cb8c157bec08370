package table

import (
	"cmp"
	"slices"

	"nekoq/services/state"
)

// victim is a message that a full group may drop.
type victim struct {
	id         ID
	key, value []byte // its row of Messages, or of DelayedFor
	delayed    bool
	inFlight   bool
}

func (v victim) compare(w victim) int {
	return cmp.Or(cmp.Compare(v.id.Revision, w.id.Revision), cmp.Compare(v.id.Place, w.id.Place))
}

// victimIterator yields the messages of a group in the order in which drop_oldest evicts them. The rows
// of each priority and of DelayedFor are in publish order, so it merges one cursor for each.
type victimIterator struct {
	tx       *state.Tx
	held     *state.Lookup
	cursors  []*state.Cursor
	heads    []*head  // one for each cursor that has rows left
	inFlight []victim // in-flight messages that the cursors have skipped
	rest     []victim // the remaining victims once all cursors are exhausted
}

// head is a cursor with its first message that is not in flight.
type head struct {
	rows *state.Cursor
	victim
}

func openVictims(tx *state.Tx, group uint64) *victimIterator {
	v := &victimIterator{tx: tx, held: tx.Lookup(Held)}
	for _, order := range ranksOf(tx, group) {
		start := slot{rank: order}.key(group)
		v.add(&head{rows: tx.Cursor(Messages, start, prefixEnd(start[:prefixBytes+1]))})
	}

	prefix := groupPrefix(group)
	v.add(&head{rows: tx.Cursor(DelayedFor, prefix, prefixEnd(prefix)), victim: victim{delayed: true}})
	return v
}

func (v *victimIterator) add(h *head) {
	v.cursors = append(v.cursors, h.rows)
	if v.advance(h) {
		v.heads = append(v.heads, h)
	}
}

func (v *victimIterator) close() {
	for _, rows := range v.cursors {
		rows.Close()
	}
	v.held.Close()
}

// advance moves h to its next message that is not in flight, and reports whether there is one.
func (v *victimIterator) advance(h *head) bool {
	for {
		key, value, ok := h.rows.Next()
		if !ok {
			return false
		}

		id := readID(key[len(key)-idBytes:])
		if h.delayed || !inFlight(v.tx, v.held, key) {
			h.id, h.key, h.value = id, key, value
			return true
		}
		if v.tx.AtLeastVersion(2) {
			v.inFlight = append(v.inFlight, victim{id: id, key: key, value: value, inFlight: true})
		}
	}
}

func (v *victimIterator) next() (oldest victim, ok bool) {
	if len(v.heads) > 0 {
		first := slices.MinFunc(v.heads, func(a, b *head) int { return a.compare(b.victim) })
		oldest = first.victim
		if !v.advance(first) {
			v.heads = slices.DeleteFunc(v.heads, func(h *head) bool { return h == first })
		}
		if len(v.heads) > 0 {
			return oldest, true
		}

		// This is the last message that is not in flight. Older in-flight messages are evicted before it.
		v.rest = append(v.inFlight, oldest)
		slices.SortFunc(v.rest, victim.compare)
	}

	if len(v.rest) == 0 {
		return oldest, false
	}
	oldest, v.rest = v.rest[0], v.rest[1:]
	return oldest, true
}
