package format3

import (
	"encoding/binary"
	"errors"
	"slices"

	"nekoq/services/record"
)

// Flags of a key's record.
const (
	flagDeleted  = 1 << 0
	flagLinks    = 1 << 2
	newFlagLinks = 1 << 1
)

// convertRecord converts one version of a key. It drops the leading version byte and moves flagLinks to
// its new bit. The other fields are only validated.
func convertRecord(value []byte) ([]byte, error) {
	row, err := cutVersion(value, 1)
	if err != nil {
		return nil, err
	}

	r := record.NewReader(row)
	flags := r.Flags(flagDeleted | flagLinks)
	newFlags := flags & flagDeleted
	if mod, age := r.Uint(), r.Uint(); age > mod {
		r.Fail("the key was created before the store")
	}
	if flags&flagLinks != 0 {
		newFlags |= newFlagLinks
		r.Bytes()
	}
	skipVarints(&r, 5) // version, lease, two times, store revision
	r.Bytes()          // actor
	r.Rest()           // value
	if err := r.Err("a key version"); err != nil {
		return nil, err
	}

	return slices.Concat([]byte{newFlags}, row[1:]), nil
}

// keepHistoryIndexRow validates a row of the history index, whose encoding is unchanged.
func keepHistoryIndexRow(value []byte) ([]byte, error) {
	r := record.NewReader(value)
	skipVarints(&r, 3)
	r.Rest()
	return value, r.Err("its value")
}

// kvConverter converts the key-value store's change log, and then the totals that depend on it.
type kvConverter struct {
	// savedBytes is how much the conversion has shrunk the change log. The stored size of the history
	// must shrink by as much, because compaction subtracts each row's size from it.
	savedBytes uint64
}

// Kinds of a change.
const (
	changePut    = 1
	changeDelete = 2
)

// convertChange converts the records in a row of the change log: the tombstone of a delete, and
// the version that the change superseded.
func (kv *kvConverter) convertChange(value []byte) ([]byte, error) {
	r := record.NewReader(value)
	kind, key := r.Byte(), r.Bytes()
	var tombstone []byte
	if kind == changeDelete {
		tombstone = r.Bytes()
	} else if kind != changePut {
		r.Fail("it is neither a put nor a delete")
	}
	back, superseded := r.Uint(), r.Rest()
	err := r.Err("a change")
	if err != nil {
		return nil, err
	}

	out := record.AppendBytes(append(make([]byte, 0, len(value)), kind), key)
	if kind == changeDelete {
		if tombstone, err = convertRecord(tombstone); err != nil {
			return nil, err
		}
		out = record.AppendBytes(out, tombstone)
	}
	if len(superseded) > 0 {
		if superseded, err = convertRecord(superseded); err != nil {
			return nil, err
		}
	}
	out = append(record.AppendUints(out, back), superseded...)

	kv.savedBytes += uint64(len(value) - len(out))
	return out, nil
}

// convertMeta converts the row of revisions and totals: nine big-endian numbers, of which a row may lack the last four.
func (kv *kvConverter) convertMeta(value []byte) ([]byte, error) {
	row, err := cutVersion(value, 1)
	if err != nil {
		return nil, err
	}
	out := make([]byte, 9*8)
	if len(row) < 5*8 || len(row) > len(out) || len(row)%8 != 0 {
		return nil, errors.New("it does not have five to nine numbers")
	}
	copy(out, row)

	historyBytes := out[5*8:]
	total := binary.BigEndian.Uint64(historyBytes)
	binary.BigEndian.PutUint64(historyBytes, total-min(total, kv.savedBytes))
	return out, nil
}
