package leasetable

import "nekoq/services/state"

// KeyRange returns the least and the greatest key of a lease, without reading those between them. ok is
// false if the lease has no keys, or a key of another owner than o. The keys must not be modified.
func KeyRange(r state.Reader, id uint64, o Owner) (least, greatest []byte, ok bool) {
	l, ok := getLease(r, id)
	if !ok {
		return nil, nil, false
	}

	first := l.inline
	last := l.inline
	if l.hasOverflow {
		include := func(row, _ []byte) bool {
			a := attachment{Owner(row[8]), row[9:]}
			if first.Key == nil || first.compare(a.Owner, a.Key) > 0 {
				first = a
			}
			if last.Key == nil || last.compare(a.Owner, a.Key) < 0 {
				last = a
			}
			return false
		}
		r.Scan(TableAttached, idKey(id), idKey(id+1), include)
		r.ScanReverse(TableAttached, idKey(id), idKey(id+1), include)
	}
	return first.Key, last.Key, first.Key != nil && first.Owner == o && last.Owner == o
}
