package warehouse

import (
	"cmp"
	"context"

	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// itemBytes is the overhead that is counted for an item, in addition to its key and value.
const itemBytes = 64

// Parts reads a span like Range, but passes the result to use in parts, in key order. A part ends with
// the item that brings it to size bytes, and is valid until use returns. Only the last part has the
// header, Count and More. An error from use stops the read.
//
// All parts are read at req.Revision or, by default, at the latest revision when the first part is read.
// No view is held while use runs, so it may be slow. If that revision is compacted meanwhile, the next
// part fails with compacted. Other sort orders and revision filters are rejected with unimplemented.
func (s *Service) Parts(ctx context.Context, req *api.RangeRequest, size int64, use func(part *api.RangeResult, last bool) error) error {
	if req.SortBy != api.SortByKey || req.Order == api.Descending || req.MinMod|req.MaxMod|req.MinCreate|req.MaxCreate != 0 {
		return errs.New(errs.Unimplemented, "a range can be read in parts only in key order and without revision filters; use Range instead")
	}
	if req.Single() || req.CountOnly {
		res, err := s.Range(ctx, req)
		if err != nil {
			return err
		}
		return use(&res, true /* last */)
	}

	s.metrics.lists.Inc()
	if err := s.checkSpan(&req.Span); err != nil {
		return err
	}

	p := partReader{s: s, req: *req, size: size}
	p.next, p.end = req.Bounds()
	for last := false; !last; {
		var err error
		if last, err = p.read(ctx); err != nil {
			return err
		}
		if err := use(&p.part, last); err != nil {
			return err
		}
		p.req.Stale = true // this node is now known to have the revision
	}
	return nil
}

// partReader holds the progress of a Parts call.
type partReader struct {
	s         *Service
	req       api.RangeRequest
	size      int64
	next, end []byte     // the remaining range
	rev       uint64     // revision of all parts; 0 before the first
	header    api.Header // taken when the first part is read
	sent      uint64     // items delivered so far
	part      api.RangeResult
}

// read fills p.part with the next part.
func (p *partReader) read(ctx context.Context) (last bool, err error) {
	v, err := p.s.view(ctx, p.req.Stale)
	if err != nil {
		return false, err
	}
	defer v.Release()
	v.Until(ctx)

	// The first part fixes the revision.
	if p.rev == 0 {
		p.header = v.header(v.meta.Revision)
		p.rev = cmp.Or(p.req.Revision, v.meta.Revision)
	}
	if err := v.meta.CheckRevision(p.rev); err != nil {
		return false, err
	}

	full, atLimit, err := p.collect(&v)
	if err := v.scanErr(err); err != nil {
		return false, err
	}
	if n := len(p.part.Items); n > 0 {
		p.next = append(p.part.Items[n-1].Key, 0)
	}
	p.sent += uint64(len(p.part.Items))

	if full {
		return false, nil
	}

	p.part.Header, p.part.More, p.part.Count = p.header, atLimit, p.sent
	if atLimit {
		q := v.query(ctx)
		rest, err := q.Count(p.next, p.end, p.rev)
		if err := v.scanErr(err); err != nil {
			return false, err
		}
		p.part.Count += rest
	}
	return true, nil
}

// collect adds items to the part. If keys remain, it reports why it stopped: the part is full, or the
// request's limit is reached.
func (p *partReader) collect(v *view) (full, atLimit bool, err error) {
	clear(p.part.Items) // let the previous part's data be collected
	p.part = api.RangeResult{Items: p.part.Items[:0]}

	bytesLeft := p.size
	var copies copier
	err = table.VisibleRangeAt(state.ReadHeads(v.View, p.req.KeysOnly), v.meta, p.next, p.end, p.rev, func(k []byte, rec *table.Record) bool {
		atLimit = p.req.Limit > 0 && p.sent+uint64(len(p.part.Items)) == uint64(p.req.Limit)
		full = !atLimit && bytesLeft <= 0
		if atLimit || full {
			return false
		}

		item := table.NewKV(copies.clone(k), rec)
		item.Value = nil
		if !p.req.KeysOnly {
			item.Value = copies.clone(rec.Value)
		}
		bytesLeft -= int64(len(k)+len(item.Value)) + itemBytes
		p.part.Items = append(p.part.Items, item)
		return true
	})
	return full, atLimit, err
}
