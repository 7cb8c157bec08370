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
