package warehouse

import (
	"bytes"
	"context"

	"nekoq/services/auth"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// grantor returns the metadata of a new lease: the name of the user who grants it.
func (s *Service) grantor(ctx context.Context) []byte {
	name := auth.FromContext(ctx).Name
	if s.allowsAll() || name == auth.Anonymous || len(name) > leasetable.MaxMeta {
		return nil
	}
	return []byte(name)
}

// authorizeRevoke requires permission to delete the keys of a lease, and to end its locks, elections and job worker.
func (s *Service) authorizeRevoke(ctx context.Context, id uint64) error {
	if s.allowsAll() || s.requireLeases() != nil {
		return nil
	}
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()

	var required []auth.Demand
	forEachAttached(v.View, id, auth.Delete, func(d auth.Demand) bool {
		required = append(required, d)
		return true
	})
	return auth.Ask(ctx, s.auth, required)
}

// authorizeKeepAlive requires write permission on everything attached to a lease. The user who granted
// the lease needs it on only one attachment. Otherwise another user could make the lease expire by
// attaching a key or by copying one of its keys. Like etcd, it reads the node's local state.
func (s *Service) authorizeKeepAlive(ctx context.Context, id uint64) error {
	if s.allowsAll() || s.requireLeases() != nil {
		return nil
	}
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	l, known := leasetable.Present(v.View, id)
	if !known { // the lease may just have been granted through another node
		v.Release()
		if v, err = s.view(ctx, false /* stale */); err != nil {
			return err
		}
		l, _ = leasetable.Present(v.View, id)
	}
	defer v.Release()

	isGrantor := len(l.Meta) > 0 && string(l.Meta) == auth.FromContext(ctx).Name
	local := auth.Unconfirmed(ctx)
	var denied []auth.Demand
	forEachAttached(v.View, id, auth.Write, func(d auth.Demand) bool {
		switch allowed := auth.May(local, s.auth, []auth.Demand{d}); {
		case allowed && isGrantor:
			denied = nil
			return false
		case !allowed && !isGrantor, !allowed && denied == nil:
			denied = append(denied, d)
		}
		return true
	})
	return auth.Ask(ctx, s.auth, denied)
}

// forEachAttached calls fn with the permission required for each attachment of a lease, until fn returns
// false. Keys require keyAction, and everything else requires write permission.
func forEachAttached(r state.Reader, id uint64, keyAction auth.Action, fn func(auth.Demand) bool) {
	leasetable.Keys(r, id, func(owner leasetable.Owner, key []byte) bool {
		switch {
		case owner == leasetable.OwnerScheduling: // a job worker, whose queues and user are not known here
			return fn(auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "scheduling", Kind: "worker"}})
		case owner == leasetable.OwnerMQ: // an AMQP listener, whose end deletes the exclusive queues of all its clients
			return fn(auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "queue"}.StartingWith("")})
		case owner != leasetable.OwnerWarehouse:
			return true
		case !bytes.HasPrefix(key, systemPrefix):
			return fn(api.OnKey(keyAction, key))
		}

		for _, kind := range []api.TokenKind{api.TokenLock, api.TokenElection} {
			if prefix := table.ClaimsPrefix(kind); bytes.HasPrefix(key, prefix) {
				name, _ := claimName(prefix, key)
				return fn(api.OnToken(auth.Write, kind, name))
			}
		}
		return true
	})
}
