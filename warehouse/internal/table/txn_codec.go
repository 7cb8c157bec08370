package table

import (
	"nekoq/services/record"
	"nekoq/warehouse/api"
)

// This file defines the stored formats of transactions. A new field of an API type is stored only once it
// is listed here, and the golden file of TestFormats detects that change.

// maxDepth bounds nested transactions, so that a damaged command can't exhaust the stack.
const maxDepth = 64

// Txn is the payload of KindTxn.
type Txn api.Txn

// Fields defines the stored format.
func (t *Txn) Fields(c *record.Codec) { txnFields(c, (*api.Txn)(t), 0) }

func txnFields(c *record.Codec, t *api.Txn, depth int) {
	if depth > maxDepth {
		c.Fail("transactions are nested too deeply")
		return
	}
	record.List(c, &t.If, compareFields)
	record.List(c, &t.Holding, tokenFields)
	op := func(c *record.Codec, o *api.Op) { opFields(c, o, depth) }
	record.List(c, &t.Then, op)
	record.List(c, &t.Else, op)
}

func spanFields(c *record.Codec, s *api.Span) {
	c.Bytes(&s.Key)
	c.Bytes(&s.End)
}

func compareFields(c *record.Codec, x *api.Compare) {
	record.Uint(c, &x.Target)
	record.Uint(c, &x.Result)
	spanFields(c, &x.Span)
	c.Int(&x.Number)
	c.Bytes(&x.Value)
	if x.Target > api.CompareLease || x.Result > api.NotEqual {
		c.Fail("unknown comparison")
	}
}

func tokenFields(c *record.Codec, t *api.Token) {
	record.Uint(c, &t.Kind)
	c.String(&t.Name)
	c.Uint(&t.Token)
}

// opKind identifies which field of an operation, or of its result, is set.
type opKind uint8

const (
	opRange opKind = 1 + iota
	opPut
	opDelete
	opTxn
)

// opKindField encodes or decodes which of the four pointers is set. When decoding, it also allocates that
// pointer's value.
func opKindField[R, P, D, T any](c *record.Codec, r **R, p **P, d **D, t **T) opKind {
	var kind opKind
	switch {
	case *r != nil:
		kind = opRange
	case *p != nil:
		kind = opPut
	case *d != nil:
		kind = opDelete
	case *t != nil:
		kind = opTxn
	}

	record.Uint(c, &kind)
	if c.Writing() {
		return kind
	}
	switch kind {
	case opRange:
		*r = new(R)
	case opPut:
		*p = new(P)
	case opDelete:
		*d = new(D)
	case opTxn:
		*t = new(T)
	default:
		c.Fail("unknown operation")
	}
	return kind
}

func opFields(c *record.Codec, o *api.Op, depth int) {
	switch opKindField(c, &o.Range, &o.Put, &o.Delete, &o.Txn) {
	case opRange:
		rangeFields(c, o.Range)
	case opPut:
		p := o.Put
		c.Bytes(&p.Key)
		c.Bytes(&p.Value)
		c.Uint(&p.Lease)
		c.Uint(&p.TTL)
		c.Bool(&p.Prev)
		c.Bool(&p.IgnoreValue)
		c.Bool(&p.IgnoreLease)
	case opDelete:
		spanFields(c, &o.Delete.Span)
		c.Bool(&o.Delete.Prev)
	case opTxn:
		txnFields(c, o.Txn, depth+1)
	}
}

func rangeFields(c *record.Codec, r *api.RangeRequest) {
	spanFields(c, &r.Span)
	c.Int(&r.Limit)
	c.Uint(&r.Revision)
	record.Uint(c, &r.SortBy)
	record.Uint(c, &r.Order)
	c.Bool(&r.KeysOnly)
	c.Bool(&r.CountOnly)
	c.Uint(&r.MinMod)
	c.Uint(&r.MaxMod)
	c.Uint(&r.MinCreate)
	c.Uint(&r.MaxCreate)
	if r.SortBy > api.SortByValue || r.Order > api.Descending || r.Limit < 0 {
		c.Fail("unknown sort order")
	}
}

// TxnResult is the result of KindTxn. Revision is the only header field that is stored.
type TxnResult api.TxnResult

// Fields defines the stored format.
func (r *TxnResult) Fields(c *record.Codec) { txnResultFields(c, (*api.TxnResult)(r), 0) }

func txnResultFields(c *record.Codec, r *api.TxnResult, depth int) {
	if depth > maxDepth {
		c.Fail("transactions are nested too deeply")
		return
	}
	c.Bool(&r.Succeeded)
	c.Uint(&r.Revision)
	record.List(c, &r.Ops, func(c *record.Codec, o *api.OpResult) { opResultFields(c, o, depth) })
}

func opResultFields(c *record.Codec, o *api.OpResult, depth int) {
	c.Uint(&o.Revision)
	switch opKindField(c, &o.Range, &o.Put, &o.Delete, &o.Txn) {
	case opRange:
		record.List(c, &o.Range.Items, kvFields)
		c.Bool(&o.Range.More)
		c.Uint(&o.Range.Count)
	case opPut:
		c.Uint(&o.Put.CreateRevision)
		c.Uint(&o.Put.Version)
		c.Uint(&o.Put.Lease)
		record.Optional(c, &o.Put.Prev, kvFields)
	case opDelete:
		c.Uint(&o.Delete.Deleted)
		record.List(c, &o.Delete.Prev, kvFields)
	case opTxn:
		txnResultFields(c, o.Txn, depth+1)
	}
}

func kvFields(c *record.Codec, kv *api.KV) {
	c.Bytes(&kv.Key)
	c.Bytes(&kv.Value)
	c.Uint(&kv.CreateRevision)
	c.Uint(&kv.ModRevision)
	c.Uint(&kv.Version)
	c.Uint(&kv.Lease)
	c.Uint(&kv.StoreRevision)
	c.Int(&kv.Created)
	c.Int(&kv.Modified)
	c.String(&kv.Actor)
	c.Bool(&kv.Deleted)
}
