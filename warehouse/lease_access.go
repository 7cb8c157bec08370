package warehouse

import (
	"context"
	"slices"

	"nekoq/services/auth"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/warehouse/internal/leaseaccess"
)

// grantor returns the metadata of a new lease: the name of the user who grants it.
func (s *Service) grantor(ctx context.Context) []byte {
	name := auth.FromContext(ctx).Name
	if s.allowsAll() || name == auth.Anonymous || len(name) > leasetable.MaxMeta {
		return nil
	}
	return []byte(name)
}

func (s *Service) missingForLease(ctx context.Context, r state.Reader, id uint64, action auth.Action) []auth.Demand {
	may := func(d auth.Demand) bool { return auth.May(auth.Unconfirmed(ctx), s.auth, []auth.Demand{d}) }
	return leaseaccess.Missing(r, id, auth.FromContext(ctx).Name, action, may)
}

// authorizeLease checks the permissions to renew or revoke a lease.
func (s *Service) authorizeLease(ctx context.Context, id uint64, action auth.Action) error {
	if s.allowsAll() || s.requireLeases() != nil {
		return nil
	}
	v, err := leaseaccess.View(ctx, s.replica, auth.FromContext(ctx).Name, id)
	if err != nil {
		return err
	}
	defer v.Release()
	return auth.Ask(ctx, s.auth, s.missingForLease(ctx, v, id, action))
}

// withRevokeCheck returns a context in which revoking the lease requires its permissions, except the waived ones.
func (s *Service) withRevokeCheck(ctx context.Context, id uint64, waived ...auth.Demand) context.Context {
	if s.allowsAll() {
		return ctx
	}
	return lease.WithRevokeCheck(ctx, func(r state.Reader) error {
		missing := s.missingForLease(ctx, r, id, auth.Delete)
		return auth.Ask(ctx, s.auth, slices.DeleteFunc(missing, func(d auth.Demand) bool { return slices.Contains(waived, d) }))
	})
}
