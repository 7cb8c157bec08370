package connect

import (
	"bytes"
	"slices"

	"github.com/zeebo/xxh3"

	"nekoq/pipelines/connector"
	"nekoq/services/record"
)

const (
	// ledgerTag tells a ledger from what a task stores for a transactional sink.
	ledgerTag = "L"
	// maxLedgerEntries keeps a ledger within the 64 KiB of api.Checkpoint.Delivery.
	maxLedgerEntries = 3000
	// maxLedgerMisses is the number of batches after which a ledger stops expecting its records. A source may never
	// return one again, such as a copied row that was deleted meanwhile.
	maxLedgerMisses = 1000
)

// ledger is what a task with an at-least-once sink stores beside its position.
//
// A source has positions only between batches, and a batch that is read again may have other bounds, contents and
// order. So the records that are done beyond the position are stored as fingerprints, and each entry skips one record.
// A missing entry can only repeat a record.
type ledger struct {
	Entries []fingerprint
	Misses  uint64 // batches in a row that had none of the entries
	Pause   pause
}

// Fields is the stored form.
func (l *ledger) Fields(c *record.Codec) {
	record.List(c, &l.Entries, func(c *record.Codec, f *fingerprint) {
		c.Uint(&f.id)
		c.Uint(&f.content)
	})
	c.Uint(&l.Misses)
	l.Pause.Fields(c)
}

func (l *ledger) encode() []byte {
	if len(l.Entries) == 0 && l.Pause == (pause{}) {
		return nil
	}
	return record.Append([]byte(ledgerTag), l)
}

// decodeDelivery returns the zero value for a delivery that is damaged, or has another tag.
func decodeDelivery[T any, P record.Pointer[T]](tag string, delivery []byte) (zero T, ok bool) {
	if fields, ok := bytes.CutPrefix(delivery, []byte(tag)); ok {
		if decoded, err := record.Decode[T, P](fields); err == nil {
			return decoded, true
		}
	}
	return zero, false
}

// take removes one entry, and reports whether there was one.
func (l *ledger) take(f fingerprint) bool {
	i := slices.Index(l.Entries, f)
	if i >= 0 {
		l.Entries, l.Misses = slices.Delete(l.Entries, i, i+1), 0
	}
	return i >= 0
}

// forget removes the entries of all versions of a record.
func (l *ledger) forget(f fingerprint) {
	l.Entries = slices.DeleteFunc(l.Entries, func(entry fingerprint) bool { return entry.id == f.id })
}

// fingerprint identifies a record of the source, or one of the results that the steps make of it.
type fingerprint struct{ id, content uint64 }

// with returns a fingerprint that also covers the data and the headers of a record, in any order of the headers.
func (f fingerprint) with(r *connector.Record) fingerprint {
	for _, h := range r.Headers {
		f.content += xxh3.HashStringSeed(h.Value, xxh3.HashString(h.Name))
	}
	f.content = xxh3.HashSeed(r.Data, f.content)
	return f
}
