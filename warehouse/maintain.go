package warehouse

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"
	"strconv"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// Storage provides maintenance of the state file. *state.Machine implements it.
type Storage interface {
	Sizes() (file, inUse int64)
	Defragment(ctx context.Context) error
}

// Sizes returns the size of this node's state file, and the store's usage and limit.
func (s *Service) Sizes() (out api.Space) {
	if s.storage != nil {
		out.File, out.InUse = s.storage.Sizes()
	}
	if v, err := s.view(context.Background(), true /* stale */); err == nil {
		out.Limit, out.Used = int64(v.meta.StoreLimit()), int64(v.meta.Used())
		v.Release()
	}
	return out
}

// Defragment returns the unused space in this node's state file to the file system. The node keeps serving requests.
func (s *Service) Defragment(ctx context.Context) error {
	if s.storage == nil {
		return errs.New(errs.ServiceOff, "state file maintenance is not available on this node")
	}
	return s.storage.Defragment(ctx)
}

// Alarms returns the active space alarms, least severe first. They clear automatically when space is freed.
func (s *Service) Alarms(ctx context.Context) ([]Alarm, error) {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return activeAlarms(v.meta), nil
}

// fullMargin is the free space in bytes at which the store counts as full. A margin is needed because
// puts are rejected before the limit is reached. It equals the default maximum value size; a small store
// uses 2% of its limit instead.
const fullMargin = 3 << 19

func activeAlarms(m table.Meta) []Alarm {
	var out []Alarm
	used, limit := m.Used(), m.StoreLimit()
	for _, a := range []struct {
		kind      AlarmKind
		threshold uint64
	}{
		{AlarmEarly, limit/100*80 + limit%100*80/100},
		{AlarmLate, limit/100*95 + limit%100*95/100},
		{AlarmNoSpace, limit - min(limit/50, fullMargin)},
	} {
		if used >= a.threshold {
			out = append(out, Alarm{Kind: a.kind, Used: int64(used), Limit: int64(limit)})
		}
	}
	return out
}

// HashKV hashes all keys as of revision rev, with their values, revisions, versions and leases. If rev is
// 0, it uses this node's latest revision. The hash of a revision is the same on all nodes.
func (s *Service) HashKV(ctx context.Context, rev uint64) (Hash, error) {
	v, err := s.view(ctx, rev == 0)
	if err != nil {
		return Hash{}, err
	}
	defer v.Release()
	v.Until(ctx)

	if rev == 0 {
		rev = v.meta.Revision
	} else if err := v.meta.CheckRevision(rev); err != nil {
		return Hash{}, err
	}

	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	var b []byte
	err = table.Range(v.View, v.meta, nil, nil, rev, func(k []byte, rec *table.Record) bool {
		b = b[:0]
		for _, n := range [...]uint64{uint64(len(k)), rec.CreateRevision, rec.ModRevision, rec.Version, rec.Lease, uint64(len(rec.Value))} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
		_, _ = h.Write(append(b, k...)) // a hash never fails
		_, _ = h.Write(rec.Value)
		return true
	})

	if err := v.scanErr(err); err != nil {
		return Hash{}, err
	}
	return Hash{Revision: v.meta.Revision, HashRevision: rev, CompactRevision: v.meta.Compact, Hash: h.Sum32()}, nil
}

// SetQuota sets the quota of a prefix, or removes it if all limits are zero.
func (s *Service) SetQuota(ctx context.Context, q api.Quota) error {
	prefix := []byte(q.Prefix)
	if len(prefix) > 0 {
		if err := s.checkKey(prefix); err != nil {
			return err
		}
	}
	c := table.QuotaCommand{Prefix: prefix, MaxBytes: q.MaxBytes, MaxKeys: q.MaxKeys, MaxWatches: q.MaxWatches, WriteRate: q.WriteRate}
	_, err := replica.Submit(ctx, replica.Conditional(s.replica, q.New, q.IfLimits, table.QuotaRow(prefix)), table.KindQuota, c.Encode())
	if err != nil {
		s.metrics.rejected.Inc()
	}
	return err
}

// Quotas lists the quotas in the order of their prefixes.
func (s *Service) Quotas(ctx context.Context, stale bool) ([]api.QuotaUse, error) {
	v, err := s.view(ctx, stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	out := []api.QuotaUse{}
	err = table.Quotas(v.View, func(q table.Quota) bool {
		out = append(out, api.QuotaUse{
			Quota: api.Quota{Prefix: string(q.Prefix), MaxBytes: q.MaxBytes, MaxKeys: q.MaxKeys, MaxWatches: q.MaxWatches, WriteRate: q.WriteRate},
			Bytes: q.Bytes, Keys: q.Keys, HistoryBytes: q.HistoryBytes, Watches: uint64(s.prefixWatches.count(q.Prefix)),
		})
		return true
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// MinStoreLimit is the smallest allowed size limit of the store, in bytes.
const MinStoreLimit = 64 << 10

// SetStoreLimit sets the limit of the whole store in bytes: keys, values and
// history. 0 restores the default of 8 GiB.
func (s *Service) SetStoreLimit(ctx context.Context, limit uint64) error {
	if limit != 0 && (limit < MinStoreLimit || limit > 1<<50) {
		return errs.Invalid("limit_bytes", limit, "0 or "+strconv.Itoa(MinStoreLimit)+" to "+strconv.Itoa(1<<50))
	}
	_, err := s.propose(ctx, table.KindLimit, table.EncodeNumber(limit))
	return err
}

// RollBack restores the keys of a span to their values at an earlier revision, by writing one new
// revision. Keys that did not exist then are deleted.
func (s *Service) RollBack(ctx context.Context, req *api.RollbackRequest) (api.Rollback, error) {
	if err := s.checkSpan(&req.Span); err != nil {
		return api.Rollback{}, err
	}
	if (req.Revision == 0) == (req.StoreRevision == 0) {
		return api.Rollback{}, errs.New(errs.InvalidArgument, "revision: either it or store_revision is required, and must be 1 or greater").
			With(errs.Detail{Field: "revision"})
	}
	c, err := s.revertCommand(ctx, req)
	if err != nil {
		return api.Rollback{}, err
	}
	if req.DryRun {
		return s.planRollBack(ctx, c)
	}

	s.reportProgressTotal(ctx, req.Span)
	res, err := s.propose(ctx, table.KindRevert, c.Encode())
	if err != nil {
		return api.Rollback{}, err
	}
	result, err := table.DecodeReverted(res.Data)
	if err != nil {
		return api.Rollback{}, err
	}
	return api.Rollback{
		Header:  api.Header{Revision: result.Revision, StoreRevision: res.Revision},
		Put:     result.Put,
		Deleted: result.Deleted,
	}, nil
}

// revertCommand converts a store revision to a key revision.
func (s *Service) revertCommand(ctx context.Context, req *api.RollbackRequest) (*table.RevertCommand, error) {
	c := &table.RevertCommand{Span: req.Span, Revision: req.Revision, UnchangedSince: req.IfUnchangedSince}
	return c, replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) (err error) {
		if req.StoreRevision != 0 {
			c.Revision, err = table.KeyRevisionAt(v, req.StoreRevision)
		}
		return err
	})
}

// Diff returns the keys of a span that differ between two revisions.
func (s *Service) Diff(ctx context.Context, req *api.DiffRequest) (out api.Differences, err error) {
	if err := s.checkSpan(&req.Span); err != nil {
		return out, err
	}
	limit, err := s.pageLimit(req.Limit)
	if err != nil {
		return out, err
	}
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return out, err
	}
	defer v.Release()
	v.Until(ctx)

	to := cmp.Or(req.To, v.meta.Revision)
	if err := v.meta.CheckRevision(req.From); err != nil {
		return out, err
	}
	if err := v.meta.CheckRevision(to); err != nil {
		return out, err
	}

	bytesLeft := s.cfg.Load().MaxPageBytes
	start, end := req.Bounds()
	err = table.Diff(v.View, start, end, req.From, to, func(d table.Difference) bool {
		if len(out.Differences) == limit || bytesLeft <= 0 {
			out.More = true
			return false
		}
		out.Differences = append(out.Differences, api.Difference{
			Key:  d.Key,
			From: cloneKV(d.Key, d.Then, &bytesLeft),
			To:   cloneKV(d.Key, d.Now, &bytesLeft),
		})
		return true
	})
	if err := v.scanErr(err); err != nil {
		return api.Differences{}, err
	}
	out.Header = v.header(v.meta.Revision)
	return out, nil
}

// cloneKV converts r to a KV with a copy of its value, and subtracts the size from bytesLeft. It returns
// nil if r is nil.
func cloneKV(key []byte, r *table.Record, bytesLeft *int64) *api.KV {
	if r == nil {
		return nil
	}
	kv := table.NewKV(key, r)
	kv.Value = append([]byte{}, kv.Value...)
	*bytesLeft -= int64(len(kv.Value) + len(key))
	return &kv
}

// alarmLoop runs on the leader and logs when a space alarm is raised or cleared.
func (s *Service) alarmLoop(ctx context.Context, _ uint64) {
	prevCount := 0
	loop := leader.Loop{Clock: s.clock, Interval: alarmInterval}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if active, err := s.Alarms(ctx); err == nil && len(active) != prevCount {
			if len(active) > prevCount {
				a := active[len(active)-1]
				s.log.Warn("kv: the store is running out of space", "alarm", string(a.Kind), "used_bytes", a.Used, "limit_bytes", a.Limit)
			} else {
				s.log.Info("kv: store usage dropped below an alert threshold", "alarms", len(active))
			}
			prevCount = len(active)
		}
		return leader.Wait()
	})
}

const alarmInterval = time.Second
