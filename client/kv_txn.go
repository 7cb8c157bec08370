package client

import (
	"context"
	"slices"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// Types used by key-value transactions.
type (
	// TxnResult is the result of a transaction.
	TxnResult = api.TxnResult
	// TxnOp is one operation: OpPut, OpDelete, OpGet, OpRange, OpTxn.
	TxnOp = api.Op
	// TxnIf is one condition: IfExists, IfMissing, IfModRevision, IfValue.
	TxnIf = api.Compare
	// KeySpan is a key or a range of keys.
	KeySpan = api.Span
	// RangeRequest is a read of a span, with all available options.
	RangeRequest = api.RangeRequest
	// RangeResult is the response to a RangeRequest.
	RangeResult = api.RangeResult
	// Token is the fencing token of a lock, an election or a key.
	Token = api.Token
)

// SpanOf returns the span of a single key.
func SpanOf(key string) KeySpan { return api.One([]byte(key)) }

// SpanPrefix returns the span of all keys with a prefix.
func SpanPrefix(prefix string) KeySpan { return api.Prefix([]byte(prefix)) }

// SpanAll returns the span of all keys. A delete or a rollback needs it in place of an empty prefix.
func SpanAll() KeySpan { return api.FromKey([]byte{0}) } // no key is empty

// rejectEmptyPrefix guards a write. An empty prefix is usually a variable that was not set, and would select all keys.
func rejectEmptyPrefix(s KeySpan) error {
	if start, end := s.Bounds(); len(start) == 0 && end == nil {
		return errs.Invalid("prefix", "", "a prefix or start that is not empty; for all keys, use DeleteAll or SpanAll")
	}
	return nil
}

// SpanRange returns the span from start up to but not including end. An empty end means no upper bound.
func SpanRange(start, end string) KeySpan {
	if end == "" {
		return api.FromKey([]byte(start))
	}
	return api.Span{Key: []byte(start), End: []byte(end)}
}

// OpPut writes a key and returns its previous version, so it also requires read permission. Options:
// WithTTL, WithLease. Any other option makes Commit fail.
func OpPut(key string, value []byte, opts ...KVOption) TxnOp {
	p := &api.PutOp{Key: []byte(key), Value: value, Prev: true}
	for _, o := range opts {
		switch o.kind {
		case optTTL:
			p.TTL = uint64(max(o.duration.Milliseconds(), 1))
		case optLease:
			p.Lease = o.number
		default:
			return TxnOp{}
		}
	}
	return TxnOp{Put: p}
}

// OpDelete deletes a span and returns the deleted keys, so it also requires read permission. An empty
// prefix makes the transaction fail; see [SpanAll].
func OpDelete(s KeySpan) TxnOp { return TxnOp{Delete: &api.DeleteOp{Span: s, Prev: true}} }

// OpGet reads a key.
func OpGet(key string) TxnOp { return OpRange(RangeRequest{Span: SpanOf(key)}) }

// OpRange reads a span.
func OpRange(r RangeRequest) TxnOp { return TxnOp{Range: &r} }

// IfMissing is true if the key does not exist.
func IfMissing(key string) TxnIf { return TxnIf{Span: SpanOf(key), Target: api.CompareCreate} }

// IfExists is true if the key exists.
func IfExists(key string) TxnIf {
	return TxnIf{Span: SpanOf(key), Target: api.CompareCreate, Result: api.Greater}
}

// IfModRevision is true if the key has the mod revision rev.
func IfModRevision(key string, rev uint64) TxnIf {
	return TxnIf{Span: SpanOf(key), Target: api.CompareMod, Number: int64(rev)}
}

// IfValue is true if the key has this value.
func IfValue(key string, value []byte) TxnIf {
	return TxnIf{Span: SpanOf(key), Target: api.CompareValue, Value: value}
}

// Txn builds a key-value transaction. It is not safe for concurrent use.
type Txn struct {
	kv  *KV
	req api.Txn
}

// Txn starts a transaction. Build it with If, Then, Else and Holding, and run it with Commit.
func (kv *KV) Txn() *Txn { return &Txn{kv: kv} }

// If adds conditions, all of which must hold for the Then operations to run.
func (t *Txn) If(c ...TxnIf) *Txn { t.req.If = append(t.req.If, c...); return t }

// Then adds operations that run if all conditions hold.
func (t *Txn) Then(o ...TxnOp) *Txn { t.req.Then = append(t.req.Then, o...); return t }

// Else adds operations that run if any condition fails.
func (t *Txn) Else(o ...TxnOp) *Txn { t.req.Else = append(t.req.Else, o...); return t }

// Holding fences the transaction with tokens of locks or elections. If one of them is no longer current,
// the transaction has no effect and fails with the code stale_token.
func (t *Txn) Holding(tokens ...Token) *Txn {
	t.req.Holding = append(t.req.Holding, tokens...)
	return t
}

// OpTxn nests a transaction in another one.
func OpTxn(t *Txn) TxnOp { return TxnOp{Txn: &t.req} }

// validateOps rejects a zero TxnOp, which would be encoded as an empty nested transaction, and the delete of
// an empty prefix.
func validateOps(t *api.Txn) error {
	for _, ops := range [][]TxnOp{t.Then, t.Else} {
		for i := range ops {
			switch o := &ops[i]; {
			case o.Txn != nil:
				if err := validateOps(o.Txn); err != nil {
					return err
				}
			case o.Delete != nil:
				if err := rejectEmptyPrefix(o.Delete.Span); err != nil {
					return err
				}
			case o.Put == nil && o.Range == nil:
				return errs.Invalid("operation", "none",
					"an operation built by OpPut (with no options except WithTTL or WithLease), OpDelete, OpGet, OpRange or OpTxn")
			}
		}
	}
	return nil
}

// isReadOnly reports whether neither branch of a transaction writes.
func isReadOnly(t *api.Txn) bool {
	writes := func(o TxnOp) bool { return o.Put != nil || o.Delete != nil || (o.Txn != nil && !isReadOnly(o.Txn)) }
	return !slices.ContainsFunc(t.Then, writes) && !slices.ContainsFunc(t.Else, writes)
}

// Commit runs the transaction. If the response is lost, it is retried and still takes effect only once. A
// read-only transaction is not retried in that case; see [KV.Range].
func (t *Txn) Commit(ctx context.Context) (res TxnResult, err error) {
	if err := validateOps(&t.req); err != nil {
		return res, err
	}
	call := api.Transact
	if isReadOnly(&t.req) {
		call.Effect = operation.ReadMuch
	}
	return value(Call(ctx, t.kv.client(), &call, &t.req))
}

// Range reads a span. If the connection is lost during a read of several keys without MaxBytes, Range
// fails with the code unavailable and does not try another server, because the size of the response may
// have crashed the first.
func (k *KV) Range(ctx context.Context, r RangeRequest) (RangeResult, error) {
	call := api.Range
	if r.Single() || r.MaxBytes > 0 {
		call.Effect = operation.Read
	}
	return value(Call(ctx, k.client(), &call, &r))
}

// DeletePrefix deletes all keys with a prefix in one revision, and reports their number. It rejects an empty
// prefix; see [KV.DeleteAll]. Options: WhileHeld, DryRun.
func (k *KV) DeletePrefix(ctx context.Context, prefix string, opts ...KVOption) (KeyDelete, error) {
	span := SpanPrefix(prefix)
	if err := rejectEmptyPrefix(span); err != nil {
		return KeyDelete{}, err
	}
	return k.deleteSpan(ctx, "DeletePrefix", span, opts)
}

// DeleteAll deletes all keys in one revision, and reports their number. Options: WhileHeld, DryRun.
func (k *KV) DeleteAll(ctx context.Context, opts ...KVOption) (KeyDelete, error) {
	return k.deleteSpan(ctx, "DeleteAll", SpanAll(), opts)
}

// deleteSpan names method in the error about an unsupported option.
func (k *KV) deleteSpan(ctx context.Context, method string, span KeySpan, opts []KVOption) (KeyDelete, error) {
	r := api.DeleteOp{Span: span}
	for _, o := range opts {
		switch o.kind {
		case optHeld:
			r.Holding = append(r.Holding, o.token)
		case optDryRun:
			r.DryRun = true
		default:
			return KeyDelete{}, o.unsupportedError(method)
		}
	}
	return value(Call(ctx, k.client(), &api.DeleteRange, &r))
}
