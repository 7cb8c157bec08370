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

// reserveResponse measures the response of a transaction on this node's state before the transaction
// is proposed, and reserves its memory. Afterwards it could not be rejected any more, and every node
// would build the result. The applier has limits of its own for what changes in between.
func (s *Service) reserveResponse(ctx context.Context, t *api.Txn) error {
	if !replica.IsStep(ctx) && keysReturned(t) <= fewKeys {
		return nil
	}

	v, err := s.view(ctx, true)
	if err != nil {
		return err
	}
	defer v.Release()
	v.Until(ctx)

	a := s.newAnswer(ctx)
	defer a.release()
	m := measurement{ctx: ctx, q: v.query(ctx)}
	m.q.Take = func(n int64) error {
		m.rejected = a.take(n)
		return m.rejected
	}

	// As a step its conditions hold or all is rejected, and earlier steps may make them hold.
	if replica.IsStep(ctx) {
		return v.whole(m.measure(t.Then))
	}
	return v.whole(m.measureChosen(t))
}

// fewKeys is how many keys a response may have without being measured, which would slow the usual
// compare-and-swap down.
const fewKeys = 2

// keysReturned counts the keys that a transaction may return. Any range counts as more than fewKeys.
func keysReturned(t *api.Txn) (n int) {
	for _, ops := range [...][]api.Op{t.Then, t.Else} {
		for i := range ops {
			switch r := readOf(&ops[i]); {
			case ops[i].Txn != nil:
				n += keysReturned(ops[i].Txn)
			case r == nil:
			case r.Single():
				n++
			default:
				n += fewKeys + 1
			}
		}
	}
	return n
}

// readOf returns the range that an operation returns, nil for none.
func readOf(o *api.Op) *api.RangeRequest {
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

// What the result of an operation, and a key beside its name and value, take in JSON.
const (
	resultJSONBytes = 64
	keyJSONBytes    = 200
)

// measurement goes through a transaction without copying values. It leaves errors other than those
// of size to the applier, which sees the newest state.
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
		if r := readOf(&ops[i]); r != nil && m.q.Meta.CheckQuery(r) == nil {
			res, _ := m.q.Range(r, func(b []byte) []byte { return b })
			if m.rejected != nil {
				return m.rejected
			}
			for k := range res.Items {
				size += jsonSize(&res.Items[k])
			}
		}

		// The applier bounds the native form, which is the stored one.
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
		case c < ' ' || c == '<' || c == '>' || c == '&' || c >= utf8.RuneSelf && !valid:
			size += len(`\u0000`) - 1
		}
	}
	return size
}
