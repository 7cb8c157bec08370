// Package table holds the replicated part of re-encryption: the command that replaces rows encrypted with
// an older cluster key, and the record of completion. Only package reseal imports it.
package table

import (
	"bytes"
	"crypto/sha256"

	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The table and the command.
const (
	Sealed    state.TableID = 0x3e   // "key" → ID of the key that encrypts all secrets
	KindRenew command.Kind  = 0x0500 // Renewal → nothing
)

var doneKey = []byte("key")

// Row is a compare-and-swap of one row in any table.
type Row struct {
	Table   state.TableID
	Key     []byte
	OldHash []byte // RowHash of the expected value
	New     []byte
}

// Renewal is the payload of KindRenew.
type Renewal struct {
	Rows      []Row
	DoneKeyID string // ID of the key that now encrypts all secrets; "" until then
}

// Fields defines the stored encoding.
func (r *Renewal) Fields(c *record.Codec) {
	record.List(c, &r.Rows, func(c *record.Codec, r *Row) {
		record.Uint(c, &r.Table)
		c.Bytes(&r.Key)
		c.Bytes(&r.OldHash)
		c.Bytes(&r.New)
	})
	c.String(&r.DoneKeyID)
}

// Register declares the table and the applier.
func Register(reg *state.Registry) {
	reg.Table(Sealed, "sealed_with")
	reg.Handle(KindRenew, "reseal", 1, statetable.Decoded(applyRenew))
	reg.Unaudited("re-encryption does not change the plaintext", KindRenew)
}

// RowHash returns the hash that detects a concurrent change of a row.
func RowHash(row []byte) []byte {
	sum := sha256.Sum256(row)
	return sum[:16]
}

// Done returns the ID of the last key for which re-encryption completed, or "".
func Done(r state.Reader) string {
	id, _ := r.Get(Sealed, doneKey)
	return string(id)
}

// applyRenew replaces the rows that are unchanged since they were read. A changed row either uses the
// newest key already, or is found by the next pass.
func applyRenew(tx *state.Tx, p Renewal) ([]byte, error) {
	for _, r := range p.Rows {
		if old, ok := tx.Get(r.Table, r.Key); ok && bytes.Equal(RowHash(old), r.OldHash) {
			tx.Put(r.Table, r.Key, r.New)
		}
	}
	if p.DoneKeyID != "" {
		tx.Put(Sealed, doneKey, []byte(p.DoneKeyID))
	}
	return nil, nil
}
