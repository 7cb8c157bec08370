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
	"nekoq/services/operation"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// ListClaims returns a page of the locks or elections that are currently held.
func (s *Service) ListClaims(ctx context.Context, req *api.ListClaimsRequest) (*api.ClaimList, error) {
	v, err := s.leaseView(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	v.Until(ctx)

	prefix := table.ClaimsPrefix(req.Kind)
	start, end := api.Prefix(prefix).Bounds()
	if after := req.Cursor(); after != nil {
		start = append(append(bytes.Clone(prefix), after...), 1) // skip the name's claims, which continue with a 0 byte
	}

	resource := api.OnToken(auth.Read, req.Kind, "").Resource
	visible := auth.SightOf(ctx, resource.Service, resource.Kind)
	out, queue, name := &api.ClaimList{Claims: []api.NamedClaim{}}, []api.KV(nil), ""
	flush := func() {
		if len(queue) > 0 {
			slices.SortFunc(queue, func(a, b api.KV) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
			out.Claims = append(out.Claims, api.NamedClaim{Name: name, Claim: claimState(v.meta.Revision, queue, 0)})
			queue = queue[:0]
		}
	}
	err = table.VisibleRange(v.View, start, end, func(k []byte, rec *table.Record) bool {
		nextName, _ := claimName(prefix, k)
		if !visible.Shows(nextName) {
			return true
		}
		if nextName != name {
			flush()
			if operation.IsPageFull(&req.Page, out.Claims) {
				out.GoOnAt([]byte(name))
				return false
			}
			name = nextName
		}
		kv := table.NewKV(bytes.Clone(k), rec)
		kv.Value = bytes.Clone(kv.Value)
		queue = append(queue, kv)
		return true
	})
	flush()
	return out, v.scanErr(err)
}

// ListLeases returns a page of leases, ordered by ID. It omits those behind a key's TTL.
func (s *Service) ListLeases(ctx context.Context, req *api.ListLeasesRequest) (*api.LeaseList, error) {
	v, err := s.leaseView(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()

	after, _ := binary.Uvarint(req.Cursor()) // 0 on the first page
	ids, more := lease.Page(v.View, after, req.Limit)
	out := &api.LeaseList{Leases: make([]string, len(ids)), Revision: v.meta.Revision}
	details := leaseDetails{view: &v, holders: map[string]uint64{}}
	for i, id := range ids {
		out.Leases[i] = strconv.FormatUint(id, 10)
		if !req.Detail {
			continue
		}
		d, err := details.describe(id)
		if err != nil {
			return nil, err
		}
		d.Keys = s.filterReadable(ctx, api.TokenKey, d.Keys)
		d.Locks = s.filterReadable(ctx, api.TokenLock, d.Locks)
		d.Elections = s.filterReadable(ctx, api.TokenElection, d.Elections)
		d.AwaitedLocks = s.filterReadable(ctx, api.TokenLock, d.AwaitedLocks)
		d.AwaitedElections = s.filterReadable(ctx, api.TokenElection, d.AwaitedElections)
		out.Details = append(out.Details, d)
	}
	if more {
		out.GoOnAt(binary.AppendUvarint(nil, ids[len(ids)-1]))
	}
	return out, nil
}

// allowsAll reports whether permission checks can be skipped.
func (s *Service) allowsAll() bool { return auth.AllowsAll(s.auth) }

// filterReadable removes the names of keys, locks or elections that the caller may not read.
func (s *Service) filterReadable(ctx context.Context, kind api.TokenKind, names []string) []string {
	if s.allowsAll() {
		return names
	}
	ctx = auth.Unconfirmed(ctx)
	return slices.DeleteFunc(names, func(name string) bool {
		return !auth.May(ctx, s.auth, []auth.Demand{api.OnToken(auth.Read, kind, name)})
	})
}
