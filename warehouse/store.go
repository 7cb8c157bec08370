package warehouse

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

var _ Store = (*Service)(nil)

// checkSpan rejects an empty key, bounds that are too long, and a span entirely within the system keys. A
// wider span is allowed, and skips those keys.
func (s *Service) checkSpan(sp *api.Span) error {
	if sp.Single() {
		return s.checkKey(sp.Key)
	}
	if err := s.checkBound("key", sp.Key); err != nil {
		return err
	}
	if err := s.checkBound("range_end", sp.End); err != nil {
		return err
	}
	_, end := sp.Bounds()
	if bytes.HasPrefix(sp.Key, systemPrefix) && end != nil && bytes.Compare(end, systemEnd) <= 0 {
		return s.checkKey(append(bytes.Clone(sp.Key), 'x'))
	}
	return nil
}

// Range reads a span; see api.RangeRequest. An unavailable revision fails with future_revision or compacted.
func (s *Service) Range(ctx context.Context, req *api.RangeRequest) (api.RangeResult, error) {
	s.metrics.lists.Inc()
	if err := s.checkSpan(&req.Span); err != nil {
		return api.RangeResult{}, err
	}
	return s.readRange(ctx, req)
}

// readRange is Range without validating the span, so it can also read system keys.
func (s *Service) readRange(ctx context.Context, req *api.RangeRequest) (api.RangeResult, error) {
	v, err := s.view(ctx, req.Stale)
	if err != nil {
		return api.RangeResult{}, err
	}
	defer v.Release()
	if err := v.meta.CheckQuery(req); err != nil {
		return api.RangeResult{}, err
	}

	q, clone := v.query(ctx), bytes.Clone // a single value would waste most of a copier's chunk
	if !req.Single() {
		v.Until(ctx)
		clone = new(copier).clone
	}
	budget := s.newResponseBudget(ctx)
	defer budget.release()
	q.Reserve = budget.reserve

	res, err := q.Range(req, clone)
	if err := v.scanErr(err); err != nil {
		return api.RangeResult{}, err
	}
	res.Header = v.header(v.meta.Revision)
	return res, nil
}

// checkPut performs the checks of a put that do not depend on the state.
func (s *Service) checkPut(op *api.PutOp) error {
	if err := s.checkKey(op.Key); err != nil {
		return err
	}
	switch {
	case int64(len(op.Value)) > s.cfg.Load().MaxValueBytes:
		return table.TooLarge("value", len(op.Value), s.cfg.Load().MaxValueBytes)
	case op.IgnoreValue && len(op.Value) > 0:
		return errs.Invalid("value", "set", "no value with ignore_value")
	case op.IgnoreLease && (op.Lease != 0 || op.TTL != 0):
		return errs.Invalid("lease", op.Lease, "no lease or ttl with ignore_lease")
	case op.TTL != 0 && op.Lease != 0:
		return errs.Invalid("ttl", op.TTL, "either ttl or lease, not both")
	case op.TTL != 0:
		return leasetable.CheckTTL(op.TTL)
	}
	return nil
}

// CheckKeys rejects a transaction that could write a key twice, as Txn does.
func CheckKeys(t *api.Txn) error { return table.CheckKeys(t) }

// Txn executes a transaction. If it has no put or delete and is not a step of a cross-service
// transaction, it is served as a read.
func (s *Service) Txn(ctx context.Context, t *api.Txn) (api.TxnResult, error) {
	s.metrics.txns.Inc()
	c := txnChecker{s: s, stale: true}
	if err := table.CheckTxn(t, s.cfg.Load().MaxTxnOps); err != nil {
		return api.TxnResult{}, err
	}
	if err := c.check(t); err != nil {
		return api.TxnResult{}, err
	}
	if replica.IsStep(ctx) {
		if len(t.Else) > 0 {
			return api.TxnResult{}, errs.New(errs.InvalidArgument,
				"else: not allowed in a cross-service transaction, which is rejected as a whole if the conditions are not met").
				With(errs.Detail{Field: "else"})
		}
		return s.runTxn(ctx, t)
	}
	if c.writes {
		return s.runTxn(ctx, t)
	}
	v, err := s.view(ctx, c.reads && c.stale)
	if err != nil {
		return api.TxnResult{}, err
	}
	defer v.Release()
	v.Until(ctx)
	b, err := table.ChooseBranch(v.View, t)
	if err := v.scanErr(err); err != nil {
		return api.TxnResult{}, err
	}

	budget, q := s.newResponseBudget(ctx), v.query(ctx)
	defer budget.release()
	q.Reserve = budget.reserve
	res, err := b.ReadOnly(&q, new(copier).clone)
	if err := v.scanErr(err); err != nil {
		return api.TxnResult{}, err
	}
	res.Header = v.header(v.meta.Revision)
	fillHeaders(&res, &res.Header)
	return res, nil
}

// txnChecker validates a transaction and records which kinds of operations it contains.
type txnChecker struct {
	s             *Service
	writes, reads bool
	stale         bool // all ranges allow stale reads
}

func (c *txnChecker) check(t *api.Txn) error {
	for i := range t.If {
		if err := c.s.checkSpan(&t.If[i].Span); err != nil {
			return err
		}
	}
	for i := range t.Holding {
		if err := checkToken(&t.Holding[i]); err != nil {
			return err
		}
	}
	for _, ops := range [][]api.Op{t.Then, t.Else} {
		for i := range ops {
			if err := c.checkOp(&ops[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *txnChecker) checkOp(o *api.Op) error {
	switch {
	case o.Range != nil:
		c.reads = true
		c.stale = c.stale && o.Range.Stale
		return c.s.checkSpan(&o.Range.Span)
	case o.Put != nil:
		c.writes = true
		if o.Put.If != (api.Condition{}) || o.Put.Holding != nil {
			return errOpPreconditions
		}
		return c.s.checkPut(o.Put)
	case o.Delete != nil:
		c.writes = true
		if o.Delete.If != (api.Condition{}) || o.Delete.Holding != nil || o.Delete.DryRun {
			return errOpPreconditions
		}
		return c.s.checkSpan(&o.Delete.Span)
	case o.Txn != nil:
		return c.check(o.Txn)
	}
	return errs.Invalid("operation", "", "one of range, put, delete and txn")
}

var errOpPreconditions = errs.New(errs.InvalidArgument,
	"an operation in a transaction cannot have its own conditions or tokens; set them on the transaction")

// runTxn proposes a transaction without validating it.
func (s *Service) runTxn(ctx context.Context, t *api.Txn) (api.TxnResult, error) {
	if err := s.reserveResponse(ctx, t); err != nil {
		return api.TxnResult{}, err
	}

	res, err := s.propose(ctx, table.KindTxn, record.Encode((*table.Txn)(t)))
	if err != nil {
		return api.TxnResult{}, err
	}
	stored, err := record.Decode[table.TxnResult](res.Data)
	if err != nil {
		return api.TxnResult{}, err
	}
	out := api.TxnResult(stored)
	out.StoreRevision = res.Revision
	fillHeaders(&out, &out.Header)
	return out, nil
}

// fillHeaders copies h into the result of each operation, keeping the operation's own revision.
func fillHeaders(t *api.TxnResult, h *api.Header) {
	for i := range t.Ops {
		o := &t.Ops[i]
		header := *h
		header.Revision = o.Revision
		switch {
		case o.Range != nil:
			o.Range.Header = header
		case o.Put != nil:
			o.Put.Header = header
		case o.Delete != nil:
			o.Delete.Header = header
		case o.Txn != nil:
			o.Txn.Header = header
			fillHeaders(o.Txn, h)
		}
	}
}

// Head returns the latest revisions. If stale is set, they come from this node's local state.
func (s *Service) Head(ctx context.Context, stale bool) (api.Header, error) {
	v, err := s.view(ctx, stale)
	if err != nil {
		return api.Header{}, err
	}
	defer v.Release()
	return v.header(v.meta.Revision), nil
}

// CompactTo is like Compact. If physical is set, it also waits until the space is freed.
func (s *Service) CompactTo(ctx context.Context, rev uint64, physical bool) (api.Header, error) {
	if _, err := s.Compact(ctx, rev); err != nil {
		return api.Header{}, err
	}
	for physical {
		done, err := s.isSwept(ctx, rev)
		if err != nil {
			return api.Header{}, err
		}
		if done {
			break
		}
		if !sleep.On(ctx, s.clock, sweepWaitInterval) {
			return api.Header{}, errs.From(ctx.Err())
		}
	}
	return s.Head(ctx, true /* stale */)
}

// sweepWaitInterval is how often CompactTo checks whether the sweep has finished.
const sweepWaitInterval = 5 * time.Millisecond

func (s *Service) isSwept(ctx context.Context, rev uint64) (bool, error) {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return false, err
	}
	defer v.Release()
	return v.meta.Swept > rev || (v.meta.Swept == rev && v.meta.SweepDone()), nil
}

// GrantLease creates a lease. If id is 0, the server chooses the ID.
func (s *Service) GrantLease(ctx context.Context, id uint64, ttl time.Duration) (Leased, error) {
	if err := s.requireLeases(); err != nil {
		return Leased{}, err
	}
	info, err := s.leases.Grant(ctx, id, ttl, s.grantor(ctx))
	return s.leaseResult(ctx, info.ID, info.TTL, info.Remaining, info.Revision, err)
}

func (s *Service) requireLeases() error {
	if s.leases == nil {
		return errs.New(errs.ServiceOff, "leases are not available on this node")
	}
	return nil
}

// leaseView is view for a read that needs the lease service.
func (s *Service) leaseView(ctx context.Context, stale bool) (view, error) {
	if err := s.requireLeases(); err != nil {
		return view{}, err
	}
	return s.view(ctx, stale)
}

func (s *Service) leaseResult(ctx context.Context, id uint64, ttl, remaining time.Duration, token uint64, err error) (Leased, error) {
	if err != nil {
		return Leased{}, err
	}
	rev, err := s.revisionAfterWrite(ctx)
	return Leased{ID: id, TTL: ttl, Remaining: remaining, Token: token, Revision: rev}, err
}

// revisionAfterWrite returns the key revision after a successful write. The write must not appear to have
// failed, so it ignores the cancellation of ctx and reports a stopped node as outcome_unknown.
func (s *Service) revisionAfterWrite(ctx context.Context) (uint64, error) {
	h, err := s.Head(context.WithoutCancel(ctx), true /* stale */)
	if err != nil {
		return 0, errs.New(errs.OutcomeUnknown, "the request was applied, but this node stopped before it could respond").Wrap(err)
	}
	return h.Revision, nil
}

// KeepLease renews a lease to its full TTL.
func (s *Service) KeepLease(ctx context.Context, id uint64) (Leased, error) {
	if err := s.requireLeases(); err != nil {
		return Leased{}, err
	}
	info, err := s.leases.KeepAlive(ctx, id)
	return s.leaseResult(ctx, info.ID, info.TTL, info.Remaining, info.Revision, s.leaseError(ctx, err))
}

// leaseError replaces lease_not_found during a migration, when the lease may be alive in the source.
func (s *Service) leaseError(ctx context.Context, err error) error {
	if errs.Has(err, errs.LeaseNotFound) {
		return cmp.Or(s.CheckWritable(ctx), err)
	}
	return err
}

// KeepLeases renews many leases for little more than the cost of one, and appends the results to dst.
// They have no key revision, and a lease that no longer exists has a TTL of 0.
func (s *Service) KeepLeases(ctx context.Context, ids []uint64, dst []LeaseInfo) ([]LeaseInfo, error) {
	if err := s.requireLeases(); err != nil {
		return dst, err
	}

	out, err := s.leases.KeepAliveAll(ctx, ids, dst)
	if slices.ContainsFunc(out[len(dst):], func(l LeaseInfo) bool { return l.TTL == 0 }) {
		if err := s.CheckWritable(ctx); err != nil { // see leaseError
			return dst, err
		}
	}
	return out, err
}

// RevokeLease ends a lease and deletes its keys. It returns the key revision afterwards.
func (s *Service) RevokeLease(ctx context.Context, id uint64) (uint64, error) {
	if err := s.requireLeases(); err != nil {
		return 0, err
	}
	if _, err := s.leases.Revoke(ctx, id); err != nil {
		return 0, s.leaseError(ctx, err)
	}
	return s.revisionAfterWrite(ctx)
}

// LeaseTTL returns a lease's remaining time and, if keys is set, its keys in order.
func (s *Service) LeaseTTL(ctx context.Context, id uint64, keys bool) (Leased, error) {
	v, err := s.leaseView(ctx, false /* stale */)
	if err != nil {
		return Leased{}, err
	}
	defer v.Release()

	info, err := lease.Describe(v.View, id, keys)
	if err != nil {
		return Leased{}, err
	}

	out := Leased{ID: id, TTL: info.TTL, Remaining: info.Remaining, Token: info.Revision, Revision: v.meta.Revision}
	for _, k := range info.Keys {
		if k.Owner == leasetable.OwnerWarehouse && !bytes.HasPrefix(k.Key, systemPrefix) {
			out.Keys = append(out.Keys, k.Key)
		}
	}
	return out, nil
}

// Leases returns the IDs of all leases that users granted, ordered by expiry.
func (s *Service) Leases(ctx context.Context) (ids []uint64, revision uint64, err error) {
	v, err := s.leaseView(ctx, false /* stale */)
	if err != nil {
		return nil, 0, err
	}
	defer v.Release()
	return lease.IDs(v.View), v.meta.Revision, nil
}
