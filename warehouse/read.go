package warehouse

import (
	"bytes"
	"cmp"
	"context"

	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// view is a read view with the meta row that every read needs.
type view struct {
	*state.View
	meta  table.Meta
	lag   replica.Lag
	stale bool
}

func (s *Service) view(ctx context.Context, stale bool) (view, error) {
	v, lag, err := s.replica.View(ctx, replica.ConsistencyOf(stale))
	if err != nil {
		return view{}, err
	}
	m, err := table.ReadMeta(v)
	if err != nil {
		v.Release()
		return view{}, err
	}
	return view{View: v, meta: m, lag: lag, stale: stale}, nil
}

func (v *view) header(rev uint64) api.Header {
	h := api.Header{Revision: rev, StoreRevision: v.Revision()}
	if v.stale {
		h.Stale = &api.Lag{Entries: v.lag.Entries, Age: operation.Duration(v.lag.Age), LeaderKnown: v.lag.LeaderKnown()}
	}
	return h
}

// Get reads one key at the latest or a given revision. The returned value is a copy.
func (s *Service) Get(ctx context.Context, req *api.GetRequest) (api.GetResult, error) {
	l, err := s.lookup(ctx, req)
	if err != nil {
		return api.GetResult{}, err
	}
	defer l.v.Release()
	res := l.result(req.Key)
	res.KV.Value = bytes.Clone(res.KV.Value)
	return res, nil
}

// AppendGet is like Get, but encodes the response directly from the state into dst.
func (s *Service) AppendGet(ctx context.Context, req *api.GetRequest, dst []byte) ([]byte, error) {
	l, err := s.lookup(ctx, req)
	if err != nil {
		return dst, err
	}
	defer l.v.Release()
	res := l.result(req.Key)
	return res.Append(dst), nil
}

// lookupResult is the result of reading one key. Its view must be released.
type lookupResult struct {
	v     view
	rev   uint64
	found bool
	rec   table.Record
}

func (l *lookupResult) result(key []byte) api.GetResult {
	res := api.GetResult{Header: l.v.header(l.rev), Found: l.found}
	if l.found {
		table.FillKV(&res.KV, key, &l.rec)
	}
	return res
}

func (s *Service) lookup(ctx context.Context, req *api.GetRequest) (l lookupResult, err error) {
	s.metrics.gets.Inc()
	if err := s.checkKey(req.Key); err != nil {
		return l, err
	}

	if l.v, err = s.view(ctx, req.Stale); err != nil {
		return l, err
	}

	l.rev = l.v.meta.Revision
	if req.Revision == 0 || req.Revision == l.rev {
		l.rec, l.found, err = table.Latest(l.v.View, req.Key)
	} else if err = l.v.meta.CheckRevision(req.Revision); err == nil {
		l.rev = req.Revision
		l.rec, l.found, err = table.At(l.v.View, req.Key, l.rev)
		l.found = l.found && !l.rec.Deleted
	}
	if err == nil && len(l.rec.Value) > memory.Small {
		err = memory.Reserve(ctx, len(l.rec.Value))
	}
	if err != nil {
		l.v.Release()
		return l, err
	}
	return l, nil
}

// copier clones small slices into shared chunks, to save allocations.
type copier struct {
	free []byte
	next int // chunk size, which grows with each chunk
}

const (
	minChunkBytes = 1 << 10
	maxChunkBytes = 16 << 10
)

func (c *copier) clone(b []byte) []byte {
	if len(b) > maxChunkBytes/4 {
		return bytes.Clone(b)
	}
	if len(b) > len(c.free) {
		c.next = min(max(4*c.next, minChunkBytes, len(b)), maxChunkBytes)
		c.free = make([]byte, c.next)
	}
	n := copy(c.free, b)
	out := c.free[:n:n]
	c.free = c.free[n:]
	return out
}

// History returns the versions of a key, newest first.
func (s *Service) History(ctx context.Context, req *api.HistoryRequest) (api.HistoryResult, error) {
	s.metrics.lists.Inc()
	if err := s.checkKey(req.Key); err != nil {
		return api.HistoryResult{}, err
	}
	limit, err := s.pageLimit(req.Limit)
	if err != nil {
		return api.HistoryResult{}, err
	}

	v, err := s.view(ctx, req.Stale)
	if err != nil {
		return api.HistoryResult{}, err
	}
	defer v.Release()

	out := api.HistoryResult{Header: v.header(v.meta.Revision), CompactRevision: v.meta.Compact, Items: []api.KV{}}
	bytesLeft := s.cfg.Load().MaxPageBytes
	before := cmp.Or(req.Before, ^uint64(0))

	err = table.History(v, req.Key, before, func(rec *table.Record) bool {
		if len(out.Items) == limit || bytesLeft <= 0 {
			out.More = true
			return false
		}
		if req.KeysOnly {
			rec.Value = nil
		}
		bytesLeft -= int64(len(req.Key) + len(rec.Value))
		kv := table.NewKV(req.Key, rec)
		kv.Value = bytes.Clone(kv.Value)
		out.Items = append(out.Items, kv)
		return true
	})
	if err != nil {
		return api.HistoryResult{}, err
	}
	return out, nil
}

func (s *Service) pageLimit(requested int) (int, error) {
	if requested < 0 || requested > s.cfg.Load().MaxListLimit {
		return 0, errs.Invalid("limit", requested, "1 to "+itoa(int64(s.cfg.Load().MaxListLimit)))
	}
	return cmp.Or(requested, s.cfg.Load().DefaultListLimit), nil
}

// nilIfEmpty converts an empty range end to nil, which means unbounded in package table.
func nilIfEmpty(end []byte) []byte {
	if len(end) == 0 {
		return nil
	}
	return end
}
