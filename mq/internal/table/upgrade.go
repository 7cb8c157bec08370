package table

import (
	"encoding/binary"

	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Before cluster version 2, KindCome and KindSweep have no budget in bytes and copy the body of each
// dead letter. So during a rolling upgrade the leader estimates what they would copy, and proposes
// only those that stay within state.MaxAtomicBytes.

// expiryMargin covers the messages that expire between the estimate and the command, in milliseconds.
const expiryMargin = 1_000

// NextDueCommand returns the command that fires the timers due at now, or as many of them as fit. The
// payload is nil if even the first timers have to wait for cluster version 2.
func NextDueCommand(v *state.View, now uint64) (command.Kind, record.Fields) {
	if v.ClusterVersion() >= 2 {
		return KindCome, &FireTimers{Now: now}
	}

	first, _ := NextDue(v)
	var (
		rows, size int
		overAt     uint64 // time of the row at which size exceeds the limit
		sweepGroup uint64 // a group whose expiry fits into a command of its own
		swept      = map[uint64]bool{}
	)
	v.Scan(Due, nil, dueKey(now+1, 0, nil), func(k, _ []byte) bool {
		switch kind, key := k[8], k[9:]; kind {
		case dueDelivery:
			row, _ := v.Get(Delayed, key)
			size += len(row)
		case dueCheckBack:
			row, _ := v.Get(Prepared, key)
			size += len(row)
		case dueExpiry:
			if group := readGroup(key); !swept[group] {
				groupBytes, progresses := sweepBytes(v, group, now)
				if sweepGroup == 0 && progresses && groupBytes <= state.MaxAtomicBytes {
					sweepGroup = group
				}
				swept[group], size = true, size+groupBytes
			}
		}

		if size > state.MaxAtomicBytes {
			overAt = binary.BigEndian.Uint64(k)
		}
		rows++
		return rows < maxRowsPerCommand && overAt == 0
	})

	switch {
	case overAt == 0:
		return KindCome, &FireTimers{Now: now}
	case overAt > first:
		return KindCome, &FireTimers{Now: overAt - 1}
	case sweepGroup != 0:
		return KindSweep, &Sweep{Group: sweepGroup}
	}
	return 0, nil
}

// CanSweep reports whether the leader may propose KindSweep for a group at now.
func CanSweep(v *state.View, group, now uint64) bool {
	if v.ClusterVersion() >= 2 {
		return true
	}
	size, _ := sweepBytes(v, group, now)
	return size <= state.MaxAtomicBytes
}

// sweepBytes estimates the bytes that a sweep of a group copies into dead letters. progresses reports
// whether the sweep is certain to remove at least one message.
func sweepBytes(v *state.View, group, now uint64) (size int, progresses bool) {
	topology := ReadTopology(v)
	g, exists := topology.GetGroupByNumber(group)
	if queue, _ := topology.GetQueue(g.Queue); !exists || queue.DropDead {
		return 0, false
	}

	_, clock := leasetable.Clock(v)
	busy, deadLettered := map[uint64]bool{}, 0
	prefix := groupPrefix(group)
	v.Scan(Messages, prefix, prefixEnd(prefix), func(k, row []byte) bool {
		entry, _ := decodeEntry(row) // the applier reports a damaged row
		hold, held, _ := readRow[Hold](v, Held, k)
		switch {
		case held && hold.LeaseDeadline > clock:
			busy[entry.Order] = entry.Order != 0
			return true
		case held && hold.Final:
			progresses = true
		case busy[entry.Order]:
			return true
		case entry.Expires == 0 || entry.Expires > now+expiryMargin:
			return held // a sweep's scan stops here, but expired final holds may follow an expired hold
		default:
			progresses = progresses || entry.Expires <= now
		}

		size += int(entry.Bytes)
		deadLettered++
		return deadLettered < maxRowsPerCommand
	})
	return size, progresses
}
