package warehouse

import (
	"context"
	"encoding/base64"
	"unicode/utf8"

	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// reserveResponse measures a transaction's response on this node's state and reserves its memory. This
// must happen before the transaction is proposed: afterwards this node can no longer reject it, and every
// node builds the result. The applier has its own limits, in case the state changes in between.
func (s *Service) reserveResponse(ctx context.Context, t *api.Txn) error {
	if !replica.IsStep(ctx) && keysReturned(t) <= maxUnmeasuredKeys {
		return nil
	}

	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()
	v.Until(ctx)

	budget := s.newResponseBudget(ctx)
	defer budget.release()
	m := measurement{ctx: ctx, q: v.query(ctx)}
	m.q.Reserve = func(n int64) error {
		m.rejected = budget.reserve(n)
		return m.rejected
	}

	// A step of a cross-service transaction either runs Then or is rejected. Its conditions cannot be
	// evaluated here, because they may depend on earlier steps.
	if replica.IsStep(ctx) {
		return v.scanErr(m.measure(t.Then))
	}
	return v.scanErr(m.measureChosen(t))
}

// maxUnmeasuredKeys is the number of keys that a response may have without being measured. Measuring
// would slow down the usual compare-and-swap.
const maxUnmeasuredKeys = 2

// keysReturned counts the keys that a transaction may return. Any range counts as more than maxUnmeasuredKeys.
func keysReturned(t *api.Txn) (n int) {
	for _, ops := range [...][]api.Op{t.Then, t.Else} {
		for i := range ops {
			switch r := returnedRange(&ops[i]); {
			case ops[i].Txn != nil:
				n += keysReturned(ops[i].Txn)
			case r == nil:
			case r.Single():
				n++
			default:
				n += maxUnmeasuredKeys + 1
			}
		}
	}
	return n
}

// returnedRange returns the range of keys in an operation's result, or nil if the result has no keys.
func returnedRange(o *api.Op) *api.RangeRequest {
	switch {
	case o.Range != nil && !o.Range.CountOnly:
		return o.Range
	case o.Put != nil && o.Put.Prev:
		return &api.RangeRequest{Span: api.One(o.Put.Key)}
	case o.Delete != nil && o.Delete.Prev:
		return &api.RangeRequest{Span: o.Delete.Span}
	}
	return nil
}

// The JSON overhead of an operation's result, and of a key beyond its name and value.
const (
	resultJSONBytes = 64
	keyJSONBytes    = 200
)

// measurement sizes a transaction's response without copying values. It reports only size errors, and
// leaves all others to the applier, which sees the latest state.
type measurement struct {
	ctx      context.Context
	q        table.Query
	rejected error
}

func (m *measurement) measureChosen(t *api.Txn) error {
	b, err := table.ChooseBranch(m.q.R, &api.Txn{If: t.If})
	if err != nil {
		return nil
	}
	if b.Succeeded() {
		return m.measure(t.Then)
	}
	return m.measure(t.Else)
}

func (m *measurement) measure(ops []api.Op) error {
	for i := range ops {
		if ops[i].Txn != nil {
			if err := m.measureChosen(ops[i].Txn); err != nil {
				return err
			}
		}

		size := resultJSONBytes
		if r := returnedRange(&ops[i]); r != nil && m.q.Meta.CheckQuery(r) == nil {
			res, _ := m.q.Range(r, func(b []byte) []byte { return b })
			if m.rejected != nil {
				return m.rejected
			}
			for k := range res.Items {
				size += jsonSize(&res.Items[k])
			}
		}

		// Pass no size for the binary encoding, which the applier limits when it stores the result.
		if err := operation.ExpectResponse(m.ctx, size, 0); err != nil {
			return err
		}
	}
	return nil
}

func jsonSize(kv *api.KV) int {
	size := keyJSONBytes + len(kv.Key) + len(kv.Actor) + base64.StdEncoding.EncodedLen(len(kv.Value))
	valid := utf8.Valid(kv.Key)
	if !valid {
		size += base64.StdEncoding.EncodedLen(len(kv.Key))
	}

	for _, c := range kv.Key {
		switch {
		case c == '"' || c == '\\':
			size++
		case c >= utf8.RuneSelf && !valid:
			size += len(`\ufffd`) - 1
		case c < ' ' || c == '<' || c == '>' || c == '&':
			size += len(`\u0000`) - 1
		}
	}
	return size
}
