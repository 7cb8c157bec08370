package etcdload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The TTLs in seconds of the lease that is renewed through all faults, and of the leases that are left to expire.
const (
	renewedTTL   = 6
	abandonedTTL = 2
)

func (l *Load) grant(ctx context.Context, ttl int64) (clientv3.LeaseID, error) {
	op := l.leases.Begin()
	resp, err := l.clusterClient.Grant(ctx, ttl)
	if err != nil {
		return 0, err
	}
	op.Granted(uint64(resp.ID), time.Duration(resp.TTL)*time.Second)
	return resp.ID, nil
}

// keepLeaseAlive renews one lease through each node in turn, and revokes it when the load stops.
func (l *Load) keepLeaseAlive() {
	tick := time.NewTicker(300 * time.Millisecond)
	defer tick.Stop()

	id := clientv3.NoLease
	for i := 0; l.waitTick(tick); i++ {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout/2)
		if id == clientv3.NoLease {
			if got, err := l.grant(ctx, renewedTTL); err == nil {
				id = got
			}
		} else {
			l.renew(ctx, l.nodeClients[i%len(l.nodeClients)], id)
		}
		cancel()
	}

	if id == clientv3.NoLease {
		return
	}
	l.leases.Revoking(uint64(id))
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	if _, err := l.clusterClient.Revoke(ctx, id); err == nil { // otherwise the lease expires
		l.leases.Gone(uint64(id), "its revocation was acknowledged")
	}
}

func (l *Load) renew(ctx context.Context, c *clientv3.Client, id clientv3.LeaseID) {
	op := l.leases.Begin()
	_, err := c.KeepAliveOnce(ctx, id)
	switch {
	case err == nil:
		op.Kept(uint64(id))
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		l.leases.Gone(uint64(id), "a keep-alive found it gone")
	default:
		op.Maybe(uint64(id))
	}
	l.pollLease(ctx, c, id)
}

// pollLease records the remaining time of a lease, and reports whether the lease has ended.
func (l *Load) pollLease(ctx context.Context, c *clientv3.Client, id clientv3.LeaseID) bool {
	op := l.leases.Look(uint64(id))
	resp, err := c.TimeToLive(ctx, id)
	switch {
	case err != nil:
		return false
	case resp.TTL < 0:
		l.leases.Gone(uint64(id), "a look found it gone")
		return true
	}
	// The response can be up to two seconds too low: it is rounded down to whole seconds, and the step of
	// the lease clock subtracts less than another second.
	op.Remaining(uint64(id), time.Duration(min(resp.TTL+2, resp.GrantedTTL))*time.Second)
	return false
}

// abandonLeases grants leases with one key each and lets them expire. It checks that each key disappears
// with its lease.
func (l *Load) abandonLeases() {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()

	var live []clientv3.LeaseID
	for i := 0; ; i++ {
		running := l.waitTick(tick)
		if !running && len(live) == 0 {
			return
		}
		if !running {
			<-tick.C
		}

		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		c := l.nodeClients[i%len(l.nodeClients)]
		if running && len(live) < 4 {
			if id, err := l.grant(ctx, abandonedTTL); err == nil {
				_, _ = c.Put(ctx, leasedKey(id), "x", clientv3.WithLease(id))
				live = append(live, id)
			}
		}

		stillLive := live[:0]
		for _, id := range live {
			if !l.pollLease(ctx, c, id) {
				stillLive = append(stillLive, id)
				continue
			}
			l.expiredLeases.Add(1)
			if resp, err := c.Get(ctx, leasedKey(id)); err == nil && len(resp.Kvs) > 0 {
				l.tb.Errorf("lease %x is gone and at revision %d its key is there: %v", id, resp.Header.Revision, resp.Kvs[0])
			}
		}
		live = stillLive
		cancel()
	}
}

func leasedKey(id clientv3.LeaseID) string { return fmt.Sprintf("lease/%x", id) }
