package format3

import (
	"encoding/binary"

	"nekoq/services/record"
)

// Flags of a lease.
const (
	leaseAuto = 1 << iota
	leaseHoldsKey
	leaseHasMoreKeys
)

// convertLease drops the version byte, and adds a length prefix to the trailing metadata.
func convertLease(value []byte) ([]byte, error) {
	row, err := cutVersion(value, 2)
	if err != nil {
		return nil, err
	}

	r := record.NewReader(row)
	flags := r.Flags(leaseAuto | leaseHoldsKey | leaseHasMoreKeys)
	r.Byte()           // owner
	skipVarints(&r, 3) // TTL, deadline, revision of the grant
	if flags&leaseHoldsKey != 0 {
		r.Byte() // the key's owner
		if r.Bytes() == nil {
			r.Fail("its attached key is empty")
		}
	}
	head := len(row) - r.Len()
	metadata := r.Rest()

	return record.AppendBytes(row[:head:head], metadata), r.Err("a lease")
}

// convertLeaseClock turns the step number and the clock into varints.
func convertLeaseClock(value []byte) ([]byte, error) {
	if _, err := keepSized(16)(value); err != nil {
		return nil, err
	}
	return record.AppendUints(nil, binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])), nil
}
