package warehouse

import (
	"context"
	"slices"
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// Operations returns the operations that listeners serve.
func (s *Service) Operations() []*operation.Operation {
	all := slices.Concat(s.keyOperations(), s.leaseOperations(), s.maintenanceOperations(), s.importOperations())
	for _, c := range []*api.Claims{&api.Locks, &api.Elections} {
		all = append(all, s.claimOperations(c)...)
	}
	return all
}

func (s *Service) keyOperations() []*operation.Operation {
	put := api.Put.Do(pointerHandler(s.Put)).BodyUpTo(s.Limits().MaxValueBytes)
	api.Put.AppendTo(put, func(ctx context.Context, op *api.PutOp, dst []byte) ([]byte, error) {
		res, err := s.Put(ctx, op)
		if err != nil {
			return nil, err
		}
		return res.Append(dst), nil
	})
	get := api.Get.Do(pointerHandler(s.Get))
	api.Get.AppendTo(get, s.AppendGet)

	return []*operation.Operation{
		put, get, api.Delete.Do(pointerHandler(s.Delete)), api.DeleteRange.Do(pointerHandler(s.Delete)),
		api.Range.Do(pointerHandler(s.Range)), api.Tree.Do(pointerHandler(s.Tree)), api.Copy.Do(pointerHandler(s.Copy)),
		api.GetHistory.Do(pointerHandler(s.History)), api.Transact.Do(pointerHandler(s.Txn)),
		api.WatchKey.Open(func(ctx context.Context, req *api.WatchKeyRequest) (operation.Source[api.GetResult], error) {
			return s.WatchKey(ctx, req)
		}),
		api.Watch.Open(func(ctx context.Context, req *api.WatchRequest) (operation.Source[api.WatchBatch], error) {
			w, err := s.Watch(ctx, req)
			return &WatchSource{Watcher: w}, err
		}),
		api.WatchFolder.Open(func(ctx context.Context, req *api.WatchFolderRequest) (operation.Source[api.FolderStep], error) {
			return s.WatchFolder(ctx, req)
		}),
	}
}

// pointerHandler adapts a method that returns a value to a handler that returns a pointer.
func pointerHandler[Q, A any](do func(context.Context, *Q) (A, error)) func(context.Context, *Q) (*A, error) {
	return func(ctx context.Context, req *Q) (*A, error) { return toPointer(do(ctx, req)) }
}

// WatchSource adapts a Watcher to operation.Source.
type WatchSource struct {
	*Watcher
	started bool
}

// Next first returns an empty batch with the watch's starting revision, so that the caller can resume
// even if no event ever arrives.
func (w *WatchSource) Next(ctx context.Context) (*api.WatchBatch, error) {
	if !w.started {
		w.started = true
		return &api.WatchBatch{Revision: w.From()}, nil
	}
	return toPointer(w.Watcher.Next(ctx))
}

func (s *Service) leaseOperations() []*operation.Operation {
	return []*operation.Operation{
		api.GrantLease.Do(func(ctx context.Context, req *api.GrantRequest) (*api.Lease, error) {
			return leaseResponse(s.GrantLease(ctx, req.ID, time.Duration(req.TTL)))
		}),
		api.KeepLease.Do(func(ctx context.Context, req *api.LeaseRequest) (*api.Lease, error) {
			if err := s.authorizeLease(ctx, req.ID, auth.Write); err != nil {
				return nil, err
			}
			return leaseResponse(s.KeepLease(ctx, req.ID))
		}),
		api.RevokeLease.Do(func(ctx context.Context, req *api.LeaseRequest) (*api.Changed, error) {
			rev, err := s.RevokeLease(s.withRevokeCheck(ctx, req.ID), req.ID)
			return toPointer(api.Changed{Revision: rev}, err)
		}),
		api.GetLease.Do(func(ctx context.Context, req *api.GetLeaseRequest) (*api.Lease, error) {
			resp, err := leaseResponse(s.LeaseTTL(ctx, req.ID, req.Keys))
			if err == nil {
				resp.Keys = s.filterReadable(ctx, api.TokenKey, resp.Keys)
			}
			return resp, err
		}),
		api.ListLeases.Do(s.ListLeases),
	}
}

func leaseResponse(l Leased, err error) (*api.Lease, error) {
	if err != nil {
		return nil, err
	}
	out := &api.Lease{
		ID:        l.ID,
		TTL:       operation.Duration(l.TTL),
		Remaining: operation.Duration(l.Remaining),
		Token:     l.Token,
		Revision:  l.Revision,
	}
	for _, k := range l.Keys {
		out.Keys = append(out.Keys, string(k))
	}
	return out, nil
}

func (s *Service) claimOperations(c *api.Claims) []*operation.Operation {
	return []*operation.Operation{
		c.List.Do(func(ctx context.Context, req *api.ListClaimsRequest) (*api.ClaimList, error) {
			req.Kind = c.Kind
			return s.ListClaims(ctx, req)
		}),

		c.Acquire.Do(func(ctx context.Context, req *api.ClaimRequest) (*api.Claim, error) {
			req.Kind = c.Kind
			return toPointer(s.Claim(ctx, req))
		}),

		c.Release.Do(func(ctx context.Context, req *api.ReleaseRequest) (*api.Changed, error) {
			if req.Revoke {
				if err := s.authorizeLease(ctx, req.Lease, auth.Delete); err != nil {
					return nil, err
				}
				ctx = s.withRevokeCheck(ctx, req.Lease, api.OnLeases(auth.Admin)) // the release may leave the lease empty
			}

			req.Kind = c.Kind
			h, err := s.Release(ctx, req)
			return toPointer(api.Changed{Revision: h.Revision}, err)
		}),

		c.Get.Do(func(ctx context.Context, req *api.GetClaimRequest) (*api.Claim, error) {
			req.Kind = c.Kind
			return toPointer(s.GetClaim(ctx, req))
		}),

		c.Watch.Open(func(ctx context.Context, req *api.WatchClaimRequest) (operation.Source[api.Claim], error) {
			req.Kind = c.Kind
			o, err := s.WatchClaim(ctx, req)
			return claimSource{o}, err
		}),
	}
}

func toPointer[A any](v A, err error) (*A, error) {
	if err != nil {
		return nil, err
	}
	return &v, nil
}

type claimSource struct{ *Observer }

func (o claimSource) Next(ctx context.Context) (*api.Claim, error) {
	return toPointer(o.Observer.Next(ctx))
}

// Present returns the state with which a long poll responds when it times out.
func (o claimSource) Present() *api.Claim { return &o.last }

func (s *Service) maintenanceOperations() []*operation.Operation {
	return []*operation.Operation{
		api.Compact.Do(func(ctx context.Context, req *api.CompactRequest) (*api.Compacted, error) {
			rev, err := s.Compact(ctx, req.Revision)
			return toPointer(api.Compacted{CompactRevision: rev}, err)
		}),
		api.GetStatus.Do(func(ctx context.Context, req *api.StatusRequest) (*api.Status, error) {
			return toPointer(s.Status(ctx, req.Stale))
		}),

		api.Diff.Do(pointerHandler(s.Diff)),
		api.RollBack.Do(pointerHandler(s.RollBack)),

		api.ListQuotas.Do(func(ctx context.Context, _ *operation.Empty) (*api.QuotaList, error) {
			all, err := s.Quotas(ctx, false /* stale */)
			return toPointer(api.QuotaList{Quotas: all}, err)
		}),
		api.SetQuota.Do(func(ctx context.Context, q *api.Quota) (*api.Quota, error) {
			stored := *q
			stored.New = false
			return &stored, s.SetQuota(ctx, *q)
		}),

		api.GetSpace.Do(func(ctx context.Context, _ *operation.Empty) (*api.Space, error) { return s.space(ctx) }),
		api.SetSpaceLimit.Do(func(ctx context.Context, req *api.SpaceLimit) (*api.Space, error) {
			if err := s.SetStoreLimit(ctx, req.LimitBytes); err != nil {
				return nil, err
			}
			return s.space(ctx)
		}),
		api.Defragment.Do(func(ctx context.Context, _ *operation.Empty) (*api.Space, error) {
			if err := s.Defragment(ctx); err != nil {
				return nil, err
			}
			return s.space(ctx)
		}),
	}
}

// space returns the result of Sizes together with the active alarms.
func (s *Service) space(ctx context.Context) (*api.Space, error) {
	alarms, err := s.Alarms(ctx)
	if err != nil {
		return nil, err
	}
	out := s.Sizes()
	out.Alarms = []string{}
	for _, a := range alarms {
		out.Alarms = append(out.Alarms, string(a.Kind))
	}
	return &out, nil
}
