package mqtttable

import (
	"slices"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
)

// push appends an entry. At a limit, it first drops the oldest entries that are not open.
func (u *update) push(b *backlog, e *Entry) {
	if u.isFull(b, e.bytes()) {
		u.dropOldest(b, e.bytes())
	}

	u.insert(b, b.Next, e)
	if b.Opened == b.Next && b.HasRoom() {
		u.open(b, b.Next, e)
	} else {
		entryTimers{u}.set(b.number, b.Next, e)
	}
	b.Next++
}

// isFull reports whether a backlog must not grow. Above the limit for all, that holds for those with more
// than an equal share, so that absent devices do not take the room of the others. A large fleet
// makes that share tiny, so it does not apply to a user who has little.
func (u *update) isFull(b *backlog, size uint64) bool {
	if u.limits == (Limits{}) || b.Messages == b.Open {
		return false
	}
	if b.Messages >= u.limits.Messages || b.Bytes+size > u.limits.Bytes {
		return true
	}
	if u.totals.Bytes <= u.limits.TotalBytes {
		return false
	}

	equalShare := u.limits.TotalBytes / u.totals.Backlogs
	return b.Cost() > equalShare && !u.shares.hasSmallOwner(u.tx, b)
}

// dropOldest frees about size bytes. A backlog that is above a limit, as after an import, does not shrink to it.
func (u *update) dropOldest(b *backlog, size uint64) {
	dropped := 0
	keep := max(u.limits.Bytes, b.Bytes)
	if u.totals.Bytes > u.limits.TotalBytes {
		keep = b.Bytes
	}

	u.scanWaiting(b, func(sequence uint64, e *Entry) bool {
		u.remove(b, sequence, e)
		b.Head = sequence + 1
		if !e.IsExpired(u.tx, u.now) {
			b.Dropped++
			u.totals.Dropped++
			u.totals.DroppedAt = u.now
			u.totals.DroppedFrom = b.Name
		}
		dropped++
		return b.Bytes+size > keep && dropped < maxDropped
	})
}

// maxDropped bounds the work for one entry. A large one may leave its backlog above the limit.
const maxDropped = 64

// scanWaiting calls fn for the entries that are not open, until it returns false.
func (u *update) scanWaiting(b *backlog, fn func(sequence uint64, e *Entry) bool) {
	must(ScanEntries(u.tx, b.number, max(b.Opened, b.Head), b.Next, fn))
}

func (u *update) insert(b *backlog, sequence uint64, e *Entry) {
	u.tx.Put(Entries, pairKey(b.number, sequence), record.Encode(e))
	u.bodies.hold(&e.Content)
	u.rows++

	if b.Messages == 0 {
		u.totals.Backlogs++
	}
	u.totals.Messages++
	u.totals.Bytes += e.idBytes()
	b.Messages++
	b.Bytes += e.bytes()
	b.changed = true
	if len(e.DeclinedBy) > 0 {
		b.Declined++
	}
}

func (u *update) remove(b *backlog, sequence uint64, e *Entry) {
	u.tx.DeleteFound(Entries, pairKey(b.number, sequence))
	u.bodies.release(&e.Content)
	entryTimers{u}.cancel(b.number, sequence, e)
	u.rows++

	u.totals.Messages--
	u.totals.Bytes -= e.idBytes()
	b.Messages--
	b.Bytes -= e.bytes()
	b.changed = true
	if b.Messages == 0 {
		u.totals.Backlogs--
	}
	if sequence < b.Opened {
		b.Open--
		b.OpenBytes -= e.bytes()
		b.usedIDs = nil
	}
	if len(e.DeclinedBy) > 0 {
		b.Declined--
	}
	if e.Loan != nil {
		b.Borrowed = slices.DeleteFunc(b.Borrowed, func(s uint64) bool { return s == sequence })
	}
}

func (u *update) entry(b *backlog, sequence uint64) *Entry {
	return stored.Intact(statetable.Get[Entry](u.tx, Entries, pairKey(b.number, sequence)))
}

func (u *update) open(b *backlog, sequence uint64, e *Entry) {
	assignPacketID(u, b, sequence, e)
	b.Opened = sequence + 1
	b.Open++
	b.OpenBytes += e.bytes()
	b.changed = true
	b.sendable = true
}

// fillWindow opens the next entries of a connected session.
func (u *update) fillWindow(b *backlog) {
	feeder{u, b}.fillGaps()
	if b.Gaps > 0 {
		return
	}

	u.openUpTo(b, b.Next)
	if b.Messages == b.Open && b.Opened != b.Next { // the entries between them were dropped or returned
		b.Opened = b.Next
		b.changed = true
	}
}

// openUpTo opens the entries before the sequence end, while the window has room.
func (u *update) openUpTo(b *backlog, end uint64) {
	if b.Messages == b.Open || !b.HasRoom() {
		return
	}
	must(ScanEntries(u.tx, b.number, max(b.Opened, b.Head), end, func(sequence uint64, e *Entry) bool {
		u.open(b, sequence, e)
		u.rows++
		return b.HasRoom()
	}))
}

// closeWindow takes a session offline. Its entries from the sequence unsent on were not sent.
func (u *update) closeWindow(b *backlog, unsent uint64) {
	lender{u}.leaveGroups(b)

	if unsent < b.Opened {
		must(ScanEntries(u.tx, b.number, unsent, b.Opened, func(sequence uint64, e *Entry) bool {
			entryTimers{u}.set(b.number, sequence, e)
			b.Open--
			b.OpenBytes -= e.bytes()
			return true
		}))
		b.Opened = unsent
		b.Head = unsent
		b.Oldest = min(b.Oldest, unsent)
		b.usedIDs = nil
	}
	b.Client = topology.Client{}
	b.Window = 0
	b.changed = true
}

// Ack is an operation that settles open entries. Even an empty one lets the session get more.
type Ack struct {
	Received []uint64 // the sequences that have their PUBREC
	Done     []uint64 // those that are acknowledged, or that the node has skipped
	Declined []uint64 // the borrowed ones that another member must take

	// Heard is a position after which the client has sent a packet, or 0. It shows that what looks like the client's
	// successor is another device.
	Heard uint64
}

// Fields defines the stored encoding.
func (a *Ack) Fields(c *record.Codec) {
	record.List(c, &a.Received, (*record.Codec).Uint)
	record.List(c, &a.Done, (*record.Codec).Uint)
}

func (u *update) acknowledge(b *backlog, a *Ack) {
	if a.Heard > b.Heard {
		b.Heard = a.Heard
		b.changed = true
	}

	for _, sequence := range a.Received { // only the PUBREL is ever repeated, so the content can go [MQTT-4.3.3-6]
		if e := u.entry(b, sequence); e != nil && sequence < b.Opened {
			received := Entry{Options: Options{QoS: e.QoS}, Received: true, ID: e.ID}
			u.remove(b, sequence, e)
			u.insert(b, sequence, &received)
			b.Open++
		}
	}
	for _, sequence := range a.Done {
		if e := u.entry(b, sequence); e != nil && sequence < b.Opened {
			u.remove(b, sequence, e)
		}
	}
	for _, sequence := range a.Declined {
		if e := u.entry(b, sequence); e != nil && e.Loan != nil {
			lender{u}.decline(b, e)
			u.remove(b, sequence, e)
		}
	}

	u.fillWindow(b)
	feeder{u, b}.continueUnordered()
	lender{u}.joinGroups(b)
}

// deleteBacklog deletes the row of a backlog, and as many of its entries as fit into the command.
func (u *update) deleteBacklog(b *backlog) {
	b.deleted = true
	if b.Messages > 0 {
		u.totals.Backlogs--
	}
	if !u.clear(b.number) {
		u.setTimer(u.now, timerClear, numberKey(b.number))
	}
}

// clear deletes some rows of a deleted backlog, and reports whether none is left.
func (u *update) clear(number uint64) (done bool) {
	start := numberKey(number)
	end := numberKey(number + 1)
	done = true
	must(statetable.Scan(u.tx, Entries, start, end, func(key []byte, e Entry) bool {
		done = !u.isSpent()
		if done {
			u.tx.DeleteFound(Entries, key)
			u.bodies.release(&e.Content)
			entryTimers{u}.cancel(number, numberIn(key[8:]), &e)
			u.totals.Messages--
			u.totals.Bytes -= e.idBytes()
			u.rows++
		}
		return done
	}))
	return done && stored.DeleteRows(u.tx, Unreleased, start, end, maxRows)
}
