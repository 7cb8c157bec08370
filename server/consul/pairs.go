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

// Consul's keys are those of the warehouse: a value that a client puts here is there for every
// other door, and the other way round. What the warehouse has no place for stands below ownKeys,
// where only this door looks:
//
//	.consul/about/KEY    flags and the number of times that the key was locked
//	.consul/lock/KEY     the session that holds it. It hangs on the session's lease and goes with it
//	.consul/session/ID   a session, on its lease too
//	.consul/dc/AREA/KEY  a key of another data centre
const (
	ownKeys     = ".consul/"
	aboutKeys   = ownKeys + "about/"
	lockKeys    = ownKeys + "lock/"
	sessionKeys = ownKeys + "session/"
	areaKeys    = ownKeys + "dc/"
)

// keyPrefix returns what precedes the keys of the request's data centre in the store.
func (r *request) keyPrefix() string {
	if r.area == "" {
		return ""
	}
	return areaKeys + r.area + "/"
}

// JudgedAs gives what rules are asked about when this door touches one of its own keys for a caller:
// the key that a note is about, and leases for a session. Other resources stay as they are.
func JudgedAs(r auth.Resource) auth.Resource {
	for _, notes := range []string{aboutKeys, lockKeys, sessionKeys} {
		name, begins := strings.CutPrefix(r.Name, notes)
		if !begins || r.Service != "warehouse" || r.Kind != "kv" {
			continue
		}

		end, ends := strings.CutPrefix(r.End, notes)
		if r.End == string(keys.PrefixEnd([]byte(notes))) {
			end, ends = "\xff", true
		}
		switch {
		case !ends && r.End != "": // the range goes on into other keys
		case notes == sessionKeys:
			return keys.OnLeases(auth.Read).Resource
		default:
			r.Name, r.End = name, end
		}
		break
	}
	return r
}

// pair is a key as clients know it.
type pair struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte // null for none
	CreateIndex uint64
	ModifyIndex uint64
	Session     string `json:",omitempty"`

	pending bool // the transaction under way writes it, and gives it its indexes
}

// about is what stands beside a key.
type about struct {
	Flags uint64 `json:"flags,omitempty"`
	Locks uint64 `json:"locks,omitempty"`
	// Session that locked it last, until it unlocks it, and for how many milliseconds after its end
	// nobody else may.
	Session string `json:"session,omitempty"`
	Delay   int64  `json:"delay,omitempty"`
}

// held is one key with all that belongs to it, read at one revision.
type held struct {
	key         string
	value, info *keys.KV // nil: not there
	lock        *keys.KV
	about       about
	lockMatters bool // for an operation on it
}

func (h *held) session() string {
	if h.lock == nil {
		return ""
	}
	return string(h.lock.Value)
}

// pair gives it as clients know it, nil when there is no such key.
func (h *held) pair() *pair {
	if h.value == nil {
		return nil
	}
	p := &pair{
		LockIndex: h.about.Locks, Key: h.key, Flags: h.about.Flags, Value: h.value.Value,
		CreateIndex: h.value.CreateRevision, ModifyIndex: h.value.ModRevision, Session: h.session(), pending: h.value.ModRevision == 0,
	}
	if len(p.Value) == 0 {
		p.Value = nil
	}
	return p
}

// modified is the revision that conditions are compared with, 0 for no such key.
func (h *held) modified() uint64 {
	if h.value == nil {
		return 0
	}
	return h.value.ModRevision
}

// checkName keeps clients out of what is the door's own.
func checkName(key string) error {
	if strings.HasPrefix(key, ownKeys) {
		return errs.New(errs.Forbidden, "key: %.200q is reserved: keys under %s are internal to the Consul API", key, ownKeys)
	}
	return nil
}

// spans returns the ranges of the keys that begin with prefix, without the reserved ones. With notes,
// which is aboutKeys or lockKeys, it returns the ranges of their notes.
func spans(notes, prefix string) []keys.Span {
	all := keys.Prefix([]byte(notes + prefix))
	if !strings.HasPrefix(ownKeys, prefix) {
		return []keys.Span{all}
	}
	reserved := []byte(notes + ownKeys)
	return []keys.Span{{Key: all.Key, End: reserved}, {Key: keys.PrefixEnd(reserved), End: all.End}}
}

// treeSpans returns the ranges of the keys that begin with prefix, and of their notes.
func treeSpans(prefix string) []keys.Span {
	return slices.Concat(spans("", prefix), spans(aboutKeys, prefix), spans(lockKeys, prefix))
}

// without cuts a key out of ranges.
func without(ranges []keys.Span, key string) (out []keys.Span) {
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

// readKeys reads keys with what belongs to them, at one revision. Those that don't exist are in the
// list too.
func (s *Door) readKeys(ctx context.Context, names []string, stale bool) (list []*held, revision uint64, err error) {
	of := make([]keys.Span, 0, 3*len(names))
	for _, name := range names {
		of = append(of, keys.One([]byte(name)), keys.One([]byte(aboutKeys+name)), keys.One([]byte(lockKeys+name)))
	}
	found, revision, err := s.gather(ctx, of, stale)
	for _, name := range names {
		h := found[name]
		if h == nil {
			h = &held{key: name}
		}
		list = append(list, h)
	}
	return list, revision, err
}

// readTree reads the keys that begin so, in the order of their names.
func (s *Door) readTree(ctx context.Context, prefix string, stale bool) (list []*held, revision uint64, err error) {
	found, revision, err := s.gather(ctx, treeSpans(prefix), stale)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name].value != nil {
			list = append(list, found[name])
		}
	}
	return list, revision, err
}

// gather reads ranges at one revision, and puts together what belongs to a key.
func (s *Door) gather(ctx context.Context, of []keys.Span, stale bool) (found map[string]*held, revision uint64, err error) {
	t := &keys.Txn{}
	for _, sp := range of {
		t.Then = append(t.Then, keys.Op{Range: &keys.RangeRequest{Span: sp, Stale: stale, SkipCount: true}})
	}
	res, err := s.calls.txn(ctx, t)
	if err != nil {
		return nil, 0, err
	}

	found = map[string]*held{}
	at := func(key string) *held {
		if found[key] == nil {
			found[key] = &held{key: key}
		}
		return found[key]
	}
	for i := range res.Ops {
		items := res.Ops[i].Range.Items
		for k := range items {
			kv := &items[k]
			name := string(kv.Key)
			if key, ok := strings.CutPrefix(name, aboutKeys); ok {
				at(key).info = kv
				_ = json.Unmarshal(kv.Value, &at(key).about) // others may have written there
			} else if key, ok := strings.CutPrefix(name, lockKeys); ok {
				at(key).lock = kv
			} else {
				at(name).value = kv
			}
		}
	}
	return found, res.Revision, nil
}

// plan is a transaction that is made of what was read: it takes effect if that is still so.
type plan struct{ txn keys.Txn }

// expects demands that a key is as it was read. What stands beside it only changes together with it,
// but for a lock that ends with its session: that is demanded where the lock mattered.
func (p *plan) expects(h *held, lock bool) {
	p.demand(h.key, h.value)
	if lock {
		p.demand(lockKeys+h.key, h.lock)
	}
}

func (p *plan) demand(name string, kv *keys.KV) {
	c := keys.Compare{Span: keys.One([]byte(name)), Target: keys.CompareMod}
	if kv != nil {
		c.Number = int64(kv.ModRevision)
	}
	p.txn.If = append(p.txn.If, c)
}

// write puts what has become of a key. before is how it was read.
func (p *plan) write(before, h *held) {
	p.writeOne(h.key, before.value, h.value)
	p.writeOne(lockKeys+h.key, before.lock, h.lock)

	info := h.info
	if h.value == nil || h.about == (about{}) {
		info = nil
	} else if before.info == nil || h.about != before.about {
		b, _ := json.Marshal(h.about) // of numbers and a text
		info = &keys.KV{Value: b}
		if h.value.Lease != 0 {
			info.Lease = h.value.Lease // it goes with the key
		}
	}
	p.writeOne(aboutKeys+h.key, before.info, info)
}

func (p *plan) writeOne(name string, before, now *keys.KV) {
	switch {
	case now == before:
	case now == nil:
		p.txn.Then = append(p.txn.Then, keys.Op{Delete: &keys.DeleteOp{Span: keys.One([]byte(name))}})
	default:
		p.txn.Then = append(p.txn.Then, keys.Op{Put: &keys.PutOp{Key: []byte(name), Value: bytes.Clone(now.Value), Lease: now.Lease}})
	}
}
