package mqtttable

import (
	"bytes"
	"slices"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ReadTotals returns the totals of all sessions.
func ReadTotals(r state.Reader) (Totals, error) {
	totals, _, err := statetable.Read[Totals](r, Meta, totalsKey)
	return totals, err
}

// ReadBacklog returns the zero Backlog for one that was deleted.
func ReadBacklog(r state.Reader, number uint64) (Backlog, error) {
	b, _, err := statetable.Read[Backlog](r, Backlogs, numberKey(number))
	return b, err
}

// ReadGroup returns the backlog of a shared subscription, which is zero if that has no members.
func ReadGroup(r state.Reader, filter string) (Backlog, error) {
	row, exists := r.Get(Groups, []byte(filter))
	if !exists {
		return Backlog{}, nil
	}
	return ReadBacklog(r, numberIn(row))
}

// ScanEntries calls fn for the entries from a sequence up to end, until it returns false.
func ScanEntries(r state.Reader, backlog, from, end uint64, fn func(sequence uint64, e *Entry) bool) error {
	if from >= end {
		return nil
	}
	return statetable.Scan(r, Entries, pairKey(backlog, from), pairKey(backlog, end), func(key []byte, e Entry) bool {
		return fn(numberIn(key[8:]), &e)
	})
}

// Read returns the message, which is valid as long as r is.
func (m *Content) Read(r state.Reader) (Message, error) {
	encoded := m.Inline
	exists := true
	if m.Body != 0 {
		encoded, exists = r.Get(Bodies, numberKey(m.Body))
	}
	if !exists {
		return Message{}, errs.Damaged("an MQTT message", "its body %d is missing", m.Body)
	}
	return record.Decode[Message](encoded)
}

// ScanSubscriptions calls fn for the subscriptions of a backlog, or of all if that is 0, until it returns
// false. If from is a key that fn got earlier, it starts there.
func ScanSubscriptions(r state.Reader, backlog uint64, from []byte, fn func(key []byte, backlog uint64, filter string, s Subscription) bool) error {
	var end []byte
	if backlog != 0 {
		end = numberKey(backlog + 1)
	}
	if start := numberKey(backlog); bytes.Compare(from, start) < 0 {
		from = start
	}
	return statetable.Scan(r, Subscriptions, from, end, func(key []byte, s Subscription) bool { return fn(key, numberIn(key), string(key[8:]), s) })
}

// DueWill is a will with its key. It does not point into the state.
type DueWill struct {
	Key []byte
	Will
}

// maxWillBytes limits the wills that are read together.
const maxWillBytes = 1 << 20

// ReadDueWills returns some of the wills that are due at a time, except those whose keys are in leftOut.
func ReadDueWills(r state.Reader, now uint64, leftOut map[string]bool) (wills []DueWill, err error) {
	size := 0
	r.Scan(DueWills, nil, numberKey(now+1), func(key, _ []byte) bool {
		if leftOut[string(key[8:])] {
			return true
		}

		row, _ := r.Get(Wills, key[8:])
		wills, err = appendWill(wills, key[8:], row)
		size += len(key) + len(row)
		return err == nil && len(wills) < MaxOps && size < maxWillBytes
	})
	return wills, err
}

// ReadEarlierWills returns the wills of the earlier connections of a client that has just connected.
func ReadEarlierWills(r state.Reader, clientID string) (wills []DueWill, err error) {
	r.Scan(Wills, WillKey(clientID, 0), []byte(clientID+"\x01"), func(key, row []byte) bool {
		wills, err = appendWill(wills, key, row)
		return err == nil && len(wills) < MaxPrefetch
	})
	return slices.DeleteFunc(wills, func(w DueWill) bool { return w.DueAt == 0 || w.DueAt > stored.WallOf(r) }), err
}

func appendWill(wills []DueWill, key, row []byte) ([]DueWill, error) {
	will, err := record.Decode[Will](bytes.Clone(row))
	return append(wills, DueWill{bytes.Clone(key), will}), err
}
