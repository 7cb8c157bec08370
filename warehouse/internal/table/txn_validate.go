package table

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// CheckTxn rejects a transaction that could write a key twice or has more than maxOps operations. A
// nested transaction's operations count together with those of the enclosing levels.
func CheckTxn(t *api.Txn, maxOps int) error {
	if err := countOps(t, maxOps, maxOps); err != nil {
		return err
	}
	return CheckKeys(t)
}

// CheckKeys rejects a transaction that could write a key twice.
func CheckKeys(t *api.Txn) error {
	for _, ops := range [...][]api.Op{t.Then, t.Else} {
		if len(ops) == 1 && ops[0].Txn == nil {
			continue
		}
		if _, err := collectWrites(ops); err != nil {
			return err
		}
	}
	return nil
}

func countOps(t *api.Txn, remaining, maxOps int) error {
	n := max(len(t.If), len(t.Then), len(t.Else))
	if n > remaining {
		return errs.New(errs.TooManyOps, "the transaction has more than %d operations or conditions", maxOps).
			With(errs.Detail{Field: "operations", Limit: strconv.Itoa(maxOps)})
	}

	for _, ops := range [][]api.Op{t.Then, t.Else} {
		for i := range ops {
			if ops[i].Txn != nil {
				if err := countOps(ops[i].Txn, remaining-n, maxOps); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// writeSet holds the keys that operations put, both in order and as a set, and the spans that they delete.
type writeSet struct {
	keys    []string
	set     map[string]struct{}
	dels    []api.Span
	deleted spanSet // dels, merged for lookups
}

func (w *writeSet) has(key string) bool {
	_, ok := w.set[key]
	return ok
}

func (w *writeSet) remove(spans ...api.Span) {
	if len(spans) > 0 {
		w.dels = append(w.dels, spans...)
		w.deleted = newSpanSet(w.dels)
	}
}

// put adds a key. It returns an error if the key is already put or deleted.
func (w *writeSet) put(key string) error {
	if w.has(key) || w.deleted.has(key) {
		return duplicateKeyError(key)
	}
	if w.set == nil {
		w.set = make(map[string]struct{})
	}
	w.keys = append(w.keys, key)
	w.set[key] = struct{}{}
	return nil
}

// collectWrites returns the write set of ops. A key may be put only once, and not if the transaction also
// deletes it. The two branches of a nested transaction do not conflict with each other.
func collectWrites(ops []api.Op) (w writeSet, err error) {
	var spans []api.Span
	for i := range ops {
		if d := ops[i].Delete; d != nil {
			spans = append(spans, d.Span)
		}
	}
	w.remove(spans...)

	for i := range ops {
		if t := ops[i].Txn; t != nil {
			if err := w.addNested(t); err != nil {
				return w, err
			}
		}
	}

	for i := range ops {
		if p := ops[i].Put; p != nil {
			if err := w.put(string(p.Key)); err != nil {
				return w, err
			}
		}
	}
	return w, nil
}

func (w *writeSet) addNested(t *api.Txn) error {
	then, err := collectWrites(t.Then)
	if err != nil {
		return err
	}
	otherwise, err := collectWrites(t.Else)
	if err != nil {
		return err
	}

	dels := slices.Concat(then.dels, otherwise.dels)
	if deleted := newSpanSet(dels); len(deleted) > 0 { // check against the puts of sibling transactions
		for _, k := range w.keys {
			if deleted.has(k) {
				return duplicateKeyError(k)
			}
		}
	}

	// Only one branch runs, so both may write the same key.
	for _, k := range then.keys {
		if err := w.put(k); err != nil {
			return err
		}
	}
	for _, k := range otherwise.keys {
		if then.has(k) {
			continue
		}
		if err := w.put(k); err != nil {
			return err
		}
	}

	w.remove(dels...)
	return nil
}

// spanSet holds sorted and merged spans, so that a lookup is a binary search however many deletes a transaction has.
type spanSet []bounds

type bounds struct{ start, end []byte } // a nil end is unbounded

func newSpanSet(spans []api.Span) spanSet {
	all := make([]bounds, 0, len(spans))
	for _, s := range spans {
		if start, end := s.Bounds(); end == nil || bytes.Compare(start, end) < 0 {
			all = append(all, bounds{start, end})
		}
	}
	if len(all) == 0 {
		return nil
	}

	// Merge overlapping and adjacent spans.
	slices.SortFunc(all, func(a, b bounds) int { return bytes.Compare(a.start, b.start) })
	out := all[:1]

	for _, b := range all[1:] {
		last := &out[len(out)-1]
		switch {
		case last.end == nil:
			return out
		case bytes.Compare(b.start, last.end) > 0:
			out = append(out, b)
		case b.end == nil || bytes.Compare(b.end, last.end) > 0:
			last.end = b.end
		}
	}
	return out
}

func (s spanSet) has(key string) bool {
	at, exact := slices.BinarySearchFunc(s, key, func(b bounds, k string) int { return strings.Compare(string(b.start), k) })
	if !exact {
		at--
	}
	return at >= 0 && (s[at].end == nil || key < string(s[at].end))
}

func duplicateKeyError(key string) error {
	return errs.New(errs.DuplicateKey, "key: %q is written twice in the transaction", key).
		With(errs.Detail{Field: "key", Value: key[:min(len(key), 64)]})
}
