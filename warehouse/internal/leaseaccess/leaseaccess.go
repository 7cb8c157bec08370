// Package leaseaccess decides who may renew or revoke a lease, on every listener.
//
// A lease's holder is the user who granted it. A lease has none if it was imported, implements a TTL, or
// was granted without authentication. An attached key counts as the holder's if the holder wrote it last.
package leaseaccess

import (
	"bytes"
	"context"
	"slices"

	"nekoq/internal/consulkv"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// Missing returns the permissions that a user lacks to renew (auth.Write) or revoke (auth.Delete) a lease.
//
// Both require the permission on everything attached. But the holder renews without it on what others
// have attached, who could otherwise make the lease expire. And another user needs admin on leases until
// the holder has attached something, since attaching a key would otherwise take the lease over.
func Missing(r state.Reader, id uint64, user string, action auth.Action, may func(auth.Demand) bool) (missing []auth.Demand) {
	l, _ := leasetable.Present(r, id)
	if !mayOnKeyRange(r, id, action, may) {
		onlyOwn := action == auth.Write && l.HeldBy(user)
		leasetable.Keys(r, id, func(owner leasetable.Owner, key []byte) bool {
			d, required := permissionFor(owner, key, action)
			if required && !may(d) && (!onlyOwn || writtenBy(r, key, l.Meta)) {
				missing = append(missing, d)
			}
			return true
		})
	}

	onAllHosts := auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "vhost"}}
	if l.Owner == leasetable.OwnerMQ && !may(onAllHosts) { // its clients are in any virtual host
		missing = append(missing, onAllHosts)
	}
	if len(l.Meta) > 0 && !l.HeldBy(user) && !usedByHolder(r, &l) && !may(api.OnLeases(auth.Admin)) {
		missing = append(missing, api.OnLeases(auth.Admin))
	}
	return missing
}

// mayOnKeyRange reports whether one permission covers all attachments, which saves reading them. That does
// not work for locks and for Consul's own keys, which are authorized under other names.
func mayOnKeyRange(r state.Reader, id uint64, action auth.Action, may func(auth.Demand) bool) bool {
	least, greatest, ok := leasetable.KeyRange(r, id, leasetable.OwnerWarehouse)
	overlaps := func(prefix string) bool {
		return string(greatest) >= prefix && string(least) < string(api.PrefixEnd([]byte(prefix)))
	}
	plain := ok && !overlaps(table.SystemPrefix) && !overlaps(consulkv.ReservedPrefix)
	return plain && may(api.OnKeys(action, api.Span{Key: least, End: append(slices.Clip(greatest), 0)}))
}

// permissionFor returns the permission that an attachment requires, if any: keyAction for a key, and
// write permission for a lock or election.
func permissionFor(owner leasetable.Owner, key []byte, keyAction auth.Action) (d auth.Demand, required bool) {
	switch {
	case owner == leasetable.OwnerScheduling: // a job worker, whose queues and user are not known here
		return auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "scheduling", Kind: "worker"}}, true
	case owner == leasetable.OwnerMQ: // an AMQP listener, whose end deletes the exclusive queues of all its clients
		return auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "queue"}.StartingWith("")}, true
	case owner != leasetable.OwnerWarehouse:
		return d, false
	case !bytes.HasPrefix(key, []byte(table.SystemPrefix)):
		return api.OnKey(keyAction, key), true
	}

	for _, kind := range []api.TokenKind{api.TokenLock, api.TokenElection} {
		if claim, ok := bytes.CutPrefix(key, table.ClaimsPrefix(kind)); ok {
			name, _, _ := bytes.Cut(claim, []byte{0})
			return api.OnToken(auth.Write, kind, string(name)), true
		}
	}
	return d, false
}

func usedByHolder(r state.Reader, l *leasetable.Lease) (used bool) {
	leasetable.Keys(r, l.ID, func(_ leasetable.Owner, key []byte) bool {
		used = writtenBy(r, key, l.Meta)
		return !used
	})
	return used
}

// writtenBy reports whether a user made the last write to a key. A long name is stored truncated.
func writtenBy(r state.Reader, key, user []byte) bool {
	row, _ := r.Get(table.TableKV, key)
	rec, err := table.DecodeRecord(row)
	_, writer, _ := bytes.Cut(rec.Actor, []byte(":"))
	return err == nil && (bytes.Equal(writer, user) || (len(rec.Actor) == command.MaxActorBytes && bytes.HasPrefix(user, writer)))
}

// View returns the state against which to check keep-alives: the node's own for a holder, whom no new key
// can stop, and else the latest. A key that is attached later counts as attached after the renewal.
func View(ctx context.Context, r replica.Viewer, user string, ids ...uint64) (*state.View, error) {
	v, _, err := r.View(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if l, _ := leasetable.Present(v, id); !l.HeldBy(user) {
			v.Release()
			v, _, err = r.View(ctx, replica.Linearizable)
			break
		}
	}
	return v, err
}
