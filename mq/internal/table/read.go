package table

import (
	"bytes"

	"nekoq/services/state"
)

// GroupPrefix begins the keys of what belongs to a group. It is the key of its events.
func GroupPrefix(group uint64) []byte { return groupPrefix(group) }

// Waiter is a message of a group, for who looks at it.
type Waiter struct {
	ID
	Entry
	Message []byte
	Hold    *Hold  // the last one; nil if nobody has taken it yet
	Held    bool   // it has not ended
	Left    uint64 // milliseconds until it ends
}

// ScanMessages calls fn with the messages of a group in their order, from a key on (nil for
// all), until it returns false.
func ScanMessages(r state.Reader, group uint64, from []byte, fn func(key []byte, w Waiter) bool) (err error) {
	prefix := groupPrefix(group)
	if from == nil {
		from = prefix
	}

	now := instantOf(r)
	r.Scan(Messages, from, prefixEnd(prefix), func(k, v []byte) bool {
		w := Waiter{ID: readSlot(k).ID}
		if w.Entry, err = decodeEntry(v); err != nil {
			return false
		}
		if w.Message, err = w.Entry.readMessage(r); err != nil {
			return false
		}

		hold, held, failure := readRow[Hold](r, Held, k)
		if failure != nil {
			err = failure
			return false
		}
		if held {
			w.Hold, w.Held, w.Left = &hold, hold.timeLeft(now) > 0, hold.guaranteedTimeLeft(now)
		}
		return fn(k, w)
	})
	return err
}

// OldestTime gives when the first message of a group was published, in Unix milliseconds.
func OldestTime(r state.Reader, group uint64) (sent uint64, ok bool) {
	prefix := groupPrefix(group)
	r.Scan(Messages, prefix, prefixEnd(prefix), func(_, v []byte) bool {
		entry, err := decodeEntry(v)
		sent, ok = entry.Time, err == nil
		return false
	})
	return sent, ok
}

// IsHeld tells whether a receipt still counts.
func IsHeld(r state.Reader, receipt Receipt) bool {
	at := slot{orderOfPriority(receipt.Priority), receipt.ID}
	hold, held, err := readRow[Hold](r, Held, at.key(receipt.Group))
	return err == nil && held && hold.Token == receipt.Token && !hold.Resting && !hold.Acked
}

// AnyLeaving tells whether rows of deleted groups and topics are left.
func AnyLeaving(r state.Reader) (left bool) {
	r.Scan(Leaving, nil, nil, func(_, _ []byte) bool {
		left = true
		return false
	})
	return left
}

// ScanTaken calls fn with the message of each slot, except those that are gone already. The entry is
// valid until fn returns.
func ScanTaken(r state.Reader, group uint64, slots []Slot, fn func(s Slot, e *Entry, message []byte) error) (err error) {
	messages, bodies := walk{r: r, table: Messages}, walk{r: r, table: Bodies}
	defer messages.close()
	defer bodies.close()

	var entry Entry
	for _, s := range slots {
		row, there := messages.get(slot{orderOfPriority(s.Priority), s.ID}.key(group))
		if !there {
			continue
		}
		if entry, err = decodeEntry(row); err != nil {
			return err
		}

		message := entry.Message
		if entry.Body != 0 {
			if message, there = bodies.get(bodyKey(entry.Body, entry.ID)); !there {
				return missingBody(entry.Body, entry.ID)
			}
		}
		if err := fn(s, &entry, message); err != nil {
			return err
		}
	}
	return nil
}

// walk reads rows of a table by key. While they are neighbours, it needs no search.
type walk struct {
	r     state.Reader
	table state.TableID
	rows  *state.Cursor
}

func (w *walk) get(key []byte) (value []byte, ok bool) {
	if w.rows == nil {
		w.rows = w.r.Cursor(w.table, key, nil)
	}
	w.rows.Seek(key)
	if found, value, _ := w.rows.Next(); bytes.Equal(found, key) {
		return value, true
	}
	return w.r.Get(w.table, key)
}

func (w *walk) close() {
	if w.rows != nil {
		w.rows.Close()
	}
}
