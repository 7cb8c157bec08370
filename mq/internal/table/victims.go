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

// victims yields the messages of a group in the order in which drop_oldest drops them. Each priority,
// and the list of delayed messages, has its oldest message first, so it merges those.
type victims struct {
	tx       *state.Tx
	held     *state.Lookup
	cursors  []*state.Cursor
	heads    []*head  // of the cursors that have not ended
	inFlight []victim // which the cursors have passed
	rest     []victim // what is left once they have all ended
}

// head is the first message of a cursor that no consumer has.
type head struct {
	rows *state.Cursor
	victim
}

func openVictims(tx *state.Tx, group uint64) *victims {
	v := &victims{tx: tx, held: tx.Lookup(Held)}
	for _, order := range ranksOf(tx, group) {
		start := slot{order: order}.key(group)
		v.add(&head{rows: tx.Cursor(Messages, start, prefixEnd(start[:prefixBytes+1]))})
	}

	prefix := groupPrefix(group)
	v.add(&head{rows: tx.Cursor(DelayedFor, prefix, prefixEnd(prefix)), victim: victim{delayed: true}})
	return v
}

func (v *victims) add(h *head) {
	v.cursors = append(v.cursors, h.rows)
	if v.advance(h) {
		v.heads = append(v.heads, h)
	}
}

func (v *victims) close() {
	for _, rows := range v.cursors {
		rows.Close()
	}
	v.held.Close()
}

func (v *victims) advance(h *head) bool {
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
		if v.tx.Budgeted() {
			v.inFlight = append(v.inFlight, victim{id: id, key: key, value: value, inFlight: true})
		}
	}
}

func (v *victims) next() (oldest victim, ok bool) {
	if len(v.heads) > 0 {
		first := slices.MinFunc(v.heads, func(a, b *head) int { return a.compare(b.victim) })
		if oldest = first.victim; !v.advance(first) {
			v.heads = slices.DeleteFunc(v.heads, func(h *head) bool { return h == first })
		}
		if len(v.heads) > 0 {
			return oldest, true
		}

		// The last one competes with those in flight.
		v.rest = append(v.inFlight, oldest)
		slices.SortFunc(v.rest, victim.compare)
	}

	if len(v.rest) == 0 {
		return oldest, false
	}
	oldest, v.rest = v.rest[0], v.rest[1:]
	return oldest, true
}
