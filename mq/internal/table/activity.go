package table

import (
	"encoding/binary"

	"nekoq/services/record"
	"nekoq/services/state"
)

// Totals holds the cumulative counters of a group.
type Totals struct{ Published, Delivered, Acked uint64 }

// ReadTotals returns the totals of all groups, by group number.
func ReadTotals(r state.Reader) map[uint64]Totals {
	all := map[uint64]Totals{}
	r.Scan(Counts, nil, nil, func(key, row []byte) bool {
		if c := (Count{}); c.decode(row) == nil {
			all[readGroup(key)] = Totals{Published: c.Published, Delivered: c.Taken, Acked: c.Acked}
		}
		return true
	})
	return all
}

// ListenerNodes returns the node of each lease of an AMQP listener.
func ListenerNodes(r state.Reader) map[uint64]string {
	nodes := map[uint64]string{}
	r.Scan(Listeners, nil, nil, func(node, lease []byte) bool {
		nodes[binary.BigEndian.Uint64(lease)] = string(node)
		return true
	})
	return nodes
}

// ScanHolds calls fn for each delivery record of a group until it returns false. unacknowledged
// reports whether the consumer still has the message.
func ScanHolds(r state.Reader, group uint64, fn func(consumer string, unacknowledged bool) bool) (err error) {
	prefix, now := groupPrefix(group), instantOf(r)
	r.Scan(Held, prefix, prefixEnd(prefix), func(_, row []byte) bool {
		var hold Hold
		if hold, err = record.Decode[Hold](row); err != nil {
			return false
		}
		return fn(hold.Member, !hold.Acked && !hold.Requeued && hold.timeLeft(now) > 0)
	})
	return err
}
