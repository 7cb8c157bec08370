package api

import (
	"encoding/binary"
	"slices"

	"nekoq/services/errs"
	"nekoq/services/record"
)

// codec either encodes or decodes the fields passed to it, so that each message declares its layout once.
// Encoding must not modify the message, because other goroutines may be reading it. Decoding ignores
// trailing bytes, which may be fields from a newer version.
type codec struct {
	record.Reader
	out     []byte
	writing bool
	depth   int // current nesting depth of transactions
}

// message is a type with a binary encoding. Its fields method passes each field to the codec, in wire order.
type message interface{ fields(c *codec) }

func encode(b []byte, m message) []byte {
	c := codec{out: b, writing: true}
	m.fields(&c)
	return c.out
}

func decode(b []byte, m message, messageName string) error {
	c := codec{Reader: record.NewReader(b)}
	m.fields(&c)
	return c.err(messageName)
}

func (c *codec) err(messageName string) error {
	if err := c.Rejected(); err != nil {
		return err
	}
	if c.Failed() {
		return errs.New(errs.ProtocolViolation, "key-value store: malformed %s", messageName)
	}
	return nil
}

// failIf fails decoding if invalid is true. It does nothing while encoding.
func (c *codec) failIf(invalid bool) {
	if invalid && !c.writing {
		c.Fail("invalid field value")
	}
}

// flags encodes or decodes up to eight booleans as one byte, with the first in bit 0.
func (c *codec) flags(values ...*bool) {
	if !c.writing {
		f := c.Byte()
		for i, v := range values {
			*v = f&(1<<i) != 0
		}
		return
	}
	f := byte(0)
	for i, v := range values {
		if *v {
			f |= 1 << i
		}
	}
	c.out = append(c.out, f)
}

func (c *codec) byte(v *byte) {
	if c.writing {
		c.out = append(c.out, *v)
	} else {
		*v = c.Byte()
	}
}

func (c *codec) uint(v *uint64) {
	if c.writing {
		c.out = binary.AppendUvarint(c.out, *v)
	} else {
		*v = c.Uint()
	}
}

func (c *codec) uints(values ...*uint64) {
	for _, v := range values {
		c.uint(v)
	}
}

func (c *codec) int(v *int64) {
	if c.writing {
		c.out = binary.AppendVarint(c.out, *v)
	} else {
		*v = c.Int()
	}
}

// bytes encodes or decodes a byte slice. The decoded slice aliases the input.
func (c *codec) bytes(v *[]byte) {
	if c.writing {
		c.out = record.AppendBytes(c.out, *v)
	} else {
		*v = c.Bytes()
	}
}

func (c *codec) text(v *string) {
	if c.writing {
		c.out = record.AppendBytes(c.out, *v)
	} else {
		*v = string(c.Bytes())
	}
}

// list encodes the length of *v, or decodes it and allocates the slice. The caller then processes the
// elements. minElemBytes is the smallest encoded size of an element, which bounds the allocation by the
// size of the input.
func list[T any](c *codec, v *[]T, minElemBytes int) {
	if c.writing {
		c.out = binary.AppendUvarint(c.out, uint64(len(*v)))
		return
	}
	*v = nil
	if n := c.CountOf(minElemBytes); n > 0 {
		*v = make([]T, n)
	}
}

// limitedList is list for a request. It checks the decoded length against limit.
func limitedList[T any](c *codec, v *[]T, minElemBytes int, limit record.ListLimit) {
	if !c.writing {
		c.Within(limit)
	}
	list(c, v, minElemBytes)
}

// optional returns present. While decoding, it also sets *v to a new value if present is true, and to nil otherwise.
func optional[T any](c *codec, v **T, present bool) bool {
	if !c.writing {
		*v = nil
		if present {
			*v = new(T)
		}
	}
	return present
}

func (h *Header) fields(c *codec) {
	isStale, leaderKnown := h.Stale != nil, h.Stale != nil && h.Stale.LeaderKnown
	c.flags(&isStale, &leaderKnown)
	c.uints(&h.Revision, &h.StoreRevision)
	if optional(c, &h.Stale, isStale) {
		c.uint(&h.Stale.Entries)
		c.int((*int64)(&h.Stale.Age))
		if !c.writing {
			h.Stale.LeaderKnown = leaderKnown
		}
	}
}

// minKVBytes is the minimum size of an encoded KV.
const minKVBytes = 11

// fields encodes or decodes a KV, whose value is empty in a keys-only response. Related revisions and
// times are delta-encoded. Responses contain many KVs, so this method bypasses the codec's per-field
// helpers.
func (kv *KV) fields(c *codec) {
	if !c.writing {
		kv.Deleted = c.Byte()&1 != 0
		kv.ModRevision = c.Uint()
		kv.CreateRevision = kv.ModRevision - c.Uint()
		kv.Version, kv.Lease = c.Uint(), c.Uint()
		kv.StoreRevision = kv.ModRevision + uint64(c.Int())
		kv.Modified = c.Int()
		kv.Created = kv.Modified - c.Int()
		kv.Actor, kv.Key, kv.Value = string(c.Bytes()), c.Bytes(), c.Bytes()
		return
	}

	b := record.AppendBool(c.out, kv.Deleted)
	b = record.AppendUints(b, kv.ModRevision, kv.ModRevision-kv.CreateRevision, kv.Version, kv.Lease)
	for _, v := range [...]int64{int64(kv.StoreRevision - kv.ModRevision), kv.Modified, kv.Modified - kv.Created} {
		b = binary.AppendVarint(b, v)
	}
	c.out = record.AppendBytes(record.AppendBytes(record.AppendBytes(b, kv.Actor), kv.Key), kv.Value)
}

func (c *codec) kvs(v *[]KV) {
	list(c, v, minKVBytes)
	if *v == nil && !c.writing {
		*v = []KV{} // an empty list decodes as non-nil
	}
	for i := range *v {
		(*v)[i].fields(c)
	}
}

// prev encodes or decodes the previous version of a key, if present.
func (c *codec) prev(v **KV, present bool) {
	if optional(c, v, present) {
		(*v).fields(c)
	}
}

func (r *GetRequest) fields(c *codec) {
	c.flags(&r.Stale)
	c.uint(&r.Revision)
	c.bytes(&r.Key)
}

func (r *GetResult) fields(c *codec) {
	c.flags(&r.Found)
	r.Header.fields(c)
	if r.Found {
		r.KV.fields(c)
	} else if !c.writing {
		r.KV = KV{}
	}
}

func (r *HistoryRequest) fields(c *codec) {
	limit := int64(r.Limit)
	c.flags(&r.Stale, &r.KeysOnly)
	c.int(&limit)
	c.uint(&r.Before)
	c.bytes(&r.Key)
	if !c.writing {
		r.Limit = int(limit)
	}
}

func (r *HistoryResult) fields(c *codec) {
	c.flags(&r.More)
	r.Header.fields(c)
	c.uint(&r.CompactRevision)
	c.kvs(&r.Items)
}

func (r *WatchRequest) fields(c *codec) {
	hasFrom := r.From != 0
	c.flags(&r.Exact, &r.Now, &r.Prev, &r.KeysOnly, &r.NoPut, &r.NoDelete, &hasFrom)
	c.uint(&r.After)
	c.bytes(&r.Start)
	c.bytes(&r.End)
	if hasFrom {
		c.uint(&r.From)
	}
}

func (r *WatchBatch) fields(c *codec) {
	c.flags()
	c.uint(&r.Revision)
	list(c, &r.Events, minKVBytes+4)
	for i := range r.Events {
		r.Events[i].fields(c)
	}
}

func (e *Event) fields(c *codec) {
	hasPrev, sub := e.Prev != nil, uint64(e.Sub)
	c.byte((*byte)(&e.Kind))
	c.failIf(e.Kind != EventPut && e.Kind != EventDelete)
	c.flags(&hasPrev)
	c.uints(&sub, &e.PrevRevision)
	e.KV.fields(c)
	c.prev(&e.Prev, hasPrev)
	if !c.writing {
		e.Sub = uint32(sub)
	}
}

func (s *FolderStep) fields(c *codec) {
	c.uint(&s.Revision)
	list(c, &s.Events, minKVBytes+1)
	for i := range s.Events {
		c.text((*string)(&s.Events[i].Kind))
		s.Events[i].KV.fields(c)
	}
}

// fields encodes or decodes a Lease. It needs a binary encoding because JSON would corrupt keys that are not UTF-8.
func (l *Lease) fields(c *codec) {
	c.flags()
	c.uint(&l.ID)
	c.int((*int64)(&l.TTL))
	c.int((*int64)(&l.Remaining))
	c.uints(&l.Revision, &l.Token)
	list(c, &l.Keys, 1)
	for i := range l.Keys {
		c.text(&l.Keys[i])
	}
}

// The Append and Decode methods below implement the binary encoding on the client port. Decoded byte
// slices alias b. The methods for gets and puts bypass encode and decode, so that their codec is not
// allocated on the heap.

func (r *GetRequest) Append(b []byte) []byte {
	c := codec{out: slices.Grow(b, 16+len(r.Key)), writing: true}
	r.fields(&c)
	return c.out
}

func (r *GetRequest) Decode(b []byte) error {
	c := codec{Reader: record.NewReader(b)}
	r.fields(&c)
	return c.err("get request")
}

func (r *GetResult) Append(b []byte) []byte {
	c := codec{out: b, writing: true}
	r.fields(&c)
	return c.out
}

func (r *GetResult) Decode(b []byte) error {
	c := codec{Reader: record.NewReader(b)}
	r.fields(&c)
	return c.err("get result")
}

func (p *PutOp) Append(b []byte) []byte {
	c := codec{out: slices.Grow(b, 40+len(p.Key)+len(p.Value)), writing: true}
	p.standaloneFields(&c)
	return c.out
}

func (p *PutOp) Decode(b []byte) error {
	c := codec{Reader: record.NewReader(b)}
	p.standaloneFields(&c)
	return c.err("put")
}

func (r *PutResult) Append(b []byte) []byte {
	c := codec{out: b, writing: true}
	r.fields(&c)
	return c.out
}

func (r *PutResult) Decode(b []byte) error {
	c := codec{Reader: record.NewReader(b)}
	r.fields(&c)
	return c.err("put response")
}

// standaloneDelete is a DeleteOp outside a transaction. Its encoding includes the preconditions.
type standaloneDelete DeleteOp

func (o *DeleteOp) Append(b []byte) []byte       { return encode(b, (*standaloneDelete)(o)) }
func (o *DeleteOp) Decode(b []byte) error        { return decode(b, (*standaloneDelete)(o), "delete") }
func (r *DeleteResult) Append(b []byte) []byte   { return encode(b, r) }
func (r *DeleteResult) Decode(b []byte) error    { return decode(b, r, "delete response") }
func (r *RangeRequest) Append(b []byte) []byte   { return encode(b, r) }
func (r *RangeRequest) Decode(b []byte) error    { return decode(b, r, "range request") }
func (r *RangeResult) Append(b []byte) []byte    { return encode(b, r) }
func (r *RangeResult) Decode(b []byte) error     { return decode(b, r, "range result") }
func (r *HistoryRequest) Append(b []byte) []byte { return encode(b, r) }
func (r *HistoryRequest) Decode(b []byte) error  { return decode(b, r, "history request") }
func (r *HistoryResult) Append(b []byte) []byte  { return encode(b, r) }
func (r *HistoryResult) Decode(b []byte) error   { return decode(b, r, "history result") }
func (r *WatchRequest) Append(b []byte) []byte   { return encode(b, r) }
func (r *WatchRequest) Decode(b []byte) error    { return decode(b, r, "watch request") }
func (r *WatchBatch) Append(b []byte) []byte     { return encode(b, r) }
func (r *WatchBatch) Decode(b []byte) error      { return decode(b, r, "watch batch") }
func (s *FolderStep) Append(b []byte) []byte     { return encode(b, s) }
func (s *FolderStep) Decode(b []byte) error      { return decode(b, s, "folder watch event") }
func (l *Lease) Append(b []byte) []byte          { return encode(b, l) }
func (l *Lease) Decode(b []byte) error           { return decode(b, l, "lease") }
func (t *Txn) Append(b []byte) []byte            { return encode(b, t) }
func (t *Txn) Decode(b []byte) error             { return decode(b, t, "transaction") }
func (r *TxnResult) Append(b []byte) []byte      { return encode(b, r) }
func (r *TxnResult) Decode(b []byte) error       { return decode(b, r, "transaction result") }
