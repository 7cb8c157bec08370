package queuetable

import (
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Count is a row of Counts: the counters of a group. A topic's row counts the delayed and prepared
// messages that no group waits for.
type Count struct {
	Messages  uint64 // ready or held
	Bytes     uint64 // size of the ready, held and delayed messages
	Held      uint64
	Delayed   uint64 // not due yet
	Dead      uint64
	Published uint64 // this and the following counters are cumulative
	Taken     uint64
	Acked     uint64
	Expired   uint64
	Dropped   uint64 // only drop raises it
	CountV2
	DataBytes uint64 // sum of Entry.DataBytes
	Forwarded uint64 // dead letters that an exchange has passed on; cumulative

	RetriedBytes uint64 // sum of DeadLetter.RetriedBytes

	Drops Drops

	Expendable, ExpendableBytes uint64 // rows of DeadExpendable; included in DeadListed and DeadBytes
}

// Unconsumed returns how many messages have left the group without an acknowledgement.
func (c *Count) Unconsumed() uint64 { return c.Dropped + c.Forwarded }

// CountV2 holds the counters added in cluster version 2. They omit messages that were prepared, delayed
// or dead-lettered before the upgrade.
type CountV2 struct {
	Prepared, PreparedBytes uint64
	DelayedListed           uint64 // rows of DelayedFor
	DeadListed, DeadBytes   uint64 // rows of DeadOrder
	DeadDropped             uint64 // total dropped by limits or retention; included in Dropped
	DeadDue                 uint64 // time of the group's dueDead row, 0 for none
}

func (c *Count) decode(row []byte) error {
	r := record.NewReader(row)
	r.Uints(&c.Messages, &c.Bytes, &c.Held, &c.Delayed, &c.Dead, &c.Published, &c.Taken, &c.Acked, &c.Expired, &c.Dropped)
	if r.Len() > 0 {
		r.Uints(&c.Prepared, &c.PreparedBytes, &c.DelayedListed, &c.DeadListed, &c.DeadBytes, &c.DeadDropped, &c.DeadDue)
	}
	if r.Len() > 0 {
		c.DataBytes = r.Uint()
	}
	if r.Len() > 0 {
		c.Forwarded = r.Uint()
	}
	if r.Len() > 0 {
		c.RetriedBytes = r.Uint()
	}
	if r.Len() > 0 {
		c.Drops.decode(&r)
	}
	if r.Len() > 0 {
		r.Uints(&c.Expendable, &c.ExpendableBytes)
	}
	return r.Err("the counters of a consumer group")
}

// ReadCount returns a group's counters. Held counts only the messages that are in flight or in a retry
// delay now, whereas the stored counter also includes expired holds.
func ReadCount(v *state.View, group uint64) Count {
	count := StoredCount(v, group)
	if count.Held > 0 {
		count.Held = min(count.Held, v.Frozen(IndexWork).(*workIndex).countHeld(group, instantOf(v)))
	}
	return count
}

// ListNonEmptyGroups returns the numbers of the groups that have messages or dead letters.
func ListNonEmptyGroups(r state.Reader) (groups []uint64) {
	r.Scan(Counts, nil, nil, func(key, row []byte) bool {
		if c := (Count{}); c.decode(row) == nil && c.Messages+c.Delayed+c.Prepared+c.Dead > 0 {
			groups = append(groups, stored.ReadGroup(key))
		}
		return true
	})
	return groups
}

// Totals holds the cumulative counters of a group.
type Totals struct{ Published, Delivered, Acked uint64 }

// ReadTotals returns the totals of all groups, by group number.
func ReadTotals(r state.Reader) map[uint64]Totals {
	all := map[uint64]Totals{}
	r.Scan(Counts, nil, nil, func(key, row []byte) bool {
		if c := (Count{}); c.decode(row) == nil {
			all[stored.ReadGroup(key)] = Totals{Published: c.Published, Delivered: c.Taken, Acked: c.Acked}
		}
		return true
	})
	return all
}

// StoredCount returns the row of a group or topic. Its Held includes expired holds.
func StoredCount(r state.Reader, group uint64) (c Count) {
	row, ok := r.Get(Counts, stored.GroupPrefix(group))
	if !ok {
		return c
	}
	if err := c.decode(row); err != nil {
		if _, applying := r.(*state.Tx); applying {
			panic(err) // corrupt row: the state machine stops the node
		}
	}
	return c
}

func (c *Count) write(tx *state.Tx, group uint64) {
	c.chargeHost(tx, group)

	// The row ends with its last part that is not zero.
	hasExpendable := c.Expendable != 0
	hasDrops := c.Drops != Drops{} || hasExpendable
	hasRetriedBytes := c.RetriedBytes != 0 || hasDrops
	hasForwarded := c.Forwarded != 0 || hasRetriedBytes
	hasDataBytes := c.DataBytes != 0 || hasForwarded

	row := record.AppendUints(make([]byte, 0, 40), c.Messages, c.Bytes, c.Held,
		c.Delayed, c.Dead, c.Published, c.Taken, c.Acked, c.Expired, c.Dropped)
	if c.CountV2 != (CountV2{}) || hasDataBytes {
		row = record.AppendUints(row, c.Prepared, c.PreparedBytes, c.DelayedListed, c.DeadListed, c.DeadBytes, c.DeadDropped, c.DeadDue)
	}
	if hasDataBytes {
		row = record.AppendUints(row, c.DataBytes)
	}
	if hasForwarded {
		row = record.AppendUints(row, c.Forwarded)
	}
	if hasRetriedBytes {
		row = record.AppendUints(row, c.RetriedBytes)
	}
	if hasDrops {
		row = c.Drops.append(row)
	}
	if hasExpendable {
		row = record.AppendUints(row, c.Expendable, c.ExpendableBytes)
	}
	tx.Put(Counts, stored.GroupPrefix(group), row)
}

// countCache holds the counters of the groups that a command changes, in order of first use. Most
// commands touch one group, and a short linear search is faster than a map.
type countCache struct {
	groups []groupCount
	others map[uint64]*Count // the groups after the first searchedCounts
}

const searchedCounts = 16

type groupCount struct {
	group uint64
	count *Count
}

func (c *countCache) get(tx *state.Tx, group uint64) *Count {
	for _, g := range c.groups[:min(len(c.groups), searchedCounts)] {
		if g.group == group {
			return g.count
		}
	}
	if count, ok := c.others[group]; ok {
		return count
	}

	count := StoredCount(tx, group)
	if len(c.groups) == searchedCounts {
		c.others = map[uint64]*Count{}
	}
	if c.others != nil {
		c.others[group] = &count
	}
	c.groups = append(c.groups, groupCount{group, &count})
	return &count
}

// write stores the counters. If ready is set, it also wakes the consumers that wait on these groups.
func (c *countCache) write(tx *state.Tx, ready bool) {
	for _, g := range c.groups {
		g.count.write(tx, g.group)
		if ready {
			EmitReady(tx, g.group)
		}
	}
}
