package scheduling

import (
	"context"
	"sync"
	"time"

	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	maxRenewalsPerTTL   = 15
	maxRecordedRenewals = 10_000 // above this, all are forgotten
)

// leaseKeeper is the part of lease.Service that renews leases.
type leaseKeeper interface {
	KeepAlive(ctx context.Context, id uint64) (lease.Info, error)
}

// leaseRenewer renews the leases of workers. It records when it last did so, so that a busy worker does not
// cause a renewal with every poll.
type leaseRenewer struct {
	replica replica.Viewer
	leases  leaseKeeper
	clock   clock.Clock

	mu      sync.Mutex
	renewed map[uint64]time.Time // by holder ID
}

// renew renews a worker's lease. If this node did so recently, it only checks that the worker is still registered.
func (l *leaseRenewer) renew(ctx context.Context, id uint64, workerID string, ttl time.Duration) error {
	now := l.clock.Now()
	if last, known := l.lastRenewal(id); known && now.Sub(last).Abs() < ttl/maxRenewalsPerTTL {
		return replica.WithView(ctx, l.replica, replica.Stale, func(v *state.View) error {
			if h := table.GetHolder(v, id); h == nil || h.Gone {
				return errUnknownWorker(workerID)
			}
			return nil
		})
	}

	if _, err := l.leases.KeepAlive(ctx, id); err != nil {
		if errs.Has(err, errs.LeaseNotFound) {
			return errUnknownWorker(workerID)
		}
		return err
	}
	l.recordRenewal(id, now)
	return nil
}

func (l *leaseRenewer) lastRenewal(id uint64) (at time.Time, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, known = l.renewed[id]
	return at, known
}

func (l *leaseRenewer) recordRenewal(id uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.renewed == nil || len(l.renewed) > maxRecordedRenewals {
		l.renewed = map[uint64]time.Time{}
	}
	l.renewed[id] = at
}
