package warehouse

import (
	"bytes"
	"cmp"
	"math"
	"strings"

	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// leaseDetails describes the leases of one page of a list.
type leaseDetails struct {
	view *view
	// holders has the holder's lease for the prefix of a lock or election. Without it, a queue would be read
	// again for each of its waiters.
	holders map[string]uint64
}

// describe returns a lease's remaining time and all that depends on it.
func (l leaseDetails) describe(id uint64) (d api.LeaseDetail, err error) {
	info, err := lease.Describe(l.view.View, id, false /* withKeys */)
	if err != nil {
		return d, err
	}
	d.Lease = api.Lease{
		ID:        id,
		TTL:       operation.Duration(info.TTL),
		Remaining: operation.Duration(info.Remaining),
		Token:     info.Revision,
		Revision:  l.view.meta.Revision,
	}

	leasetable.Keys(l.view.View, id, func(owner leasetable.Owner, key []byte) bool {
		switch owner {
		case leasetable.OwnerWarehouse:
			err = l.addKey(&d, key)
		case leasetable.OwnerScheduling:
			d.Purpose = api.LeaseOfJobs
		case leasetable.OwnerMQ: // the key is the node's ID, followed by the protocol unless that is AMQP
			node, protocol, _ := strings.Cut(string(key), "\x00")
			d.Node = node
			d.Purpose = cmp.Or(api.LeasePurpose(protocol), api.LeaseOfAMQP)
		}
		return err == nil
	})
	return d, err
}

// addKey adds an attached key, which may stand for the claim to a lock or election.
func (l leaseDetails) addKey(d *api.LeaseDetail, key []byte) error {
	if !bytes.HasPrefix(key, systemPrefix) {
		d.KeyCount++
		if len(d.Keys) < maxSampleKeys {
			d.Keys = append(d.Keys, string(key))
		}
		return nil
	}

	kind, claimed, awaited := api.TokenLock, &d.Locks, &d.AwaitedLocks
	if !bytes.HasPrefix(key, table.ClaimsPrefix(kind)) {
		kind, claimed, awaited = api.TokenElection, &d.Elections, &d.AwaitedElections
	}
	if !bytes.HasPrefix(key, table.ClaimsPrefix(kind)) {
		return nil
	}

	name, _ := claimName(table.ClaimsPrefix(kind), key)
	*claimed = append(*claimed, name)
	holder, err := l.holderOf(table.TokenPrefix(kind, name))
	if holder != d.ID {
		*awaited = append(*awaited, name)
	}
	return err
}

// holderOf returns the lease of the oldest claim with a prefix.
func (l leaseDetails) holderOf(prefix []byte) (holder uint64, err error) {
	if known, ok := l.holders[string(prefix)]; ok {
		return known, nil
	}

	oldest := uint64(math.MaxUint64)
	start, end := api.Prefix(prefix).Bounds()
	err = table.VisibleRange(l.view.View, start, end, func(key []byte, rec *table.Record) bool {
		if rec.CreateRevision < oldest {
			oldest = rec.CreateRevision
			holder = leaseOf(key)
		}
		return true
	})
	l.holders[string(prefix)] = holder
	return holder, err
}
