package table

import (
	"bytes"
	"strconv"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// Limits of one revision, which is one command. A change copies the old value into the history and its
// key into several rows, so a small delete or rollback request can write a lot of data.
const (
	MaxRevisionKeys     = 250_000
	MaxRevisionKeyBytes = 32 << 20
	MaxRevisionBytes    = state.MaxAtomicBytes // applies separately to new and old values

	// maxScannedKeys limits the keys that the conditions and ranges of a writing transaction read.
	maxScannedKeys = 5_000_000
)

// revisionSize sums the changes of one revision.
type revisionSize struct{ keys, keyBytes, newBytes, oldBytes int }

func (s *revisionSize) add(key []byte, newSize, oldSize int) {
	s.keys++
	s.keyBytes += len(key)
	s.newBytes += newSize
	s.oldBytes += oldSize
}

func (s *revisionSize) exceedsLimits() bool {
	return s.keys > MaxRevisionKeys || s.keyBytes > MaxRevisionKeyBytes || max(s.newBytes, s.oldBytes) > MaxRevisionBytes
}

// tooLarge reports whether the changes so far exceed the limits of one revision, so that a scan can stop early.
func (g *growth) tooLarge() bool { return g.size.exceedsLimits() && g.w.budgeted() }

func (g *growth) checkRevisionSize() error {
	if !g.tooLarge() {
		return nil
	}

	limit := strconv.Itoa(MaxRevisionBytes) + " bytes of new or old values"
	if g.size.keys > MaxRevisionKeys {
		limit = strconv.Itoa(MaxRevisionKeys) + " keys"
	} else if g.size.keyBytes > MaxRevisionKeyBytes {
		limit = strconv.Itoa(MaxRevisionKeyBytes) + " bytes of keys"
	}
	return errs.New(errs.TooLarge, "keys: the request changes more than %s, the limit for one revision; change fewer keys per request", limit).
		With(errs.Detail{Field: "keys", Limit: limit})
}

// checkScans rejects a transaction that would read more than maxScannedKeys while all other writes wait.
func checkScans(tx *state.Tx, t *api.Txn) error {
	if !tx.Budgeted() || scannedKeys(tx, t) <= maxScannedKeys {
		return nil
	}
	return errs.New(errs.TooLarge,
		"if, range: the conditions and ranges cover more than %d keys in total, the limit for a write transaction; use narrower ranges",
		maxScannedKeys).
		With(errs.Detail{Field: "if", Limit: strconv.Itoa(maxScannedKeys) + " keys"})
}

// scannedKeys uses the count index to sum the keys of the spans that a transaction may scan in full.
func scannedKeys(tx *state.Tx, t *api.Txn) (keys uint64) {
	count := func(span api.Span) {
		if !span.Single() && keys <= maxScannedKeys {
			start, end := span.Bounds()
			keys += liveCounts(tx).Count(tx, start, end)
		}
	}

	for i := range t.If {
		count(t.If[i].Span)
	}
	for _, ops := range [...][]api.Op{t.Then, t.Else} {
		for i := range ops {
			switch o := &ops[i]; {
			case o.Txn != nil:
				keys += scannedKeys(tx, o.Txn)
			case o.Range != nil && (hasFilters(o.Range) || needsSort(o.Range) || o.Range.Revision != 0):
				count(o.Range.Span)
			}
		}
	}
	return keys
}

// keyCost estimates the bytes of memory needed to delete keys, excluding their values.
func keyCost(keys, keyBytes int) int { return 256*keys + 4*keyBytes }

// weighKey is the cost of deleting a key when its lease ends.
func weighKey(r state.Reader, key []byte) int {
	row, _ := r.Get(TableKV, key)
	return keyCost(1, len(key)) + len(row)
}

// SpanCost estimates the bytes of memory needed by a command that changes every key in span.
func SpanCost(v *state.View, span api.Span) int {
	start, end := span.Bounds()
	sum := v.Frozen(IndexCount).(*Counts).Sum(v, start, end)
	return keyCost(int(sum.Keys), 0) + int(sum.Bytes)
}

// FitsRevision reports whether one revision can delete a span.
func FitsRevision(r state.Reader, span api.Span) (fits bool, err error) {
	var size revisionSize
	start, end := span.Bounds()
	err = VisibleRange(state.ReadHeads(r, true), start, end, func(k []byte, rec *Record) bool {
		size.add(k, 0, len(rec.Value))
		return !size.exceedsLimits()
	})
	return !size.exceedsLimits(), err
}

// CutSpan returns the first key of span that a delete cannot reach within state.CommandBudget, or nil if
// the whole span fits.
func CutSpan(r state.Reader, span api.Span) (cut []byte, err error) {
	cost := 0
	start, end := span.Bounds()
	err = VisibleRange(state.ReadHeads(r, true), start, end, func(k []byte, rec *Record) bool {
		if cost >= state.CommandBudget {
			cut = bytes.Clone(k)
		}
		cost += keyCost(1, len(k)) + len(rec.Value)
		return cut == nil
	})
	return cut, err
}
