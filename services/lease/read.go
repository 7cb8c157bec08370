package lease

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// TimeToLive returns a lease's remaining time, and its keys if withKeys is set. An expired lease is still
// returned, with no time remaining, until its keys are deleted.
func (s *Service) TimeToLive(ctx context.Context, id uint64, c replica.Consistency, withKeys bool) (Info, error) {
	v, _, err := s.replica.View(ctx, c)
	if err != nil {
		return Info{}, err
	}
	defer v.Release()
	return Describe(v, id, withKeys)
}

// Describe is like TimeToLive, but reads from the given view.
func Describe(v *state.View, id uint64, withKeys bool) (Info, error) {
	l, ok := leasetable.Present(v, id)
	if !ok {
		return Info{}, leasetable.ErrNotFound(id)
	}
	_, now := leasetable.Clock(v)
	info := describe(l, now)
	if withKeys {
		leasetable.Keys(v, id, func(o leasetable.Owner, key []byte) bool {
			info.Keys = append(info.Keys, Key{Owner: o, Key: append([]byte(nil), key...)})
			return true
		})
	}
	return info, nil
}

// List returns up to limit leases in ID order, starting at the ID from. It omits automatic leases, which
// implement the TTL of a single key.
func (s *Service) List(ctx context.Context, from uint64, limit int, c replica.Consistency) (leases []Info, more bool, err error) {
	if limit < 1 || limit > 10_000 {
		return nil, false, errs.Invalid("limit", limit, "1 to 10000")
	}

	v, _, err := s.replica.View(ctx, c)
	if err != nil {
		return nil, false, err
	}
	defer v.Release()

	_, now := leasetable.Clock(v)
	more = scanPage(v, from, limit, func(l leasetable.Lease) { leases = append(leases, describe(l, now)) })
	return leases, more, nil
}

// Page returns up to limit lease IDs greater than after, in order, and whether there are more. It omits
// automatic leases.
func Page(v *state.View, after uint64, limit int) (ids []uint64, more bool) {
	if after == math.MaxUint64 {
		return nil, false
	}
	more = scanPage(v, after+1, limit, func(l leasetable.Lease) { ids = append(ids, l.ID) })
	return ids, more
}

// scanPage calls fn for up to limit leases that are not automatic, and reports whether there are more.
func scanPage(v *state.View, from uint64, limit int, fn func(leasetable.Lease)) (more bool) {
	leasetable.List(v, from, func(l leasetable.Lease) bool {
		switch {
		case l.Auto:
			return true
		case limit == 0:
			more = true
			return false
		}
		limit--
		fn(l)
		return true
	})
	return more
}

// Each calls fn for every lease in ID order, including automatic leases, until fn returns false.
func Each(v *state.View, fn func(l Info) bool) {
	_, now := leasetable.Clock(v)
	leasetable.List(v, 0, func(l leasetable.Lease) bool { return fn(describe(l, now)) })
}

// IDs returns the IDs of all leases except automatic ones, ordered by deadline and then by grant revision.
func IDs(v *state.View) []uint64 {
	var all []leasetable.Lease
	leasetable.List(v, 0, func(l leasetable.Lease) bool {
		if !l.Auto {
			all = append(all, l)
		}
		return true
	})
	slices.SortFunc(all, func(a, b leasetable.Lease) int {
		return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(a.Granted, b.Granted), cmp.Compare(a.ID, b.ID))
	})
	ids := make([]uint64, len(all))
	for i := range all {
		ids[i] = all[i].ID
	}
	return ids
}

func describe(l leasetable.Lease, now uint64) Info {
	return Info{
		ID: l.ID, TTL: time.Duration(l.TTL) * time.Millisecond,
		Remaining: time.Duration(l.Remaining(now)) * time.Millisecond,
		Revision:  l.Granted, Meta: append([]byte(nil), l.Meta...),
	}
}
