package api

import (
	"nekoq/services/operation"
	"nekoq/services/record"
)

var (
	maxIf      = operation.ListLimit[Txn]("If")
	maxThen    = operation.ListLimit[Txn]("Then")
	maxElse    = operation.ListLimit[Txn]("Else")
	maxHolding = operation.ListLimit[Txn]("Holding")
	// maxDepth bounds nested transactions, so that a message cannot exhaust the stack.
	maxDepth = operation.DepthLimit[Op]("Txn")
)

func (s *Span) fields(c *codec) {
	c.bytes(&s.Key)
	c.bytes(&s.End)
}

func (r *RangeRequest) fields(c *codec) {
	limit, maxBytes := uint64(max(r.Limit, 0)), uint64(max(r.MaxBytes, 0))
	hasMaxBytes := maxBytes > 0
	c.flags(&r.Stale, &r.KeysOnly, &r.CountOnly, &r.SkipCount, &hasMaxBytes)
	c.byte((*byte)(&r.SortBy))
	c.byte((*byte)(&r.Order))
	c.uints(&limit, &r.Revision, &r.MinMod, &r.MaxMod, &r.MinCreate, &r.MaxCreate)
	if hasMaxBytes {
		c.uint(&maxBytes)
	}
	r.Span.fields(c)

	if !c.writing {
		r.Limit, r.MaxBytes = int64(limit), int64(maxBytes)
	}
	c.failIf(r.SortBy > SortByValue || r.Order > Descending || r.Limit < 0 || r.MaxBytes < 0)
}

func (r *RangeResult) fields(c *codec) {
	c.flags(&r.More, &r.Filtered)
	r.Header.fields(c)
	c.uint(&r.Count)
	c.kvs(&r.Items)
}

func (p *PutOp) fields(c *codec) {
	c.flags(&p.Prev, &p.IgnoreValue, &p.IgnoreLease)
	c.uints(&p.Lease, &p.TTL)
	c.bytes(&p.Key)
	c.bytes(&p.Value)
}

// standaloneFields encodes or decodes a put outside a transaction: its preconditions, followed by the regular fields.
func (p *PutOp) standaloneFields(c *codec) {
	c.preconditions(&p.If, &p.Holding)
	p.fields(c)
}

func (r *PutResult) fields(c *codec) {
	hasPrev := r.Prev != nil
	c.flags(&hasPrev)
	r.Header.fields(c)
	c.uints(&r.CreateRevision, &r.Version, &r.Lease, &r.PrevRevision)
	c.prev(&r.Prev, hasPrev)
}

func (o *DeleteOp) fields(c *codec) {
	c.flags(&o.Prev, &o.DryRun)
	o.Span.fields(c)
}

func (o *standaloneDelete) fields(c *codec) {
	c.preconditions(&o.If, &o.Holding)
	(*DeleteOp)(o).fields(c)
}

func (r *DeleteResult) fields(c *codec) {
	r.Header.fields(c)
	c.uints(&r.Deleted, &r.PrevRevision)
	c.kvs(&r.Prev)
}

func (c *codec) preconditions(cond *Condition, holding *[]Token) {
	c.flags(&cond.Set, &cond.Exists)
	c.uint(&cond.Revision)
	c.tokens(holding)
}

func (c *codec) tokens(v *[]Token) {
	limitedList(c, v, 3, maxHolding)
	for i := range *v {
		t := &(*v)[i]
		c.byte((*byte)(&t.Kind))
		c.text(&t.Name)
		c.uint(&t.Token)
	}
}

// The kinds of an encoded operation.
const (
	opRange = iota + 1
	opPut
	opDelete
	opTxn
)

// opKind returns the kind of an operation, given which of its fields is set. An operation with no field
// set is encoded as an empty transaction.
func opKind(isRange, isPut, isDelete bool) byte {
	switch {
	case isRange:
		return opRange
	case isPut:
		return opPut
	case isDelete:
		return opDelete
	}
	return opTxn
}

// nested encodes or decodes a nested Txn or TxnResult. While decoding, it enforces maxDepth.
func nested[T any, P interface {
	*T
	message
}](c *codec, v **T,
) {
	t := *v
	if t == nil {
		t = new(T)
	}
	if !c.writing {
		*v = t
	}
	c.depth++
	if !c.writing {
		c.Reject(maxDepth(c.depth))
		if c.Failed() {
			return
		}
	}
	P(t).fields(c)
	c.depth--
}

func (o *Op) fields(c *codec) {
	kind := opKind(o.Range != nil, o.Put != nil, o.Delete != nil)
	c.byte(&kind)
	switch {
	case optional(c, &o.Range, kind == opRange):
		o.Range.fields(c)
	case optional(c, &o.Put, kind == opPut):
		o.Put.fields(c)
	case optional(c, &o.Delete, kind == opDelete):
		o.Delete.fields(c)
	case kind == opTxn:
		nested(c, &o.Txn)
	default:
		c.failIf(true)
	}
}

func (c *codec) ops(v *[]Op, limit record.ListLimit) {
	limitedList(c, v, 2, limit)
	for i := range *v {
		(*v)[i].fields(c)
	}
}

func (t *Txn) fields(c *codec) {
	c.flags()
	limitedList(c, &t.If, 6, maxIf)
	for i := range t.If {
		cond := &t.If[i]
		c.byte((*byte)(&cond.Target))
		c.byte((*byte)(&cond.Result))
		cond.Span.fields(c)
		c.int(&cond.Number)
		c.bytes(&cond.Value)
		c.failIf(cond.Target > CompareLease || cond.Result > NotEqual)
	}
	c.tokens(&t.Holding)
	c.ops(&t.Then, maxThen)
	c.ops(&t.Else, maxElse)
}

func (o *OpResult) fields(c *codec) {
	kind := opKind(o.Range != nil, o.Put != nil, o.Delete != nil)
	c.byte(&kind)
	c.uint(&o.Revision)

	switch {
	case optional(c, &o.Range, kind == opRange):
		o.Range.fields(c)
	case optional(c, &o.Put, kind == opPut):
		hasPrev := o.Put.Prev != nil
		c.flags(&hasPrev)
		c.uints(&o.Put.CreateRevision, &o.Put.Version, &o.Put.Lease)
		c.prev(&o.Put.Prev, hasPrev)
		if !c.writing {
			o.Put.Revision = o.Revision
		}
	case optional(c, &o.Delete, kind == opDelete):
		c.uint(&o.Delete.Deleted)
		c.kvs(&o.Delete.Prev)
		if !c.writing {
			o.Delete.Revision = o.Revision
		}
	case kind == opTxn:
		nested(c, &o.Txn)
	default:
		c.failIf(true)
	}
}

func (r *TxnResult) fields(c *codec) {
	c.flags(&r.Succeeded)
	r.Header.fields(c)
	list(c, &r.Ops, 3)
	for i := range r.Ops {
		r.Ops[i].fields(c)
	}
}
