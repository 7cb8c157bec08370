package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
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

	found, revision, err := s.readStates(ctx, ranges, stale)
	for _, name := range names {
		list = append(list, cmp.Or(found[name], &keyState{key: name}))
	}
	return list, revision, err
}

// readTree reads the state of the existing keys in ranges, sorted by name.
func (s *Door) readTree(ctx context.Context, ranges []keys.Span, stale bool) (list []*keyState, revision uint64, err error) {
	found, revision, err := s.readStates(ctx, ranges, stale)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name].value != nil {
			list = append(list, found[name])
		}
	}
	return list, revision, err
}

// readStates reads the keys in ranges at one revision, each with its metadata and lock.
func (s *Door) readStates(ctx context.Context, ranges []keys.Span, stale bool) (found map[string]*keyState, revision uint64, err error) {
	found = map[string]*keyState{}
	stateOf := func(key string) *keyState {
		if found[key] == nil {
			found[key] = &keyState{key: key}
		}
		return found[key]
	}

	revision, err = s.scan(ctx, withMetaAndLocks(ranges), keys.RangeRequest{Stale: stale}, func(kv *keys.KV) {
		name := string(kv.Key)
		if key, ok := strings.CutPrefix(name, consulkv.MetaPrefix); ok {
			stateOf(key).metaKV = kv
			_ = json.Unmarshal(kv.Value, &stateOf(key).meta) // another API may have written invalid JSON
		} else if key, ok := strings.CutPrefix(name, consulkv.LockPrefix); ok {
			stateOf(key).lock = kv
		} else {
			stateOf(name).value = kv
		}
	})
	if err != nil {
		return nil, 0, err
	}

	for _, ks := range found {
		if !ks.lostLock() || ks.meta.Rewritten {
			continue
		}
		lock := []keys.Span{keys.One([]byte(consulkv.LockPrefix + ks.key))}
		if ks.released, ks.compact, err = s.lastChange(ctx, lock, ks.value.ModRevision, revision); err != nil {
			return nil, 0, err
		}
	}
	return found, revision, nil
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
