package queuetable

import (
	"bytes"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// QueuedMessage is a queued message with its delivery state, as ScanMessages returns it.
type QueuedMessage struct {
	stored.ID
	Entry
	Message []byte
	Hold    *Hold  // the latest hold; nil if the message was never delivered
	Held    bool   // the hold has not expired
	Left    uint64 // milliseconds until the hold expires
}

// ScanMessages calls fn for each message of a group in delivery order, until fn returns false. It starts
// at the key from, or at the first message if from is nil.
func ScanMessages(r state.Reader, group uint64, from []byte, fn func(key []byte, msg QueuedMessage) bool) (err error) {
	prefix := stored.GroupPrefix(group)
	if bytes.Compare(from, prefix) < 0 { // a client can choose from, and must not reach the groups before its own
		from = prefix
	}

	now := instantOf(r)
	r.Scan(Messages, from, stored.PrefixEnd(prefix), func(k, v []byte) bool {
		msg := QueuedMessage{ID: readSlot(k).ID}
		if msg.Entry, err = DecodeEntry(v); err != nil {
			return false
		}
		if msg.Message, err = msg.Entry.readMessage(r); err != nil {
			return false
		}

		hold, held, holdErr := statetable.Read[Hold](r, Held, k)
		if holdErr != nil {
			err = holdErr
			return false
		}
		if held {
			msg.Hold = &hold
			msg.Held = hold.timeLeft(now) > 0
			msg.Left = hold.guaranteedTimeLeft(now)
		}
		return fn(k, msg)
	})
	return err
}

// ScanUnacknowledged calls fn for each message of a group that a consumer still has. It reads at most limit
// delivery records.
func ScanUnacknowledged(r state.Reader, group uint64, limit int, fn func(stored.ID, *Hold)) (truncated bool, err error) {
	var hold Hold
	prefix := stored.GroupPrefix(group)
	now := instantOf(r)
	r.Scan(Held, prefix, stored.PrefixEnd(prefix), func(key, row []byte) bool {
		if limit--; limit < 0 {
			return false
		}
		if hold, err = record.Decode[Hold](row); err == nil && !hold.Acked && !hold.Requeued && hold.timeLeft(now) > 0 {
			fn(readSlot(key).ID, &hold)
		}
		return err == nil
	})
	return limit < 0, err
}

// maxSearchedHolds limits the holds that one read examines. All consumers of a node that has died need
// ReceiptsOfTakes at once.
const maxSearchedHolds = 20_000

// ReceiptsOfTakes returns the receipts of the unsettled messages that a holder got from its takes first to last.
func ReceiptsOfTakes(r state.Reader, group, holder, first, last uint64) (receipts []Receipt, err error) {
	var hold Hold
	var holds record.Decoder[Hold, *Hold]
	prefix := stored.GroupPrefix(group)
	searched := 0
	r.Scan(Held, prefix, stored.PrefixEnd(prefix), func(key, row []byte) bool {
		if hold, err = holds.Decode(row); err != nil {
			return false
		}

		isOfTakes := hold.Holder == holder && first <= hold.TakeID && hold.TakeID <= last
		if isOfTakes && !hold.Acked && !hold.Requeued {
			at := readSlot(key)
			receipts = append(receipts, Receipt{Group: group, Priority: at.priority(), ID: at.ID, Token: hold.Token})
		}
		searched++
		return searched < maxSearchedHolds
	})
	return receipts, err
}

// OldestTime returns the publish time, in Unix milliseconds, of the group's oldest message of any priority.
func OldestTime(r state.Reader, group uint64) (published uint64, ok bool) {
	end := stored.PrefixEnd(stored.GroupPrefix(group))
	for _, rank := range ranksOf(r, group) {
		r.Scan(Messages, slot{rank: rank}.key(group), end, func(_, v []byte) bool {
			if entry, err := DecodeEntry(v); err == nil && (!ok || entry.Time < published) {
				published = entry.Time
				ok = true
			}
			return false
		})
	}
	return published, ok
}

// IsHeld reports whether a receipt belongs to the latest delivery of a message that has not been settled.
func IsHeld(r state.Reader, receipt Receipt) bool {
	at := slot{rankOfPriority(receipt.Priority), receipt.ID}
	hold, held, err := statetable.Read[Hold](r, Held, at.key(receipt.Group))
	return err == nil && held && hold.Token == receipt.Token && !hold.Requeued && !hold.Acked
}

// HasPendingCleanup reports whether rows of deleted groups, topics or bindings remain for KindTrim to delete.
func HasPendingCleanup(v *state.View) bool {
	return statetable.Any(v, topology.Leaving, nil, nil) || topology.Read(v).HasTombstones()
}

// ScanTaken calls fn with the message of each slot, and skips messages that have since been removed. The
// entry is valid until fn returns.
func ScanTaken(r state.Reader, group uint64, slots []Delivery, fn func(s Delivery, e *Entry, message []byte) error) (err error) {
	messages := sequentialReader{r: r, table: Messages}
	bodies := sequentialReader{r: r, table: Bodies}
	defer messages.close()
	defer bodies.close()

	var entry Entry
	key := make([]byte, 0, entryKeyBytes)
	for _, s := range slots {
		row, present := messages.get(slot{rankOfPriority(s.Priority), s.ID}.appendKey(key, group))
		if !present {
			continue
		}
		if err = entry.decode(row); err != nil {
			return err
		}

		message := entry.Message
		if entry.Body != 0 {
			if message, present = bodies.get(stored.AppendBodyKey(key, entry.Body, entry.ID)); !present {
				return missingBody(entry.Body, entry.ID)
			}
		}
		if err := fn(s, &entry, message); err != nil {
			return err
		}
	}
	return nil
}

// sequentialReader reads rows of a table by key. It keeps a cursor open, so that adjacent keys need no search.
type sequentialReader struct {
	r     state.Reader
	table state.TableID
	rows  *state.Cursor
}

func (s *sequentialReader) get(key []byte) (value []byte, ok bool) {
	if s.rows == nil {
		s.rows = s.r.Cursor(s.table, bytes.Clone(key), nil) // the caller may reuse key
	}
	s.rows.Seek(key)
	if found, value, _ := s.rows.Next(); bytes.Equal(found, key) {
		return value, true
	}
	return s.r.Get(s.table, key)
}

func (s *sequentialReader) close() {
	if s.rows != nil {
		s.rows.Close()
	}
}
