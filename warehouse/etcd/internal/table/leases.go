package table

import (
	"net/netip"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// KindLeaseGuard is the kind of the guard that LeaseGuard returns.
const KindLeaseGuard command.Kind = 0x20b6

// LeaseGuard returns a guard with two conditions: users and roles are still at revision (as in
// accesstable.Guard), and user holds the leases or may write all their keys from the given address. token
// is the ID of the token that the user sent, or "". The guard is checked when the command is applied, so it
// covers keys that were attached after the request was authorized.
func LeaseGuard(revision uint64, user, token string, from netip.Addr, leases []uint64) *command.Guard {
	b := record.AppendBytes(nil, accesstable.Guard(revision).Condition)
	b = record.AppendBytes(record.AppendBytes(b, user), token)
	b = record.AppendBytes(b, from.AsSlice())
	b = record.AppendUints(b, uint64(len(leases)))
	return &command.Guard{Kind: KindLeaseGuard, Condition: record.AppendUints(b, leases...)}
}

func checkLeaseGuard(tx *state.Tx, condition []byte) error {
	r := record.NewReader(condition)
	revision := r.Bytes()
	user := string(r.Bytes())
	token := string(r.Bytes())
	from, _ := netip.AddrFromSlice(r.Bytes()) // the zero address for an in-process client
	leases := make([]uint64, r.Count())
	for i := range leases {
		leases[i] = r.Uint()
	}
	if err := r.Err("a lease permission check"); err != nil {
		return err
	}

	if err := accesstable.CheckUnchanged(tx, revision); err != nil {
		return err
	}
	permissions, ok := tx.Index(accesstable.IndexName).Freeze().(*accesstable.Directory).ByToken(user, token)
	for _, id := range leases {
		l, _ := leasetable.Present(tx, id)
		holds := l.HeldBy(user) && tx.ClusterVersion() >= clusterversion.EtcdLeaseHolders
		if !ok || (!holds && !MayWriteLease(permissions, from, tx, id)) {
			return errs.New(errs.Forbidden, "user %q lacks write permission on some keys of lease %x", user, id)
		}
	}
	return nil
}

// MayWriteLease reports whether a user may write every key of a lease, which attaching a key to it
// requires. It is true for a lease that does not exist. If a service other than the key-value store has
// attached anything to the lease, it is true only for root.
func MayWriteLease(r *accesstable.Rights, from netip.Addr, v state.Reader, id uint64) bool {
	if r.Root {
		return true
	}

	// Every put with the lease gets here. Usually one permission covers all its keys, which saves reading them.
	least, greatest, ok := leasetable.KeyRange(v, id, leasetable.OwnerWarehouse)
	if ok && r.MayWrite(least, append(slices.Clip(greatest), 0), from) {
		return true
	}

	allowed := true
	leasetable.Keys(v, id, func(o leasetable.Owner, key []byte) bool {
		allowed = o == leasetable.OwnerWarehouse && r.MayWrite(key, nil, from)
		return allowed
	})
	return allowed
}
