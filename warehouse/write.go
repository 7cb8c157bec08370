package warehouse

import (
	"context"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// Put writes a key and returns its new revision.
func (s *Service) Put(ctx context.Context, op *api.PutOp) (api.PutResult, error) {
	s.metrics.puts.Inc()
	if err := s.checkPut(op); err != nil {
		return api.PutResult{}, err
	}
	if err := checkPreconditions(op.If, op.Holding); err != nil {
		return api.PutResult{}, err
	}

	// A plain put, with or without a revision condition, has a dedicated command that is cheaper than a transaction.
	if !op.Prev && !op.IgnoreValue && !op.IgnoreLease && !op.If.Exists && len(op.Holding) == 0 {
		c := table.PutCommand{Key: op.Key, Value: op.Value, IfRevision: requiredRevision(op.If), TTL: op.TTL, Lease: op.Lease}
		w, rev, err := s.write(ctx, table.KindPut, c.Encode())
		return api.PutResult{
			Header: api.Header{Revision: w.Revision, StoreRevision: rev}, CreateRevision: w.CreateRevision,
			Version: w.Version, Lease: w.Lease, PrevRevision: w.PrevRevision,
		}, err
	}

	txnOp := *op
	txnOp.If, txnOp.Holding, txnOp.Prev = api.Condition{}, nil, true
	res, err := s.writeIf(ctx, op.Key, op.If, op.Holding, api.Op{Put: &txnOp})
	if err != nil {
		return api.PutResult{}, err
	}
	out := *res.Put
	if out.Prev != nil {
		out.PrevRevision = out.Prev.ModRevision
	}
	if !op.Prev {
		out.Prev = nil
	}
	return out, nil
}

// Delete deletes the keys of a span as one revision, or as several if they exceed the limits of one.
// Deleting nothing changes nothing, not even the revision.
func (s *Service) Delete(ctx context.Context, op *api.DeleteOp) (api.DeleteResult, error) {
	s.metrics.deletes.Inc()
	if err := s.checkSpan(&op.Span); err != nil {
		return api.DeleteResult{}, err
	}
	if err := checkPreconditions(op.If, op.Holding); err != nil {
		return api.DeleteResult{}, err
	}
	if !op.Single() && op.If != (api.Condition{}) {
		return api.DeleteResult{}, errs.Invalid("if_revision", op.If.Revision, "no if_revision in a range delete")
	}
	if op.DryRun {
		return s.planDelete(ctx, op)
	}

	if op.Single() && !op.Prev && !op.If.Exists && len(op.Holding) == 0 {
		c := table.DeleteCommand{Key: op.Key, IfRevision: requiredRevision(op.If)}
		w, rev, err := s.write(ctx, table.KindDelete, c.Encode())
		out := api.DeleteResult{Header: api.Header{Revision: w.Revision, StoreRevision: rev}, PrevRevision: w.PrevRevision}
		if w.PrevRevision != 0 {
			out.Deleted = 1
		}
		return out, err
	}

	s.reportProgressTotal(ctx, op.Span)
	if split, err := s.needsParts(ctx, op); err != nil {
		return api.DeleteResult{}, err
	} else if split {
		return s.deleteInParts(ctx, op)
	}

	txnOp := *op
	txnOp.If, txnOp.Holding, txnOp.Prev = api.Condition{}, nil, op.Prev || op.Single()
	res, err := s.writeIf(ctx, op.Key, op.If, op.Holding, api.Op{Delete: &txnOp})
	if err != nil {
		return api.DeleteResult{}, err
	}
	out := *res.Delete
	if op.Single() && len(out.Prev) > 0 {
		out.PrevRevision = out.Prev[0].ModRevision
	}
	if !op.Prev {
		out.Prev = nil
	}
	return out, nil
}

// requiredRevision converts a condition to the IfRevision of a single-key command.
func requiredRevision(c api.Condition) uint64 {
	if c.Set {
		return c.Revision
	}
	return table.AnyRevision
}

func checkPreconditions(c api.Condition, holding []api.Token) error {
	if c.Set && c.Revision == table.AnyRevision {
		return errs.Invalid("if_revision", c.Revision, "0 to 18446744073709551614")
	}
	for i := range holding {
		if err := checkToken(&holding[i]); err != nil {
			return err
		}
	}
	return nil
}

// writeIf runs op in a transaction. It fails with revision_mismatch if c does not hold for key, and with
// stale_token if one of the fencing tokens is stale.
func (s *Service) writeIf(ctx context.Context, key []byte, c api.Condition, holding []api.Token, op api.Op) (*api.OpResult, error) {
	t := &api.Txn{Holding: holding, Then: []api.Op{op}}
	switch {
	case c.Set:
		t.If = []api.Compare{{Span: api.One(key), Target: api.CompareMod, Number: int64(c.Revision)}}
	case c.Exists:
		t.If = []api.Compare{{Span: api.One(key), Target: api.CompareCreate, Result: api.Greater}}
	}
	if t.If != nil {
		t.Else = []api.Op{{Range: &api.RangeRequest{Span: api.One(key), KeysOnly: true}}}
	}

	res, err := s.runTxn(ctx, t)
	if err != nil {
		return nil, err
	}
	out := &res.Ops[0]
	switch {
	case out.Put != nil:
		out.Put.Header = res.Header
	case out.Delete != nil:
		out.Delete.Header = res.Header
	case c.Exists:
		return nil, errs.New(errs.RevisionMismatch, "if_revision: the key does not exist").
			With(errs.Detail{Field: "if_revision", Limit: "an existing key"})
	default:
		have := uint64(0)
		if len(out.Range.Items) > 0 {
			have = out.Range.Items[0].ModRevision
		}
		return nil, api.Mismatch(c.Revision, have)
	}
	return out, nil
}
