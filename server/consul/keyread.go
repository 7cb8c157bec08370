package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"nekoq/internal/consulkv"
	"nekoq/services/auth"
	keys "nekoq/warehouse/api"
)

// readKeys reads the state of the named keys at one revision. The list also has an element for each key
// that does not exist.
func (s *Door) readKeys(ctx context.Context, names []string, stale bool) (list []*keyState, revision uint64, err error) {
	ranges := make([]keys.Span, len(names))
	for i, name := range names {
		ranges[i] = keys.One([]byte(name))
	}

	existing, found, revision, err := s.readStates(ctx, ranges, stale)
	if err != nil {
		return nil, 0, err
	}

	for _, ks := range existing {
		found[ks.key] = ks
	}
	for _, name := range names {
		list = append(list, cmp.Or(found[name], &keyState{key: name}))
	}
	return list, revision, nil
}

// readTree reads the state of the existing keys in ranges, sorted by name.
func (s *Door) readTree(ctx context.Context, ranges []keys.Span, stale bool) (list []*keyState, revision uint64, err error) {
	list, _, revision, err = s.readStates(ctx, ranges, stale)

	// This takes one pass, unless the ranges are out of order or overlap.
	slices.SortFunc(list, func(a, b *keyState) int { return strings.Compare(a.key, b.key) })
	list = slices.CompactFunc(list, func(a, b *keyState) bool { return a.key == b.key })
	return list, revision, err
}

// readStates reads the keys in ranges at one revision, each with its metadata and lock. existing is in the
// order of the ranges. described has the keys with metadata or a lock, even if another API has deleted their
// values. Most keys have neither, so a listing needs no map of all keys.
func (s *Door) readStates(
	ctx context.Context, ranges []keys.Span, stale bool,
) (existing []*keyState, described map[string]*keyState, revision uint64, err error) {
	described = map[string]*keyState{}
	describe := func(key string) *keyState {
		if described[key] == nil {
			described[key] = &keyState{key: key}
		}
		return described[key]
	}

	revision, err = s.scan(ctx, withMetaAndLocks(ranges), keys.RangeRequest{Stale: stale}, func(kv *keys.KV) {
		name := string(kv.Key)
		if key, ok := strings.CutPrefix(name, consulkv.MetaPrefix); ok {
			describe(key).metaKV = kv
			_ = json.Unmarshal(kv.Value, &describe(key).meta) // another API may have written invalid JSON
		} else if key, ok := strings.CutPrefix(name, consulkv.LockPrefix); ok {
			describe(key).lock = kv
		} else {
			existing = append(existing, &keyState{key: name, value: kv})
		}
	})
	if err != nil {
		return nil, nil, 0, err
	}

	for i, plain := range existing {
		ks := described[plain.key]
		if ks == nil {
			continue
		}
		ks.value, existing[i] = plain.value, ks
		if !ks.lostLock() || ks.meta.Rewritten {
			continue
		}
		lock := []keys.Span{keys.One([]byte(consulkv.LockPrefix + ks.key))}
		if ks.released, ks.compact, err = s.lastChange(ctx, lock, ks.value.ModRevision, revision); err != nil {
			return nil, nil, 0, err
		}
	}
	return existing, described, revision, nil
}

// scan calls visit with the stored keys in ranges, all read at one revision and with the given options.
func (s *Door) scan(ctx context.Context, ranges []keys.Span, options keys.RangeRequest, visit func(*keys.KV)) (revision uint64, err error) {
	for part := range slices.Chunk(ranges, maxTxnOps) {
		t := &keys.Txn{}
		for _, sp := range part {
			req := options
			req.Span, req.Revision, req.SkipCount = sp, revision, true
			t.Then = append(t.Then, keys.Op{Range: &req})
		}
		res, err := s.calls.txn(ctx, t)
		if err != nil {
			return 0, err
		}

		revision = cmp.Or(revision, res.Revision)
		for _, op := range res.Ops {
			for i := range op.Range.Items {
				visit(&op.Range.Items[i])
			}
		}
	}
	return revision, nil
}

// visibleSpans returns the ranges of the keys that start with prefix and that the caller may read. If
// there are none, it returns the whole prefix, so that reading it fails with the reason.
func (s *Door) visibleSpans(ctx context.Context, prefix string) []keys.Span {
	all := prefixSpans(prefix)
	policy, ok := s.deps.Auth.(auth.Policy)
	if !ok || policy.IsOff() {
		return all
	}

	var visible []keys.Span
	for _, sp := range all {
		need := keys.OnKeys(auth.Read, sp)
		if auth.May(ctx, policy, []auth.Demand{need}) {
			visible = append(visible, sp)
			continue
		}
		for _, names := range policy.See(auth.FromContext(ctx), need) {
			part := keys.Span{Key: []byte(names.From), End: []byte(names.To)}
			if names.To == "" {
				part.End = sp.End
			}
			visible = append(visible, part)
		}
	}

	if len(visible) == 0 {
		return all
	}
	return visible
}
