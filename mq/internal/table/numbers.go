package table

import (
	"encoding/binary"

	"nekoq/services/state"
)

// nextNumber allocates the number of a new group or topic. Numbers are never reused, because rows of a
// deleted group or topic may still exist.
func nextNumber(tx *state.Tx) uint64 {
	key := []byte("next")
	number := uint64(1)
	if row, ok := tx.Get(Numbers, key); ok {
		number = binary.BigEndian.Uint64(row)
	}
	tx.Put(Numbers, key, binary.BigEndian.AppendUint64(nil, number+1))
	return number
}

// AMQP clients may declare a queue for each request, which would use up the 4 bytes of a number within
// weeks. The groups of their queues therefore cycle through a range of their own, as process IDs do. An old
// receipt cannot match a message of a later group, because its token is a store revision.
const (
	firstCyclicNumber = 3 << 30
	cyclicNumbers     = 1<<30 - 1 // the last number belongs to the default exchange

	// minReuseDistance is the least number of steps between a deletion and the reuse of its number. Timers,
	// forwarded dead letters and requests in flight may briefly refer to a deleted group.
	minReuseDistance = 1 << 20
)

const cycleKey = "cycle" // in Numbers: the offset of the next cyclic number

func cycleOffset(tx *state.Tx) uint64 {
	if row, ok := tx.Get(Numbers, []byte(cycleKey)); ok {
		return binary.BigEndian.Uint64(row)
	}
	return 0
}

// nextCyclicNumber allocates the number of a declared queue's default group.
func nextCyclicNumber(tx *state.Tx) uint64 {
	offset := cycleOffset(tx)
	for numberInUse(tx, firstCyclicNumber+offset) {
		offset = (offset + 1) % cyclicNumbers
	}
	tx.Put(Numbers, []byte(cycleKey), binary.BigEndian.AppendUint64(nil, (offset+1)%cyclicNumbers))
	return firstCyclicNumber + offset
}

func numberInUse(tx *state.Tx, number uint64) bool {
	_, leaving := tx.Get(Leaving, groupPrefix(number))
	_, retired := tx.Get(RetiredNumbers, groupPrefix(number))
	return leaving || retired || groupExists(tx, number)
}

// retireNumber prevents the reuse of a deleted group's number in the rare cases where it would be unsafe.
func retireNumber(tx *state.Tx, number uint64, count *Count) {
	distance := (number - firstCyclicNumber + cyclicNumbers - cycleOffset(tx)) % cyclicNumbers
	if count.Delayed+count.Prepared > 0 || distance < minReuseDistance {
		tx.Put(RetiredNumbers, groupPrefix(number), nil)
	}
}
