package warehouse

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strconv"

	"nekoq/services/auth"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// ListClaims gives a page of the locks or elections that somebody holds.
func (s *Service) ListClaims(ctx context.Context, r *api.ListClaimsRequest) (*api.ClaimList, error) {
	if err := s.hasLeases(); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	v.Until(ctx)

	all := table.ClaimsPrefix(r.Kind)
	start, end := api.Prefix(all).Bounds()
	if after := r.Cursor(); after != nil {
		start = append(append(bytes.Clone(all), after...), 1) // behind the 0 that ends the name
	}

	of := api.OnToken(auth.Read, r.Kind, "").Resource
	sight := auth.SightOf(ctx, of.Service, of.Kind)
	out, line, name := &api.ClaimList{Claims: []api.NamedClaim{}}, []api.KV(nil), ""
	take := func() {
		if len(line) > 0 {
			slices.SortFunc(line, func(a, b api.KV) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
			out.Claims = append(out.Claims, api.NamedClaim{Name: name, Claim: describe(v.meta.Revision, line, 0)})
			line = line[:0]
		}
	}
	err = table.VisibleRange(v.View, start, end, func(k []byte, rec *table.Record) bool {
		of, _ := nameClaim(all, k)
		if !sight.Shows(of) {
			return true
		}
		if of != name {
			take()
			if operation.IsPageFull(&r.Page, out.Claims) {
				out.GoOnAt([]byte(name))
				return false
			}
			name = of
		}
		kv := table.NewKV(bytes.Clone(k), rec)
		kv.Value = bytes.Clone(kv.Value)
		line = append(line, kv)
		return true
	})
	take()
	return out, v.whole(err)
}

// ListLeases gives a page of the leases that users made, in the order of their ids.
func (s *Service) ListLeases(ctx context.Context, r *api.ListLeasesRequest) (*api.LeaseList, error) {
	if err := s.hasLeases(); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()

	after, _ := binary.Uvarint(r.Cursor()) // 0 on the first page
	ids, more := lease.Page(v.View, after, r.Limit)
	out := &api.LeaseList{Leases: make([]string, len(ids)), Revision: v.meta.Revision}
	for i, id := range ids {
		out.Leases[i] = strconv.FormatUint(id, 10)
		if !r.Detail {
			continue
		}
		d, err := v.leaseDetail(id)
		if err != nil {
			return nil, err
		}
		d.Keys = s.keepReadable(ctx, api.TokenKey, d.Keys)
		d.Locks = s.keepReadable(ctx, api.TokenLock, d.Locks)
		d.Elections = s.keepReadable(ctx, api.TokenElection, d.Elections)
		out.Details = append(out.Details, d)
	}
	if more {
		out.GoOnAt(binary.AppendUvarint(nil, ids[len(ids)-1]))
	}
	return out, nil
}

// leaseDetail tells what a lease has left, and what hangs on it.
func (v *view) leaseDetail(id uint64) (d api.LeaseDetail, err error) {
	i, err := lease.Describe(v.View, id, false)
	if err != nil {
		return d, err
	}
	d.Lease = api.Lease{ID: id, TTL: operation.Duration(i.TTL), Remaining: operation.Duration(i.Remaining), Token: i.Revision, Revision: v.meta.Revision}

	locks, elections := table.ClaimsPrefix(api.TokenLock), table.ClaimsPrefix(api.TokenElection)
	leasetable.Keys(v.View, id, func(owner leasetable.Owner, key []byte) bool {
		switch {
		case owner != leasetable.OwnerWarehouse:
		case bytes.HasPrefix(key, locks):
			name, _ := nameClaim(locks, key)
			d.Locks = append(d.Locks, name)
		case bytes.HasPrefix(key, elections):
			name, _ := nameClaim(elections, key)
			d.Elections = append(d.Elections, name)
		case !bytes.HasPrefix(key, systemPrefix):
			if d.KeyCount++; len(d.Keys) < firstKeys {
				d.Keys = append(d.Keys, string(key))
			}
		}
		return true
	})
	return d, nil
}

// allowsAll tells that nobody needs to ask the authorizer.
func (s *Service) allowsAll() bool { return auth.AllowsAll(s.auth) }

// keepReadable drops the names of keys, locks or elections that the caller may not read.
func (s *Service) keepReadable(ctx context.Context, kind api.TokenKind, names []string) []string {
	if s.allowsAll() {
		return names
	}
	ctx = auth.Unconfirmed(ctx)
	return slices.DeleteFunc(names, func(name string) bool {
		return !auth.May(ctx, s.auth, []auth.Demand{api.OnToken(auth.Read, kind, name)})
	})
}
