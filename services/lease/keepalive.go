package lease

import (
	"context"
	"slices"
	"time"

	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
)

// KeepAlive ensures that a lease lasts for its full TTL from now. It returns lease_not_found if the lease
// is unknown or has expired.
func (s *Service) KeepAlive(ctx context.Context, id uint64) (Info, error) {
	var one [1]Info
	out, err := s.KeepAliveAll(ctx, []uint64{id}, one[:0])
	if err != nil {
		return Info{}, err
	}
	if out[0].TTL == 0 {
		return Info{}, leasetable.ErrNotFound(id)
	}
	return out[0], nil
}

// KeepAliveAll is KeepAlive for many leases. It appends one Info per ID to dst, in order; an unknown or
// expired lease has a TTL of 0. After an error, some leases may have been renewed.
//
// A renewal adds headroom beyond the TTL (see leasetable). A lease is "covered" while its deadline is
// still a full TTL away, and then needs no write. All covered leases share one read, and the others cost
// one command per 256.
func (s *Service) KeepAliveAll(ctx context.Context, ids []uint64, dst []Info) ([]Info, error) {
	start := len(dst)
	for _, id := range ids {
		dst = append(dst, Info{ID: id})
	}
	out := dst[start:]

	// A stale view is enough to decide that a lease needs renewal. If any lease appears to be covered, a
	// fresher view must confirm that.
	uncovered, recentOK, err := s.fillCovered(ctx, replica.Stale, out)
	if err == nil && uncovered < len(out) {
		c := replica.Linearizable
		if recentOK {
			c = replica.Recent
		}
		uncovered, _, err = s.fillCovered(ctx, c, out)
	}
	if err != nil {
		return dst[:start], err
	}

	s.metrics.covered.Add(float64(len(out) - uncovered))
	if uncovered > 0 {
		s.metrics.renewed.Add(float64(uncovered))
		if err := s.renew(ctx, out, uncovered); err != nil {
			return dst[:start], err
		}
	}
	return dst, nil
}

// recentMarginMillis is the time beyond its TTL that a lease must have left to be confirmed by a Recent
// view, which may be that stale. The maximum headroom is twice as long, so such a lease stays covered for
// this long after a renewal.
const recentMarginMillis = uint64(replica.RecentBound / time.Millisecond)

// fillCovered fills in the elements of out whose leases are covered in a view with consistency c. It
// resets the others and returns their number. recentOK reports whether a Recent view is enough to confirm
// all covered leases.
func (s *Service) fillCovered(ctx context.Context, c replica.Consistency, out []Info) (uncovered int, recentOK bool, err error) {
	v, _, err := s.replica.View(ctx, c)
	if err != nil {
		return 0, false, err
	}
	defer v.Release()

	recentOK = true
	for i := range out {
		info := &out[i]
		l, spare, covered := leasetable.Covered(v, info.ID)
		largeHeadroom := leasetable.Headroom(l.TTL) >= 2*recentMarginMillis
		if largeHeadroom && spare < recentMarginMillis {
			covered = false // renew it to restore its headroom
		}
		if leasetable.CheckWritable(v, info.ID) != nil {
			covered = false // the view may be stale, so the applier decides
		}
		if !covered || (c == replica.Recent && !largeHeadroom) {
			*info = Info{ID: info.ID}
			uncovered++
			continue
		}

		recentOK = recentOK && largeHeadroom
		info.TTL = time.Duration(l.TTL) * time.Millisecond
		info.Remaining, info.Revision = info.TTL, l.Granted
	}
	return uncovered, recentOK, nil
}

// renew renews the leases in out whose TTL is 0, and fills in the results. uncovered is their number.
func (s *Service) renew(ctx context.Context, out []Info, uncovered int) error {
	if uncovered > 1 { // may take several commands, which must not look like retries of the first
		ctx = command.NewContext(ctx, command.RequestID{})
	}
	toRenew := make([]*Info, 0, uncovered)
	for i := range out {
		if out[i].TTL == 0 {
			toRenew = append(toRenew, &out[i])
		}
	}

	for batch := range slices.Chunk(toRenew, leasetable.MaxRenew) {
		ids := make([]uint64, len(batch))
		for i, info := range batch {
			ids[i] = info.ID
		}
		res, err := replica.Submit(ctx, s.replica, leasetable.KindRenew, leasetable.EncodeRenew(ids...))
		if err != nil {
			return err
		}

		renewed, err := leasetable.DecodeRenewed(res.Data, len(batch))
		if err != nil {
			return err
		}
		for i, info := range batch {
			info.TTL = time.Duration(renewed[i].TTL) * time.Millisecond
			info.Remaining, info.Revision = info.TTL, renewed[i].Granted
		}
	}
	return nil
}
