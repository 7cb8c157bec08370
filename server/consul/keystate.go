package consul

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
)

// Consul keys are ordinary keys of the key-value store, which all other APIs share. Data for which the
// store has no fields is kept in internal keys under reservedPrefix:
//
//	.consul/about/KEY    the key's flags, lock count and lock delay (keyMeta)
//	.consul/lock/KEY     the ID of the session that holds the lock, attached to the session's lease
//	.consul/session/ID   a session, attached to its lease
//	.consul/dc/AREA/KEY  a key of a datacenter other than the default
const (
	reservedPrefix = ".consul/"
	metaPrefix     = reservedPrefix + "about/"
	lockPrefix     = reservedPrefix + "lock/"
	sessionPrefix  = reservedPrefix + "session/"
	areaPrefix     = reservedPrefix + "dc/"
)

// keyPrefix returns the prefix under which the keys of the request's datacenter are stored.
func (r *request) keyPrefix() string {
	if r.area == "" {
		return ""
	}
	return areaPrefix + r.area + "/"
}

// ResourceToAuthorize returns the resource to authorize when the listener accesses r for a caller. A metadata or
// lock key is authorized as the key that it describes, and a session key as leases. Other resources are
// returned unchanged.
func ResourceToAuthorize(r auth.Resource) auth.Resource {
	for _, internalPrefix := range []string{metaPrefix, lockPrefix, sessionPrefix} {
		name, startsInside := strings.CutPrefix(r.Name, internalPrefix)
		if !startsInside || r.Service != "warehouse" || r.Kind != "kv" {
			continue
		}

		end, endsInside := strings.CutPrefix(r.End, internalPrefix)
		if r.End == string(keys.PrefixEnd([]byte(internalPrefix))) {
			end, endsInside = "\xff", true
		}
		switch {
		case !endsInside && r.End != "": // the range extends beyond the prefix, so leave it unchanged
		case internalPrefix == sessionPrefix:
			return keys.OnLeases(auth.Read).Resource
		default:
			r.Name, r.End = name, end
		}
		break
	}
	return r
}

// pair is a key in Consul's JSON format.
type pair struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte // null if empty
	CreateIndex uint64
	ModifyIndex uint64
	Session     string `json:",omitempty"`

	pending bool // written by the current transaction, so its indexes are set after the commit
}

// keyMeta is the Consul metadata of a key, stored under metaPrefix.
type keyMeta struct {
	Flags uint64 `json:"flags,omitempty"`
	Locks uint64 `json:"locks,omitempty"`
	// Session is the session that last locked the key; an unlock clears it. Delay is the lock delay in
	// milliseconds, during which the key cannot be locked after that session ends, or deleteWithSession.
	Session string `json:"session,omitempty"`
	Delay   int64  `json:"delay,omitempty"`
}

// keyState is a key with its metadata and lock, read at one revision.
type keyState struct {
	key           string
	value, metaKV *keys.KV // nil if absent
	lock          *keys.KV
	meta          keyMeta
	compareLock   bool // an operation depends on the lock, so the commit must check it
}

func (ks *keyState) session() string {
	if ks.lock == nil {
		return ""
	}
	return string(ks.lock.Value)
}

// pair returns the key in Consul's format, or nil if it does not exist.
func (ks *keyState) pair() *pair {
	if ks.value == nil {
		return nil
	}
	p := &pair{
		LockIndex: ks.meta.Locks, Key: ks.key, Flags: ks.meta.Flags, Value: ks.value.Value,
		CreateIndex: ks.value.CreateRevision, ModifyIndex: ks.value.ModRevision, Session: ks.session(), pending: ks.value.ModRevision == 0,
	}
	if len(p.Value) == 0 {
		p.Value = nil
	}
	return p
}

// modRevision returns the key's ModifyIndex. It is 0 if the key does not exist, or has an uncommitted write.
func (ks *keyState) modRevision() uint64 {
	if ks.value == nil {
		return 0
	}
	return ks.value.ModRevision
}

// checkNotReserved rejects keys under reservedPrefix.
func checkNotReserved(key string) error {
	if strings.HasPrefix(key, reservedPrefix) {
		return errs.New(errs.Forbidden, "key: %.200q is reserved: keys under %s are internal to the Consul API", key, reservedPrefix)
	}
	return nil
}

// spans returns the ranges of the keys that start with prefix, without the reserved keys. If
// internalPrefix is metaPrefix or lockPrefix, it returns the ranges of their metadata or locks instead.
func spans(internalPrefix, prefix string) []keys.Span {
	all := keys.Prefix([]byte(internalPrefix + prefix))
	if !strings.HasPrefix(reservedPrefix, prefix) {
		return []keys.Span{all}
	}
	reserved := []byte(internalPrefix + reservedPrefix)
	return []keys.Span{{Key: all.Key, End: reserved}, {Key: keys.PrefixEnd(reserved), End: all.End}}
}

// treeSpans returns the ranges of the keys that start with prefix, and of their metadata and locks.
func treeSpans(prefix string) []keys.Span {
	return slices.Concat(spans("", prefix), spans(metaPrefix, prefix), spans(lockPrefix, prefix))
}

// excludeKey returns ranges without key, by splitting each range that contains it.
func excludeKey(ranges []keys.Span, key string) (out []keys.Span) {
	for _, sp := range ranges {
		start, end := sp.Bounds()
		if key < string(start) || end != nil && key >= string(end) {
			out = append(out, sp)
			continue
		}
		if key > string(start) {
			out = append(out, keys.Span{Key: start, End: []byte(key)})
		}
		if next := key + "\x00"; end == nil || next < string(end) {
			out = append(out, keys.Span{Key: []byte(next), End: sp.End})
		}
	}
	return out
}

// readKeys reads the state of the named keys at one revision. The list also has an element for each key
// that does not exist.
func (s *Door) readKeys(ctx context.Context, names []string, stale bool) (list []*keyState, revision uint64, err error) {
	ranges := make([]keys.Span, 0, 3*len(names))
	for _, name := range names {
		ranges = append(ranges, keys.One([]byte(name)), keys.One([]byte(metaPrefix+name)), keys.One([]byte(lockPrefix+name)))
	}
	found, revision, err := s.readRanges(ctx, ranges, stale)
	for _, name := range names {
		ks := found[name]
		if ks == nil {
			ks = &keyState{key: name}
		}
		list = append(list, ks)
	}
	return list, revision, err
}

// readTree reads the state of the existing keys that start with prefix, sorted by name.
func (s *Door) readTree(ctx context.Context, prefix string, stale bool) (list []*keyState, revision uint64, err error) {
	found, revision, err := s.readRanges(ctx, treeSpans(prefix), stale)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name].value != nil {
			list = append(list, found[name])
		}
	}
	return list, revision, err
}

// readRanges reads ranges at one revision, and groups values, metadata and locks by key.
func (s *Door) readRanges(ctx context.Context, ranges []keys.Span, stale bool) (found map[string]*keyState, revision uint64, err error) {
	t := &keys.Txn{}
	for _, sp := range ranges {
		t.Then = append(t.Then, keys.Op{Range: &keys.RangeRequest{Span: sp, Stale: stale, SkipCount: true}})
	}
	res, err := s.calls.txn(ctx, t)
	if err != nil {
		return nil, 0, err
	}

	found = map[string]*keyState{}
	stateOf := func(key string) *keyState {
		if found[key] == nil {
			found[key] = &keyState{key: key}
		}
		return found[key]
	}
	for i := range res.Ops {
		items := res.Ops[i].Range.Items
		for k := range items {
			kv := &items[k]
			name := string(kv.Key)
			if key, ok := strings.CutPrefix(name, metaPrefix); ok {
				stateOf(key).metaKV = kv
				_ = json.Unmarshal(kv.Value, &stateOf(key).meta) // another API may have written invalid JSON
			} else if key, ok := strings.CutPrefix(name, lockPrefix); ok {
				stateOf(key).lock = kv
			} else {
				stateOf(name).value = kv
			}
		}
	}
	return found, res.Revision, nil
}

// txnBuilder builds an optimistic transaction, which takes effect only if the keys that were read are unchanged.
type txnBuilder struct{ txn keys.Txn }

// requireUnchanged adds the condition that a key is as it was read. That covers its metadata and lock,
// which change only together with the key. The exception is a lock that ends with its session, so
// includeLock adds a condition for the lock.
func (tb *txnBuilder) requireUnchanged(ks *keyState, includeLock bool) {
	tb.compareModRevision(ks.key, ks.value)
	if includeLock {
		tb.compareModRevision(lockPrefix+ks.key, ks.lock)
	}
}

func (tb *txnBuilder) compareModRevision(name string, kv *keys.KV) {
	c := keys.Compare{Span: keys.One([]byte(name)), Target: keys.CompareMod}
	if kv != nil {
		c.Number = int64(kv.ModRevision)
	}
	tb.txn.If = append(tb.txn.If, c)
}

// write adds the operations that change a key from the state before to ks.
func (tb *txnBuilder) write(before, ks *keyState) {
	tb.writeOne(ks.key, before.value, ks.value)
	tb.writeOne(lockPrefix+ks.key, before.lock, ks.lock)

	metaKV := ks.metaKV
	if ks.value == nil || ks.meta == (keyMeta{}) {
		metaKV = nil
	} else if before.metaKV == nil || ks.meta != before.meta {
		b, _ := json.Marshal(ks.meta) // cannot fail for these field types
		metaKV = &keys.KV{Value: b}
		if ks.value.Lease != 0 {
			metaKV.Lease = ks.value.Lease // delete the metadata together with the key
		}
	}
	tb.writeOne(metaPrefix+ks.key, before.metaKV, metaKV)
}

// writeOne adds a put or a delete for one stored key. Equal pointers mean that the key is unchanged.
func (tb *txnBuilder) writeOne(name string, before, after *keys.KV) {
	switch {
	case after == before:
	case after == nil:
		tb.txn.Then = append(tb.txn.Then, keys.Op{Delete: &keys.DeleteOp{Span: keys.One([]byte(name))}})
	default:
		tb.txn.Then = append(tb.txn.Then, keys.Op{Put: &keys.PutOp{Key: []byte(name), Value: bytes.Clone(after.Value), Lease: after.Lease}})
	}
}
