package warehouse

import (
	"bytes"
	"context"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// maxSampleKeys is the number of key names listed by a dry run or in a lease's details.
const maxSampleKeys = 20

var slash = []byte("/")

// Tree lists the keys and folders directly below a prefix. Its cost depends on the number of children,
// not on the keys below them.
func (s *Service) Tree(ctx context.Context, req *api.TreeRequest) (out api.TreeLevel, err error) {
	s.metrics.lists.Inc()
	span := api.Prefix(req.Prefix)
	if err := s.checkSpan(&span); err != nil {
		return out, err
	}
	delimiter := req.Delimiter
	if len(delimiter) == 0 {
		delimiter = slash
	}
	if err := s.checkBound("delimiter", delimiter); err != nil {
		return out, err
	}
	limit, err := s.pageLimit(req.Limit)
	if err != nil {
		return out, err
	}

	v, err := s.view(ctx, req.Stale)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	// A key that equals the prefix has an empty name. It does not count toward the limit, so that a full
	// page always ends with a name to continue after.
	q, named, bytesLeft := v.query(ctx), 0, s.cfg.Load().MaxPageBytes
	out = api.TreeLevel{Header: v.header(v.meta.Revision), Children: []api.TreeChild{}}
	err = q.Children(req.Prefix, delimiter, req.After, func(c table.Child) bool {
		if out.More = named == limit || bytesLeft <= 0; out.More {
			return false
		}
		if len(c.Name) > 0 {
			named++
			bytesLeft -= int64(len(req.Prefix) + len(c.Name))
		}
		out.Children = append(out.Children, api.TreeChild(c))
		return true
	})
	return out, v.scanErr(err)
}

// Copy copies or moves a key or a folder; see api.CopyRequest.
func (s *Service) Copy(ctx context.Context, req *api.CopyRequest) (out api.Copied, err error) {
	c, err := s.copyCommand(req)
	if err != nil {
		return out, err
	}
	if err := s.authorizeLeasedCopies(ctx, req, c); err != nil {
		return out, err
	}
	if req.IfUnchangedSince != 0 { // every key would satisfy a future revision, such as a store revision
		_, err := s.readRange(ctx, &api.RangeRequest{Span: api.One(req.From), Revision: req.IfUnchangedSince, KeysOnly: true})
		if errs.Has(err, errs.FutureRevision) {
			return out, err
		}
	}
	if req.DryRun {
		return s.planCopy(ctx, c)
	}

	from, _ := req.Spans()
	s.reportProgressTotal(ctx, from)
	res, err := s.propose(ctx, table.KindCopy, record.Encode(c))
	if err != nil {
		return out, err
	}
	result, err := record.Decode[table.Copied](res.Data)
	return api.Copied{
		Header:   api.Header{Revision: result.Revision, StoreRevision: res.Revision},
		Copied:   result.Keys,
		Existing: result.Existing,
	}, err
}

func (s *Service) copyCommand(req *api.CopyRequest) (*table.CopyCommand, error) {
	from, to := req.Spans()
	if err := s.checkSpan(&from); err != nil {
		return nil, err
	}
	if err := s.checkSpan(&to); err != nil {
		return nil, err
	}
	switch {
	case from.Single() != to.Single():
		return nil, errs.Invalid("to", string(req.To), "a name that ends with a slash if and only if from does")
	case bytes.HasPrefix(req.From, req.To) && !to.Single(), bytes.HasPrefix(req.To, req.From) && !from.Single(), bytes.Equal(req.From, req.To):
		return nil, errs.Invalid("to", string(req.To), "a name that neither contains from nor is inside it")
	}

	c := &table.CopyCommand{
		From:           req.From,
		To:             req.To,
		Move:           req.Move,
		UnchangedSince: req.IfUnchangedSince,
		MaxKey:         uint64(s.cfg.Load().MaxKeyBytes),
	}
	switch req.IfExists {
	case "", api.RefuseExisting:
	case api.SkipExisting:
		c.IfExists = table.ExistSkip
	case api.ReplaceExisting:
		c.IfExists = table.ExistReplace
	default:
		return nil, errs.Invalid("if_exists", string(req.IfExists), "refuse, skip or replace")
	}
	return c, nil
}

// authorizeLeasedCopies requires delete permission on each destination key that inherits a lease, because
// the end of the lease deletes it. If it has to examine the source keys, it sets c.UnchangedSince so that the copy
// fails if they change after this check.
func (s *Service) authorizeLeasedCopies(ctx context.Context, req *api.CopyRequest, c *table.CopyCommand) error {
	from, to := req.Spans()
	if s.allowsAll() || auth.May(ctx, s.auth, []auth.Demand{api.OnKeys(auth.Delete, to)}) {
		return nil
	}

	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()
	v.Until(ctx)

	var denied error
	start, end := from.Bounds()
	err = table.VisibleRange(v.View, start, end, func(key []byte, rec *table.Record) bool {
		if rec.Lease != 0 {
			denied = auth.Ask(ctx, s.auth, []auth.Demand{api.OnKey(auth.Delete, c.Target(key))})
		}
		return denied == nil
	})

	if c.UnchangedSince == 0 || c.UnchangedSince > v.meta.Revision {
		c.UnchangedSince = v.meta.Revision
	}
	if denied != nil {
		return denied
	}
	return v.scanErr(err)
}

// planCopy implements the dry run of a copy.
func (s *Service) planCopy(ctx context.Context, c *table.CopyCommand) (out api.Copied, err error) {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	// Existing keys are reported instead of rejected, so that the caller can choose what to do with them.
	plan, err := c.Plan(v.View)
	if err == nil && (len(plan.Existing) == 0 || c.IfExists != table.ExistReject) {
		err = c.DryRun(v.View, plan.Keys)
	}
	if err := v.scanErr(err); err != nil {
		return out, err
	}
	out = api.Copied{Header: v.header(v.meta.Revision), Copied: uint64(len(plan.Keys)), Existing: uint64(len(plan.Existing))}
	for _, k := range plan.Keys[:min(len(plan.Keys), maxSampleKeys)] {
		out.Keys = append(out.Keys, string(c.Target(k)))
	}
	for _, k := range plan.Existing[:min(len(plan.Existing), maxSampleKeys)] {
		out.ExistingKeys = append(out.ExistingKeys, string(k))
	}
	return out, nil
}

// planDelete implements the dry run of a delete.
func (s *Service) planDelete(ctx context.Context, op *api.DeleteOp) (api.DeleteResult, error) {
	if len(op.Holding) > 0 { // a transaction without operations checks the tokens and changes nothing
		if _, err := s.runTxn(ctx, &api.Txn{Holding: op.Holding}); err != nil {
			return api.DeleteResult{}, err
		}
	}
	res, err := s.readRange(ctx, &api.RangeRequest{Span: op.Span, KeysOnly: true, Limit: maxSampleKeys})
	return api.DeleteResult{Header: res.Header, Deleted: res.Count, Prev: res.Items}, err
}

// planRollBack implements the dry run of a rollback.
func (s *Service) planRollBack(ctx context.Context, c *table.RevertCommand) (out api.Rollback, err error) {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	differences, err := c.DryRun(v.View)
	if err := v.scanErr(err); err != nil {
		return out, err
	}
	for _, d := range differences {
		count, sample := &out.Put, &out.Keys
		if d.Then == nil {
			count, sample = &out.Deleted, &out.DeletedKeys
		}
		*count++
		if len(*sample) < maxSampleKeys {
			*sample = append(*sample, string(d.Key))
		}
	}
	out.Header = v.header(v.meta.Revision)
	return out, nil
}
