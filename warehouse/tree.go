package warehouse

import (
	"bytes"
	"cmp"
	"context"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// firstKeys is how many names a dry run tells.
const firstKeys = 20

var slash = []byte("/")

// Tree gives one level of the tree of keys, at a cost of its children.
func (s *Service) Tree(ctx context.Context, r *api.TreeRequest) (out api.TreeLevel, err error) {
	s.metrics.lists.Inc()
	span := api.Prefix(r.Prefix)
	if err := s.checkSpan(&span); err != nil {
		return out, err
	}
	delimiter := r.Delimiter
	if len(delimiter) == 0 {
		delimiter = slash
	}
	if err := s.checkBound("delimiter", delimiter); err != nil {
		return out, err
	}
	limit, err := s.limit(r.Limit)
	if err != nil {
		return out, err
	}

	v, err := s.view(ctx, r.Stale)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	// The key that is the prefix itself has no name here. It takes no place, so that each full
	// page ends with a name to go on after.
	q, named, left := v.query(ctx), 0, s.cfg.Load().MaxPageBytes
	out = api.TreeLevel{Header: v.header(v.meta.Revision), Children: []api.TreeChild{}}
	err = q.Children(r.Prefix, delimiter, r.After, func(c table.Child) bool {
		if out.More = named == limit || left <= 0; out.More {
			return false
		}
		if len(c.Name) > 0 {
			named++
			left -= int64(len(r.Prefix) + len(c.Name))
		}
		out.Children = append(out.Children, api.TreeChild(c))
		return true
	})
	return out, v.whole(err)
}

// Copy gives keys new names, beside the old ones or in their place: see api.CopyRequest.
func (s *Service) Copy(ctx context.Context, r *api.CopyRequest) (out api.Copied, err error) {
	c, err := s.copyCommand(r)
	if err != nil {
		return out, err
	}
	if err := s.mayCopyLeases(ctx, r, c); err != nil {
		return out, err
	}
	if r.DryRun {
		return s.planCopy(ctx, c)
	}

	from, _ := r.Spans()
	s.reportSize(ctx, from)
	res, err := s.propose(ctx, table.KindCopy, record.Encode(c))
	if err != nil {
		return out, err
	}
	done, err := record.Decode[table.Copied](res.Data)
	return api.Copied{Header: api.Header{Revision: done.Revision, StoreRevision: res.Revision}, Copied: done.Keys, Existing: done.Existing}, err
}

func (s *Service) copyCommand(r *api.CopyRequest) (*table.CopyCommand, error) {
	from, to := r.Spans()
	for _, span := range []*api.Span{&from, &to} {
		if err := s.checkSpan(span); err != nil {
			return nil, err
		}
	}
	switch {
	case from.Single() != to.Single():
		return nil, errs.Invalid("to", string(r.To), "a name that ends with a slash if and only if from does")
	case bytes.HasPrefix(r.From, r.To) && !to.Single(), bytes.HasPrefix(r.To, r.From) && !from.Single(), bytes.Equal(r.From, r.To):
		return nil, errs.Invalid("to", string(r.To), "a name that neither contains from nor is inside it")
	}

	c := &table.CopyCommand{From: r.From, To: r.To, Move: r.Move, Seen: r.IfUnchangedSince, MaxKey: uint64(s.cfg.Load().MaxKeyBytes)}
	switch r.IfExists {
	case "", api.RefuseExisting:
	case api.SkipExisting:
		c.IfExists = table.ExistSkip
	case api.ReplaceExisting:
		c.IfExists = table.ExistReplace
	default:
		return nil, errs.Invalid("if_exists", string(r.IfExists), "refuse, skip or replace")
	}
	return c, nil
}

// mayCopyLeases asks whether the caller may delete the targets that get a lease, since its end deletes
// them. If that depends on the keys, it makes c refuse those that change after this check.
func (s *Service) mayCopyLeases(ctx context.Context, r *api.CopyRequest, c *table.CopyCommand) error {
	from, to := r.Spans()
	if s.allowsAll() || auth.May(ctx, s.auth, []auth.Demand{api.OnKeys(auth.Delete, to)}) {
		return nil
	}

	v, err := s.view(ctx, false)
	if err != nil {
		return err
	}
	defer v.Release()
	v.Until(ctx)

	var refusal error
	start, end := from.Bounds()
	err = table.VisibleRange(v.View, start, end, func(key []byte, rec *table.Record) bool {
		if rec.Lease != 0 {
			refusal = auth.Ask(ctx, s.auth, []auth.Demand{api.OnKey(auth.Delete, c.Target(key))})
		}
		return refusal == nil
	})

	if c.Seen == 0 || c.Seen > v.meta.Revision {
		c.Seen = v.meta.Revision
	}
	return cmp.Or(refusal, v.whole(err))
}

// planCopy tells what a copy would do now.
func (s *Service) planCopy(ctx context.Context, c *table.CopyCommand) (out api.Copied, err error) {
	v, err := s.view(ctx, false)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	// Existing keys are a result, so that the caller can choose what to do with them.
	plan, err := c.Plan(v.View)
	if err == nil && (len(plan.Existing) == 0 || c.IfExists != table.ExistReject) {
		err = c.DryRun(v.View, plan.Keys)
	}
	if err := v.whole(err); err != nil {
		return out, err
	}
	out = api.Copied{Header: v.header(v.meta.Revision), Copied: uint64(len(plan.Keys)), Existing: uint64(len(plan.Existing))}
	for _, k := range plan.Keys[:min(len(plan.Keys), firstKeys)] {
		out.Keys = append(out.Keys, string(c.Target(k)))
	}
	for _, k := range plan.Existing[:min(len(plan.Existing), firstKeys)] {
		out.ExistingKeys = append(out.ExistingKeys, string(k))
	}
	return out, nil
}

// planDelete tells what a delete of a span would take now.
func (s *Service) planDelete(ctx context.Context, op *api.DeleteOp) (api.DeleteResult, error) {
	if len(op.Holding) > 0 { // a transaction without operations checks the tokens and changes nothing
		if _, err := s.runTxn(ctx, &api.Txn{Holding: op.Holding}); err != nil {
			return api.DeleteResult{}, err
		}
	}
	res, err := s.readRange(ctx, &api.RangeRequest{Span: op.Span, KeysOnly: true, Limit: firstKeys})
	return api.DeleteResult{Header: res.Header, Deleted: res.Count, Prev: res.Items}, err
}

// planRollBack tells what a rollback would change now.
func (s *Service) planRollBack(ctx context.Context, r *api.RollbackRequest) (out api.Rollback, err error) {
	v, err := s.view(ctx, false)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	c := table.RevertCommand{Span: r.Span, Revision: r.Revision}
	differences, err := c.DryRun(v.View)
	if err := v.whole(err); err != nil {
		return out, err
	}
	for _, d := range differences {
		count, first := &out.Put, &out.Keys
		if d.Then == nil {
			count, first = &out.Deleted, &out.DeletedKeys
		}
		*count++
		if len(*first) < firstKeys {
			*first = append(*first, string(d.Key))
		}
	}
	out.Header = v.header(v.meta.Revision)
	return out, nil
}
