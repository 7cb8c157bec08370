package scheduling

import (
	"context"
	"sync"
	"time"

	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// leaseRenewals records when this node last renewed each worker's lease, so that a busy worker does not
// cause a renewal with every poll.
type leaseRenewals struct {
	mu sync.Mutex
	at map[uint64]time.Time
}

// renewWorkerLease renews a worker's lease. If this node did so recently, it only checks that the worker
// is still registered.
func (s *Service) renewWorkerLease(ctx context.Context, id uint64, workerID string) error {
	now := s.clock.Now()
	s.renewals.mu.Lock()
	last, known := s.renewals.at[id]
	s.renewals.mu.Unlock()
	if known && now.Sub(last).Abs() < s.cfg.Load().WorkerLease/15 {
		return s.withView(ctx, func(v *state.View) error {
			if h := table.GetHolder(v, id); h == nil || h.Gone {
				return errUnknownWorker(workerID)
			}
			return nil
		})
	}

	if _, err := s.leases.KeepAlive(ctx, id); err != nil {
		if errs.Has(err, errs.LeaseNotFound) {
			return errUnknownWorker(workerID)
		}
		return err
	}
	s.renewals.mu.Lock()
	defer s.renewals.mu.Unlock()
	if len(s.renewals.at) > 10_000 || s.renewals.at == nil {
		s.renewals.at = map[uint64]time.Time{}
	}
	s.renewals.at[id] = now
	return nil
}
